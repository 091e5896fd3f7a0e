package gateway

import (
	"context"
	"net/http"
	"time"

	"github.com/keelson-dev/keelson/internal/rungroup"
)

// slowDial is how long a request's dial may take if the set has another unit.
const slowDial = 2 * time.Second

// setAttempt connects an attempt with the view of its set. Its methods take the view's lock.
type setAttempt struct {
	search  *search
	replica *replica
	sample  *sample

	began     time.Time
	arrivals  int  // see search
	mayBeSlow bool // the request has given up a dial already, so all may be slow
	waited    bool // for a unit to become ready
}

// overtaken blocks during a dial, and reports whether to abandon the dial.
func (a *setAttempt) overtaken(ctx context.Context) bool {
	for !a.hasBetter(time.Now()) {
		if !rungroup.Sleep(ctx, slowDial/8) {
			return false
		}
	}
	return true
}

func (a *setAttempt) hasBetter(now time.Time) bool {
	v := a.search.view
	v.mu.Lock()
	defer v.mu.Unlock()
	v.refreshLocked(now, refreshAfter)
	switch {
	case a.replica.stage != ready:
		return true
	case now.Sub(a.began) < slowDial:
		return false
	case a.mayBeSlow:
		return v.replicas.hasNewcomer(a.replica, a.arrivals)
	}
	// The machine of a unit that has just become ready is hardly silent. In a burst, another wake-up would add to what slows the dial.
	mayWake := !a.waited || now.Sub(a.search.began) >= a.search.wakeTime
	return v.replicas.hasOther(a.replica, &a.search.demand, mayWake, now)
}

func (a *setAttempt) sent() {
	v, now := a.search.view, time.Now()
	v.mu.Lock()
	defer v.mu.Unlock()
	a.sample.outliers.sent(a.sample.health, a.sample, now)
}

func (a *setAttempt) uploading() {
	v := a.search.view
	v.mu.Lock()
	defer v.mu.Unlock()
	a.sample.outliers.uploading(a.sample.health, a.sample)
}

func (a *setAttempt) answered(code int) {
	v, now := a.search.view, time.Now()
	v.mu.Lock()
	defer v.mu.Unlock()
	v.replicas.noteReached(a.replica)
	a.replica.template.abandoned = 0
	a.sample.answeredBadly = code >= http.StatusInternalServerError
	a.sample.outliers.answered(a.sample.health, a.sample, now)
}

func (a *setAttempt) ended(whole *attempt) {
	v, now := a.search.view, time.Now()
	v.mu.Lock()
	defer v.mu.Unlock()
	result := whole.outcome
	if result.abandoned() && whole.isOpenCall() && !v.replicas.outliers.hasty(now.Sub(a.began)) {
		result.code = http.StatusGatewayTimeout // such a call is never overdue, since it could be an upload
	}
	a.sample.outliers.ended(a.sample.health, a.sample, result, whole.reachedUnit(), now)
	if a.search.counted {
		v.countAttemptLocked(whole, now)
	}
}
