package gateway

import (
	"slices"
	"time"

	"github.com/keelson-dev/keelson/internal/unit/unitstatus"
)

// streamRefreshAfter is how long a view that only streams use stays without a listing or a watch, if it may get additions.
const streamRefreshAfter = 10 * time.Second

// additions wakes the replicas that are added to a busy set whose route has no Target.Concurrency. The set creates them asleep, because
// it does not know the route, and with such a route the load would wake them only at Config.MaxRequestsPerUnit.
//
// A replica is added if it has agentapi.AddedAnnotation, and appears in a view that has other units. The view's lock guards this type.
type additions struct {
	latest   *search   // the request whose port and tenant the dials use; nil while the route has a Concurrency
	filledAt time.Time // of the latest request with a Concurrency
}

// observe records a request. If a set has routes of both sorts, those with a Concurrency wake as many units as all requests need.
func (a *additions) observe(s *search, now time.Time) {
	if s.fills {
		a.latest, a.filledAt = nil, now
	} else if now.Sub(a.filledAt) >= viewLife {
		a.latest = s
	}
}

// refresh keeps the view current while streams keep a set busy, and no new request does so.
func (a *additions) refresh(v *view, now time.Time) {
	maySleep := func(r *replica) bool { return unitstatus.Extended(v.replicas.status(r.unit)).SleepAfter != nil }
	if a.latest != nil && v.requests > 0 && slices.ContainsFunc(v.replicas.ready, maySleep) {
		v.refreshLocked(now, streamRefreshAfter)
	}
}

// wakeAll follows each listing, and is repeated while a watch lasts. It thereby repeats the dials that have failed.
func (a *additions) wakeAll(v *view, now time.Time) {
	for _, r := range v.replicas.all {
		a.wake(v, r, now)
	}
}

// wake follows each watch event, for the replica that has changed.
func (a *additions) wake(v *view, r *replica, now time.Time) {
	if !r.added {
		return
	}

	s, rs := a.latest, &v.replicas
	inUse := len(rs.ready) > 0 && now.Sub(v.usedAt) < viewLife
	busy := s != nil && (v.requests > 0 || inUse)
	if r.added = busy && rs.status(r.unit).Starts == 0; !r.added || r.stage != asleep {
		return
	}
	if !r.waking(&s.demand, now) && r.failure(&s.demand, now) == nil {
		s.wakeLocked(r, now)
	}
}
