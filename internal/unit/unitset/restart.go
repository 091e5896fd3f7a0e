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
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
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
func (a *actions) planRestarts() {
	proposed := func(m *member) bool { return agentapi.RestartProposed(m.unit, m.status.Fence, m.status.Starts) }
	if !slices.ContainsFunc(a.members, func(m *member) bool { return !m.restartFrom.IsZero() || proposed(m) }) {
		return
	}

	stays := func(m *member) bool { return m.stays() && !slices.Contains(a.evictions, m) }
	up := a.countPlaces(func(m *member) bool { return stays(m) && m.works() })
	good := a.countPlaces(func(m *member) bool { return stays(m) && m.works() && !m.worse })
	kept := keptInRestart(a.set, a.status.DesiredReplicas)

	for _, m := range filter(a.members, stays) {
		a.wake(m.restartFrom.Sub(a.now))
		due := !m.busy && !m.restartFrom.IsZero() && !m.restartFrom.After(a.now)
		spare := good - kept
		if m.worse { // see standsInFor
			spare = up - kept
		}
		affordable := spare > 0 || !m.ready() || (spare == 0 && !m.works())
		accepted := due && affordable

		if accepted && m.works() {
			up--
			if !m.worse {
				good--
			}
		}
		if accepted || (proposed(m) && !due) {
			a.edits = append(a.edits, edit{member: m, drop: agentapi.ProposedRestartAnnotation, restart: accepted})
		}
	}
}

// inRestart reports whether a unit is unavailable only for a requested restart, so that a drain must not take it for broken.
func (a *assessment) inRestart(m *member) bool {
	stop := m.status.LastStop()
	restarted := stop != nil && stop.Reason == unitstate.ReasonRestarted && !m.offline() && !m.available()
	return m.restarting || (restarted && a.within(&stop.At, deadlineOf(a.set)))
}

// keptInRestart returns how many units must work while others restart. As in a drain without successors, a maxUnavailable of 0 applies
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
	others := snap.countPlaces(func(m *member) bool { return m != stopping && m.works() && m.standsInFor(stopping) })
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
