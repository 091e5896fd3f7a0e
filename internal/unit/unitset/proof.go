package unitset

import (
	"cmp"
	"slices"
	"time"

	"github.com/keelson-dev/keelson/internal/unit/unitstatus"
)

// Rollouts, drains, restarts and preemption have one notion of a unit that serves: it is available. That takes minReadySeconds. For an
// unproven unit it takes the set's proofPeriod and its agent's confirmation, so that it uses up the limits like one that is still starting.

// defaultProof applies without minReadySeconds. A unit that has no probe is ready until it crashes.
const defaultProof = 10 * time.Second

func proofPeriod(set *set) time.Duration {
	return cmp.Or(seconds(set.Spec.MinReadySeconds), min(defaultProof, deadlineOf(set)/2))
}

// untilAvailable returns how long a ready unit has yet to stay ready.
func (s *snapshot) untilAvailable(m *member) time.Duration {
	wait := seconds(s.set.Spec.MinReadySeconds)
	if m.unproven && m.extended().Sleeps == 0 {
		wait = proofPeriod(s.set)
	}
	if wait == 0 || unitstatus.ReadyAfterSleep(m.status) {
		return 0
	}
	// A stored time is rounded down to a second.
	return remaining(cmp.Or(m.status.AvailableAt, m.status.StartedAt), wait+time.Second, s.now)
}

// awaitsAgentOf reports whether the agent of an unproven unit has yet to show that the unit has done it no harm.
func (s *snapshot) awaitsAgentOf(m *member) bool {
	switch health := s.health[m.status.Agent]; {
	case !m.unproven:
		return false
	case m.confirmed:
		return health == unhealthy
	default:
		return (health != healthy && m.departure == stays) || s.expectsConfirmation(m)
	}
}

// expectsConfirmation is false for a unit that was created with a longer proof than its set has now.
func (s *snapshot) expectsConfirmation(m *member) bool {
	return m.confirms && m.proof > 0 && m.proof <= proofPeriod(s.set)
}

// protectedInProof reports whether only a proof, and not minReadySeconds, keeps a unit from being available, in a set with a disruption
// budget. Such a unit does not allow an available one to stop. But it already serves, so it stays if the budget needs it.
func (s *snapshot) protectedInProof(m *member) bool {
	serves := m.class == proving && (s.set.Spec.MinReadySeconds == 0 || s.untilAvailable(m) == 0)
	return s.set.Spec.MinAvailable != nil && serves && !m.casualty() && !m.silent
}

// standsInFor reports whether a unit that works allows another to stop in place. A unit of a worse template is ready but fails requests, so
// it allows that only for units of the same template.
func (m *member) standsInFor(stopping *member) bool { return !m.worse || stopping.worse }

// trusts reports whether the units of a template need no proof.
func (a *assessment) trusts(hash string) bool {
	return slices.ContainsFunc(a.status.History, func(r revision) bool {
		return r.Hash == hash && (r.Number == 1 || r.Number == a.status.StableRevision || (r.Proven && !a.set.Spec.Ordered))
	})
}

// hasPassed reports whether the status records that a unit of the current template has been available.
func (a *assessment) hasPassed() bool {
	return a.status.Progress == nil || a.status.Progress.AvailableReplicas > 0
}

// everyUnitWaits reports whether the proof applies to all units of a rollout, and not only to the first.
func (a *assessment) everyUnitWaits() bool {
	return a.set.Spec.Ordered || a.set.Spec.MinReadySeconds > 0
}

// raisesDoubt reports whether an updated unit has just failed, or its confirmation is overdue.
func (a *assessment) raisesDoubt(m *member) bool {
	if !a.updated(m) || a.outages.broken(m.agent) {
		return false
	}
	if m.status.Ended() {
		return m.failed() && remaining(m.status.EndedAt, healthyRun, a.now) > 0
	}

	justFailed := m.stoppedByFailure() && remaining(&m.status.LastStop().At, healthyRun, a.now) > 0
	unconfirmed := m.ready() && a.untilAvailable(m) == 0 && a.awaitsAgentOf(m)
	return m.casualty() || m.silent || justFailed || unconfirmed
}

// onTrial reports whether an available unit follows repeated failures, and has yet to last. Without minReadySeconds, a set in a crash
// loop would otherwise be ready at each attempt.
func (a *assessment) onTrial(m *member) bool {
	const repeated = 2
	followsFailures := m.earlierFailures() >= repeated || unitstatus.FailsRepeatedly(m.status)
	return followsFailures && !m.claimed() && a.within(m.status.AvailableAt, healthyRun)
}
