package agent

import (
	"fmt"
	"time"

	"github.com/keelson-dev/keelson/internal/unit/unitstate"
)

// timeLimit is the watcher for Needs.Timeout.
type timeLimit struct{ *binding }

// watch cancels an attempt that exceeds ExtendedStatus.Timeout, which can change meanwhile. It waits for the start even if the
// attempt was adopted after its deadline, because the unit may have ended in time.
func (l timeLimit) watch(a *attempt) {
	if !await(a.ctx, a.started.done) {
		return
	}
	began := time.Now()
	if r := a.record.Load(); a.adopted && r.Began.Before(began) {
		began = began.Add(-began.Sub(r.Began)) // so that later changes of the wall clock do not count
	}
	for a.ctx.Err() == nil {
		unit, changed := l.watchUnit()
		if revisionOf(unit) < revisionOf(a.unit) { // the watch is behind the claim
			unit = a.unit
		}
		var expired <-chan time.Time
		var limit time.Duration
		if extended := l.status(unit).Keelson; extended != nil && extended.Timeout != nil {
			limit = extended.Timeout.Duration
			expired = time.After(limit - time.Since(began))
		}
		select {
		case <-expired:
			message := fmt.Sprintf("the unit has run for longer than %s", limit)
			a.cancel(classified{interrupt(unitstate.ReasonTimedOut, message), ErrTimedOut})
		case <-changed:
		case <-a.ctx.Done():
		}
	}
}
