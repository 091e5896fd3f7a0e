package problems

import (
	"context"
	"slices"
	"time"

	"github.com/keelson-dev/keelson/internal/adminapi"
	"github.com/keelson-dev/keelson/internal/storechange"
)

// lull is how long the rounds continue after a write or an alert. It outlasts the time that its consequences need to become Facts.
const lull = time.Minute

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
	left := time.Until(k.cfg.StableUntil())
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

// isSettled reports whether nothing waits for time to pass, and no problem can end without a write.
func (k *Keeper) isSettled() bool {
	l := k.ledger // only run changes it
	if l.unsaved || slices.Max([]int{len(l.pending), len(l.inherited), len(k.watched), len(k.awaited)}) > 0 {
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
