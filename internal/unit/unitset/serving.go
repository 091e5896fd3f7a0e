package unitset

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/keelson-dev/keelson/internal/unit/unitstate"
	"github.com/keelson-dev/keelson/internal/unit/unitstatus"
)

// Rollouts, drains, restarts and preemption have one notion of a unit that serves: it is available. That takes minReadySeconds. For an
// unproven unit it takes the set's proofPeriod and its agent's confirmation, so that it uses up the limits like one that is still starting.

// defaultProof applies without minReadySeconds. A unit that has no probe is ready until it crashes.
const defaultProof = 10 * time.Second

func proofPeriod(set *set) time.Duration {
	return cmp.Or(seconds(set.Spec.MinReadySeconds), min(defaultProof, deadlineOf(set)/2))
}

func (s *snapshot) available(m *member) bool {
	return m.ready() && !m.silent && s.untilAvailable(m) == 0 && !s.awaitsAgentOf(m)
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

// protectedInProof reports whether only the default proof keeps a unit from being available, in a set with a disruption budget. Such a unit
// does not allow an available one to stop. But it already serves, so it stays if the budget needs it.
func (s *snapshot) protectedInProof(m *member) bool {
	return s.set.Spec.MinAvailable != nil && s.set.Spec.MinReadySeconds == 0 && m.ready() && !s.available(m) && !m.casualty() && !m.silent
}

// standsInFor reports whether a unit that is up allows another to stop in place. A unit of a worse template is ready but fails requests, so
// it allows that only for units of the same template.
func (m *member) standsInFor(stopping *member) bool { return !m.worse || stopping.worse }

// markUnproven marks the units that are available only after a proof, or when their agents respond again, and those of a worse template.
func (p *plan) markUnproven() {
	for _, m := range p.members {
		m.worse = p.ruling.worse != "" && p.matchesSpec(m)
		m.watched = p.mayHarm(m)
		m.silent = m.silent && m.watched
		// The units that an earlier release has created lack the annotation.
		m.unproven = !p.trusts(m.hash) && (m.proof > 0 || p.set.Spec.Ordered || (p.updated(m) && !p.hasPassed()))
	}
}

// trusts reports whether the units of a template need no proof.
func (p *plan) trusts(hash string) bool {
	return slices.ContainsFunc(p.status.History, func(r revision) bool {
		return r.Hash == hash && (r.Number == 1 || r.Number == p.status.StableRevision || (r.Proven && !p.set.Spec.Ordered))
	})
}

// rememberProven records, when a rollout begins, whether a return to the stable template will need a proof. Being stable is not enough,
// since a first template and that of an empty set become so without one.
func (p *plan) rememberProven() {
	if p.status.Revision == p.set.Status.Revision || p.stable.Hash == p.current.Hash {
		return
	}
	at := slices.IndexFunc(p.status.History, func(r revision) bool { return r.Hash == p.stable.Hash })
	p.status.History[at].Proven = slices.ContainsFunc(p.members, func(m *member) bool {
		return m.hash == p.stable.Hash && (m.asleep() || (m.ready() && remaining(m.status.AvailableAt, proofPeriod(p.set), p.now) == 0))
	})
}

// hasPassed reports whether the status records that a unit of the current template has been available.
func (p *plan) hasPassed() bool {
	return p.status.Progress == nil || p.status.Progress.AvailableReplicas > 0
}

// provesTemplate reports whether a unit shows that the current template works. None falls asleep during its proof.
func (p *plan) provesTemplate(m *member) bool { return p.updated(m) && (p.available(m) || m.asleep()) }

// createdSuspended reports whether a set has never had a stable template, and all its units are suspended. Its template can neither be
// tried, nor displace a unit that serves.
func (p *plan) createdSuspended() bool {
	if p.status.StableRevision != 0 {
		return false
	}
	active := filter(p.members, (*member).active)
	mayRun := func(m *member) bool { return !m.suspended || m.asleep() }
	return slices.ContainsFunc(active, p.updated) && !slices.ContainsFunc(active, mayRun)
}

// everyUnitWaits reports whether the proof applies to all units of a rollout, and not only to the first.
func (p *plan) everyUnitWaits() bool { return p.set.Spec.Ordered || p.set.Spec.MinReadySeconds > 0 }

// provenByWork reports whether updated units finish their work, and none has failed for the length of a proof. In a pool under load, no
// single unit may live that long.
func (p *plan) provenByWork() bool {
	began := p.status.Progress.Time
	if p.everyUnitWaits() || began == nil || remaining(began, proofPeriod(p.set), p.now) > 0 {
		return false
	}
	finished := func(m *member) bool {
		released := m.claimed() && m.deleted && p.health[m.status.Agent] == healthy
		return p.updated(m) && (released || m.is(unitstate.Succeeded)) && !m.failed()
	}
	return slices.ContainsFunc(p.members, finished) && !slices.ContainsFunc(p.members, p.raisesDoubt)
}

// raisesDoubt reports whether an updated unit has just failed, or its confirmation is overdue.
func (p *plan) raisesDoubt(m *member) bool {
	if !p.updated(m) || p.broken(m.agent) {
		return false
	}
	if m.status.Ended() {
		return m.failed() && remaining(m.status.EndedAt, healthyRun, p.now) > 0
	}
	justFailed := m.stoppedByFailure() && remaining(&m.status.LastStop().At, healthyRun, p.now) > 0
	unconfirmed := m.ready() && p.untilAvailable(m) == 0 && p.awaitsAgentOf(m)
	return m.casualty() || m.silent || justFailed || unconfirmed
}

// requestProofs tells the units that the plan creates how long their proof takes, if they need one.
func (p *plan) requestProofs() {
	if len(p.create) == 0 || p.trusts(p.current.Hash) {
		return
	}
	if passed := p.hasPassed() || !p.untried; passed && !p.everyUnitWaits() && !slices.ContainsFunc(p.members, p.raisesDoubt) {
		return
	}
	for i, c := range p.create {
		if c.revision.Hash == p.current.Hash {
			p.create[i].proof = proofPeriod(p.set)
		}
	}
}

// describeProof returns what the proof of the current template waits for, or "".
func (p *plan) describeProof() string {
	at := slices.IndexFunc(p.scope, func(m *member) bool { return m.unproven && p.updated(m) && m.ready() && !p.available(m) })
	if at < 0 {
		return ""
	}
	m := p.scope[at]
	if p.untilAvailable(m) > 0 {
		text := fmt.Sprintf("; %s has to stay ready for %s", m.name(), proofPeriod(p.set))
		if stop := m.status.LastStop(); stop != nil && stop.Start > 0 {
			text += fmt.Sprintf(", and its start %d ended with: %s", stop.Start, abbreviate(stop.Message))
		}
		return text
	}
	return fmt.Sprintf("; the agent %s has yet to confirm that %s works", m.status.Agent, m.name())
}
