package explore

import (
	"math"
	"testing"
	"time"
)

// Parts of the remaining budget.
const (
	inputShare  = 0.55 // for varying the input, before faults get their turn
	ownShare    = 0.8  // likewise, while fields that the first sample sets have not been tried
	lingerShare = 0.1  // for one run that waits long
	replayShare = 0.02 // for the replays of one finding
)

// budget is the real time and the number of runs that a search may take. A zero time means no limit.
type budget struct {
	end   time.Time // for all runs but those that the reference needs
	limit time.Time // shortly before the test's deadline
	guard bool      // the time only ends the search, and decides nothing else
	runs  int
	spent int  // runs so far, without the replays of findings
	late  bool // the time had run out before the budget was extended
}

func newBudget(t *testing.T, cfg Config) budget {
	b := budget{runs: math.MaxInt32, guard: cfg.Runs > 0 && cfg.Budget <= 0}
	if cfg.Runs > 0 {
		b.runs = min(cfg.Runs, b.runs)
	}
	if deadline, ok := t.Deadline(); ok {
		left := time.Until(deadline)
		b.limit = deadline.Add(-min(max(left/20, 5*time.Second), left/3))
	}
	b.end = b.limit
	if end := time.Now().Add(cfg.Budget); cfg.Budget > 0 && (b.limit.IsZero() || end.Before(b.limit)) {
		b.end = end
	}
	if b.guard && cfg.Budget == 0 && !b.limit.IsZero() { // other tests need time too
		b.end = time.Now().Add(time.Until(b.limit) / 2)
	}
	return b
}

// share returns the time at which a part of the remaining time is over.
func (b *budget) share(part float64) time.Time {
	if b.end.IsZero() || b.guard {
		return b.end
	}
	return time.Now().Add(time.Duration(part * float64(time.Until(b.end))))
}

// portion returns a function that reports whether a part of what remains now has been used.
func (b *budget) portion(part float64) func() bool {
	end, runs := b.share(part), b.spent+int(part*float64(b.runs-b.spent))
	return func() bool { return passed(end) || b.spent >= runs }
}

func (b *budget) exhausted() bool { return passed(b.end) || b.spent >= b.runs }

// extend allows a number of additional runs, which only the test's deadline cuts short.
func (b *budget) extend(runs int) {
	b.late = b.timedOut()
	b.end, b.runs = b.limit, b.spent+runs
}

func (b *budget) timedOut() bool { return b.late || passed(b.end) }

// advice describes which limit an exhausted budget has reached.
func (b *budget) advice() string {
	switch {
	case !passed(b.end):
		return "the runs are used up: raise Explorer.Runs"
	case b.guard:
		return "the time ran out, so the result depends on the speed of this machine: raise go test -timeout"
	case b.end.Equal(b.limit):
		return "the time ran out: raise go test -timeout"
	}
	return "the time ran out: raise Explorer.Budget"
}

func passed(t time.Time) bool { return !t.IsZero() && time.Now().After(t) }
