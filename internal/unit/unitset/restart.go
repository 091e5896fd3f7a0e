package unitset

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/agentapi"
	"github.com/keelson-dev/keelson/internal/unit/unitstate"
	"github.com/keelson-dev/keelson/internal/unit/unitstatus"
	"github.com/keelson-dev/keelson/internal/workload/rollout"
)

// RestartDue returns from when a unit's current run is to restart in place, or the zero time if it is not. A set requests such a
// restart as soon as its budget allows.
func RestartDue(unit kind.Instance, s *agent.UnitStatus, needs *agent.Needs) (from time.Time) {
	if agentapi.RestartProposed(unit, s.Fence, s.Starts) {
		from = time.Unix(0, 0)
	}
	spared := needs.Busy || needs.WholeGang || unitstatus.AwaitsRestart(unit, s)
	if from.IsZero() || spared || unitstatus.RestartObstacle(unit, s) != "" {
		return time.Time{}
	}
	return from
}

// planRestarts requests the restarts that are due, with the budget that the rest of the plan has left. A proposal waits for that
// budget, and is declined if its unit becomes busy or cannot restart.
func (p *plan) planRestarts(stored *set) {
	proposed := func(m *member) bool { return agentapi.RestartProposed(m.unit, m.status.Fence, m.status.Starts) }
	if !slices.ContainsFunc(p.members, func(m *member) bool { return !m.restartFrom.IsZero() || proposed(m) }) {
		return
	}
	stays := func(m *member) bool { return m.active() && !m.removed && !slices.Contains(p.evict, m) }
	up := p.countPlaces(func(m *member) bool { return stays(m) && p.up(m) })
	good := p.countPlaces(func(m *member) bool { return stays(m) && p.up(m) && !m.worse })
	kept := keptInRestart(stored, p.status.DesiredReplicas)
	for _, m := range filter(p.members, stays) {
		p.wake(m.restartFrom.Sub(p.now))
		due := !m.busy && !m.restartFrom.IsZero() && !m.restartFrom.After(p.now)
		spare := good - kept
		if m.worse { // see standsInFor
			spare = up - kept
		}
		affordable := spare > 0 || !m.ready() || (spare == 0 && !p.up(m))
		accepted := due && affordable
		if accepted && p.up(m) {
			up--
			if !m.worse {
				good--
			}
		}
		if accepted || (proposed(m) && !due) {
			p.edits = append(p.edits, edit{member: m, drop: agentapi.ProposedRestartAnnotation, restart: accepted})
		}
	}
}

// inRestart reports whether a unit is unavailable only for a requested restart, so that a drain must not take it for broken.
func (p *plan) inRestart(m *member) bool {
	if m.restarting {
		return true
	}
	stop := m.status.LastStop()
	restarted := stop != nil && stop.Reason == unitstate.ReasonRestarted
	if !restarted || m.offline() || p.available(m) {
		return false
	}
	left := remaining(&stop.At, deadlineOf(p.set), p.now)
	p.wake(left)
	return left > 0
}

// keptInRestart returns how many units must be up while others restart. As in a drain without successors, a maxUnavailable of 0 applies
// only if it is set.
func keptInRestart(set *set, desired int32) int32 {
	unavailable := rollout.Resolve(desired, set.Spec.MaxSurge, set.Spec.MaxUnavailable).Unavailable
	oneAtATime := set.Spec.Ordered || (set.Spec.MaxUnavailable == nil && (unavailable == 0 || set.Spec.PerAgent))
	if oneAtATime {
		unavailable = 1
	}
	return max(desired-unavailable, minAvailable(set.Spec.MinAvailable, desired, set.Spec.PerAgent))
}

// ErrSparesNone means that a set's budget allows no restart even while all its units are available.
var ErrSparesNone = errors.New("its maxUnavailable or minAvailable lets none restart in place")

// AwaitedForRestart returns what a unit's set has to wait for before it can spare the unit, or "". It takes no lock, so it only predicts.
func (s *Sets) AwaitedForRestart(ctx context.Context, c client.Client, unit kind.Instance) (string, error) {
	snap, err := s.survey(ctx, c, unit)
	if err != nil {
		return "", err
	}
	stopping := snap.memberOf(unit)
	if stopping == nil || !stopping.ready() {
		return "", nil
	}
	others := snap.countPlaces(func(m *member) bool { return m != stopping && snap.up(m) && m.standsInFor(stopping) })
	desired := snap.set.Status.DesiredReplicas
	switch least := keptInRestart(snap.set, desired); {
	case others >= least:
		return "", nil
	case least >= desired:
		return "", ErrSparesNone
	default:
		const format = "%d units other than %s to be available, not %d%s"
		return fmt.Sprintf(format, least, unit.GetName(), others, snap.discounted(stopping)), nil
	}
}

// Spare calls stop if a unit's set can spare it as for a restart, and otherwise returns what that waits for. Nothing else spends the
// budget meanwhile.
func (s *Sets) Spare(ctx context.Context, c client.Client, unit kind.Instance, stop func() (awaited string, err error)) (string, error) {
	unlock, err := s.lock(ctx, setOf(unit))
	if err != nil {
		return "", err
	}
	defer unlock()
	if awaited, err := s.AwaitedForRestart(ctx, c, unit); awaited != "" || client.IgnoreNotFound(err) != nil {
		return awaited, err
	}
	return stop()
}
