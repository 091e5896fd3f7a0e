package problems

import (
	"context"
	"reflect"
	"time"

	"github.com/keelson-dev/keelson/internal/plane/adminapi"
	"github.com/keelson-dev/keelson/internal/storechange"
)

// lull is how long the rounds continue after a write or an alert. It outlasts the time that its consequences need to become Facts.
const lull = 15 * time.Second

// activity is the latest write or alert that a Keeper has noticed.
type activity struct {
	at       time.Time
	revision int64 // of the store
}

// rest waits, if no round could find anything new, until one could. It reports whether it has waited; a whole round is then due.
func (k *Keeper) rest(ctx context.Context) bool {
	k.noteActivity()
	if k.cfg.StableUntil == nil || time.Since(k.active.at) < lull || !k.isSettled() {
		return false
	}
	left := k.unchangedFor(time.Until(k.cfg.StableUntil()))
	if left < roundInterval {
		return false
	}

	written, stop := storechange.After(ctx, k.cfg.Store, k.active.revision, "/")
	defer stop()
	var refreshed chan struct{}
	k.setResting(true)
	select {
	case <-time.After(left):
	case refreshed = <-k.refreshes:
	case <-written.Done():
		k.active.at = time.Now()
	case <-k.cfg.Alerts:
		k.active.at = time.Now()
	}
	k.setResting(false)

	if refreshed != nil {
		k.serveRefresh(ctx, refreshed)
	}
	return ctx.Err() == nil
}

func (k *Keeper) noteActivity() {
	select {
	case <-k.cfg.Alerts:
		k.active.at = time.Now()
	default:
	}
	if revision := k.cfg.Store.Position().Revision; revision != k.active.revision {
		k.active = activity{at: time.Now(), revision: revision}
	}
}

// unchangedFor returns a time, up to limit, whose passing alone begins or ends no problem of an object.
func (k *Keeper) unchangedFor(limit time.Duration) time.Duration {
	now := time.Now()
	for e := range k.ledger.pending {
		if e.patience < postponed {
			limit = min(limit, e.patience-now.Sub(e.Since))
		}
	}
	if limit < roundInterval {
		return limit
	}

	// Judges are pure functions, so they can be asked about the future. For one state of an object, no earlier finding returns.
	current := k.forecast(k.ledger.renewed)
	for limit >= roundInterval && !reflect.DeepEqual(current, k.forecast(now.Add(limit))) {
		limit /= 2
	}
	return limit
}

// forecast returns the findings that the objects under observation have at a time, unless they change.
func (k *Keeper) forecast(at time.Time) map[ref][]finding {
	findings := map[ref][]finding{}
	for r := range k.watched {
		if obj, exists := r.source.get(r.key.Namespace, r.key.Name); exists {
			findings[r] = r.source.judge(obj, at)
		}
	}
	k.sources.round = newRoundCache()
	return findings
}

// isSettled reports whether the Keeper has no work left over, and the Facts have no problem, which could end without a write.
func (k *Keeper) isSettled() bool {
	l := k.ledger // only run changes it
	if l.unsaved || len(l.inherited) > 0 || len(k.awaited) > 0 {
		return false
	}
	for _, e := range l.scopes[ref{}] { // of the Facts
		if e.Severity != adminapi.Notice {
			return false
		}
	}
	for _, b := range k.announcer.budgets {
		if b.began.count+b.ended.count > 0 { // a summary is due
			return false
		}
	}
	return true
}

// setResting keeps the list current during a rest. The next round has the usual time from the end of that.
func (k *Keeper) setResting(resting bool) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.ledger.resting, k.ledger.renewed = resting, time.Now()
}
