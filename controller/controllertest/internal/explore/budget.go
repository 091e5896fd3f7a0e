package explore

import (
	"testing"
	"time"
)

// Parts of the remaining time.
const (
	inputShare  = 0.55 // for varying the input, before faults get their turn
	lingerShare = 0.1  // for one run that waits long
	replayShare = 0.02 // for the replays of one finding
)

// budget is the real time that a search may take. A zero time means no limit.
type budget struct {
	end   time.Time // for all runs but those that the reference needs
	limit time.Time // shortly before the test's deadline
}

func newBudget(t *testing.T, d time.Duration) budget {
	var b budget
	if deadline, ok := t.Deadline(); ok {
		left := time.Until(deadline)
		b.limit = deadline.Add(-min(max(left/20, 5*time.Second), left/3))
	}
	b.end = b.limit
	if end := time.Now().Add(d); d > 0 && (b.limit.IsZero() || end.Before(b.limit)) {
		b.end = end
	}
	return b
}

// share returns the time at which a part of the remaining time is over.
func (b budget) share(part float64) time.Time {
	if b.end.IsZero() {
		return b.end
	}
	return time.Now().Add(time.Duration(part * float64(time.Until(b.end))))
}

// String names what sets the end.
func (b budget) String() string {
	if b.end.Equal(b.limit) {
		return "go test -timeout"
	}
	return "Explorer.Budget"
}

func passed(t time.Time) bool { return !t.IsZero() && time.Now().After(t) }
