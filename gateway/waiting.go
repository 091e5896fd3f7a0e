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

func (g *Gateway) rankOf(unit kind.Instance, now time.Time) rank {
	s := g.status(unit)
	switch {
	case s.Available():
		return rankReady
	case stranded(s):
		return rankStranded
	case s.Reason == agentapi.Asleep:
		return rankAsleep
	case wokenSince(s, now.Add(-g.cfg.WaitTimeout/3)): // which leaves a request the time to wake two more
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

// cancelIfOutranked ends an attempt's wait for a unit once its set has a better one. The unit keeps waking, and may be chosen again.
func (g *Gateway) cancelIfOutranked(ctx context.Context, a *attempt, cancel context.CancelCauseFunc) {
	for rungroup.Sleep(ctx, refreshAfter) {
		l, err := g.listingOf(ctx, &a.target, refreshAfter)
		units := slices.Concat(l.ready, l.sleeping)
		if err != nil || len(units) == 0 {
			continue
		}
		own := slices.IndexFunc(units, func(unit kind.Instance) bool { return unit.GetUID() == a.unit.GetUID() })
		if own < 0 || g.rankOf(units[0], l.at) < g.rankOf(units[own], l.at) {
			cancel(errOutranked)
		}
	}
}
