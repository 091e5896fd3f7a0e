package gateway

import (
	"context"
	"slices"
	"time"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/agentapi"
	"github.com/keelson-dev/keelson/internal/rungroup"
)

// rank orders the units of a set by how soon they are likely to serve a request.
type rank int

const (
	rankReady rank = iota
	rankWaking
	rankAsleep
	rankUnproven // it is new, has restarted, or takes long to wake, so it may never become ready
	rankStranded
)

// minWakeTime allows for QueuedAt being in whole seconds, by another clock. A clock that is further off only wakes units early or late.
const minWakeTime = 2 * time.Second

func (g *Gateway) rankOf(unit kind.Instance, now time.Time) rank {
	s := g.status(unit)
	switch {
	case s.Available():
		return rankReady
	case stranded(s):
		return rankStranded
	case s.Reason == agentapi.Asleep:
		return rankAsleep
	case wokenSince(s, now.Add(-max(minWakeTime, g.cfg.WaitTimeout/3))): // which leaves a request the time to wake two more
		return rankWaking
	}
	return rankUnproven
}

func wokenSince(s *agent.UnitStatus, since time.Time) bool {
	last := s.LastStop()
	return last != nil && last.Reason == agentapi.Asleep && s.QueuedAt != nil && s.QueuedAt.After(since)
}

// stranded reports whether a unit's data is unlikely to be back soon.
func stranded(s *agent.UnitStatus) bool { return s.Data() != nil && s.Data().Reason != "" }

// watchOthers runs while an attempt waits for a unit of a set. It wakes another unit if none is about to be ready, and cancels the wait
// once another is ready or this one has failed. So the request gets whichever is first.
func (g *Gateway) watchOthers(ctx context.Context, a *attempt, cancel context.CancelCauseFunc) {
	// With HTTP/2, requests take turns at dialing, so the first check may be due already.
	for next := a.began.Add(refreshAfter); rungroup.Sleep(ctx, time.Until(next)); {
		next = time.Now().Add(refreshAfter)
		l, err := g.listingOf(ctx, &a.target, refreshAfter)
		units := slices.Concat(l.ready, l.sleeping)
		own := slices.IndexFunc(units, func(unit kind.Instance) bool { return unit.GetUID() == a.unit.GetUID() })
		switch {
		case err != nil || len(units) == 0:
		case own < 0 || len(l.ready) > 0 && own >= len(l.ready):
			cancel(errOutranked)
		case g.rankOf(units[0], l.at) == rankAsleep && g.rankOf(units[own], l.at) > rankAsleep:
			g.wake(ctx, units[0], a.target.Port)
		}
	}
}

// wake begins a dial, which is the only way to wake a unit that the gateway's user is sure to have. The unit keeps waking without it.
func (g *Gateway) wake(ctx context.Context, unit kind.Instance, port string) {
	ctx, cancel := context.WithTimeout(ctx, refreshAfter)
	defer cancel()
	if conn, err := g.dialOnce(ctx, unit, port); err == nil {
		_ = conn.Close() // never fails
	}
}
