package scheduler

import (
	"time"

	"github.com/keelson-dev/keelson/apiserver/kind"
)

// failureStreak is a series of consecutive attempts of a unit that a plugin has failed. Any other result of an attempt ends it.
type failureStreak struct {
	verdict     *Verdict // of the last attempt
	attempt     int      // entry.attempts at that attempt
	count       int
	first, last time.Time
}

// continues reports whether a streak includes the entry's latest attempt that has a result.
func (f *failureStreak) continues(e *entry) bool {
	return f.attempt == e.attempts || (e.state == deciding && f.attempt == e.attempts-1)
}

// noteFailure records the verdict of the current attempt, if it is the failure of a plugin.
func (q *queue) noteFailure(e *entry, v *Verdict) {
	if v.Code != Failed || v.Plugin == "" {
		return
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.entries[e.unit.key] != e {
		return
	}

	f := q.streaks[e]
	if !f.continues(e) || f.count == 0 {
		f = failureStreak{first: time.Now()}
	}
	f.verdict, f.attempt, f.count, f.last = v, e.attempts, f.count+1, time.Now()
	q.streaks[e] = f
	q.epochs.end()
}

// repeatedFailure returns the verdict of a unit's last attempt if a plugin has failed that and the one before, or nil.
func (q *queue) repeatedFailure(key unitKey) *Verdict {
	q.mu.Lock()
	defer q.mu.Unlock()
	e := q.entries[key]
	if f := q.streaks[e]; f.count > 1 && f.continues(e) {
		return f.verdict
	}
	return nil
}

// failingUnit is a unit that plugins keep failing. It is an alias, so that the callers of privateScheduler can use it.
type failingUnit = struct {
	Kind   *kind.Kind
	Object kind.Instance
	Why    string
	Since  time.Time
}

// failingUnits returns the units whose attempts have all failed for at least some time. It omits pods, whose condition has the failure.
func (q *queue) failingUnits(least time.Duration) (all []failingUnit) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for e, f := range q.streaks {
		if u := e.unit; f.continues(e) && f.last.Sub(f.first) >= least && !u.key.kind.isPods() {
			all = append(all, failingUnit{Kind: u.Kind(), Object: u.Object, Why: f.verdict.failure(), Since: f.first})
		}
	}
	return all
}
