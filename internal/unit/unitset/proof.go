package unitset

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/internal/unit/unitstate"
)

// A new template proves itself before it costs further good units. The policies need to know little of that:
//
//   - An unproven unit is not available until it has been ready for the set's proofPeriod, and its agent has confirmed that. So it takes
//     up the limits of the rollout like a unit that is still starting.
//   - A casualty is such a unit whose agent has failed instead. Unlike other units on offline agents, it keeps taking up those limits.
//   - If there is a casualty before any unit has passed, the rollout is halted until that agent recovers.
//
// All of it follows from the units and the set's status, so another leader continues a proof where it was.

const (
	// defaultProof applies without minReadySeconds. A unit that has no probe is ready until it crashes.
	defaultProof = 10 * time.Second

	// agentPoll is how often a set that waits for an agent on which it has no unit looks for it.
	agentPoll = 5 * time.Second
)

func proofPeriod(set *set) time.Duration {
	return cmp.Or(seconds(set.Spec.MinReadySeconds), min(defaultProof, deadlineOf(set)/2))
}

// judgeTemplate marks the unproven units and the casualties, and decides whether the rollout is untried or halted.
func (p *plan) judgeTemplate() {
	p.rememberProven()
	if p.status.Progress != nil {
		p.status.Progress = new(*p.status.Progress)
		if !p.hasPassed() && p.provenByWork() {
			p.status.Progress.AvailableReplicas = 1
		}
	}
	for _, m := range p.members {
		// The units that an earlier release has created lack the annotation.
		m.unproven = !p.trusts(m.hash) && (m.proof > 0 || p.set.Spec.Ordered || p.updated(m) && !p.hasPassed())
		if m.failedAgent = p.blame(m); m.casualty() {
			p.casualties = append(p.casualties, m)
		}
	}
	p.untried = p.status.Progress != nil && !slices.ContainsFunc(p.members, p.provesTemplate) && !p.createdSuspended()
	p.trackFailedAgent()
	p.halted = p.set.Spec.Paused || p.exceeded() || p.failedAgent() != ""
}

// createdSuspended reports whether a set has never had a stable template, and all its units are suspended. Its template can neither be
// tried, nor displace a unit that serves.
func (p *plan) createdSuspended() bool {
	if p.status.StableRevision != 0 {
		return false
	}
	active := filter(p.members, (*member).active)
	return slices.ContainsFunc(active, p.updated) && !slices.ContainsFunc(active, func(m *member) bool { return !m.suspended || m.asleep() })
}

// rememberProven records, when a rollout begins, whether a return to the stable template will need a proof. Being stable is not enough,
// since a first template and that of an empty set become so without one.
func (p *plan) rememberProven() {
	if p.status.Revision == p.set.Status.Revision || p.stable.Hash == p.current.Hash {
		return
	}
	at := slices.IndexFunc(p.status.History, func(r revision) bool { return r.Hash == p.stable.Hash })
	p.status.History[at].Proven = slices.ContainsFunc(p.members, func(m *member) bool {
		return m.hash == p.stable.Hash && (m.asleep() || m.ready() && remaining(m.status.AvailableAt, proofPeriod(p.set), p.now) == 0)
	})
}

// trusts reports whether the units of a template need no proof.
func (p *plan) trusts(hash string) bool {
	return slices.ContainsFunc(p.status.History, func(r revision) bool {
		return r.Hash == hash && (r.Number == 1 || r.Number == p.status.StableRevision || r.Proven && !p.set.Spec.Ordered)
	})
}

// hasPassed reports whether the status records that a unit of the current template has been available.
func (p *plan) hasPassed() bool {
	return p.status.Progress == nil || p.status.Progress.AvailableReplicas > 0
}

// provesTemplate reports whether a unit shows that the current template works. None falls asleep during its proof.
func (p *plan) provesTemplate(m *member) bool { return p.updated(m) && (p.available(m) || m.asleep()) }

// protectedInProof reports whether only the default proof keeps a unit from being available, in a set with a disruption budget. Such a unit
// lets no available one go. But it already serves, so it stays if the budget needs it.
func (p *plan) protectedInProof(m *member) bool {
	return p.set.Spec.MinAvailable != nil && p.set.Spec.MinReadySeconds == 0 && m.ready() && !p.available(m) && !m.casualty()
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
	return m.casualty() || m.stoppedByFailure() && remaining(&m.status.LastStop().At, healthyRun, p.now) > 0 ||
		m.ready() && p.untilAvailable(m) == 0 && p.awaitsAgentOf(m)
}

// awaitsAgentOf reports whether the agent of an unproven unit has yet to show that the unit has done it no harm.
func (s *snapshot) awaitsAgentOf(m *member) bool {
	switch health := s.health[m.status.Agent]; {
	case !m.unproven:
		return false
	case m.confirmed:
		return health == unhealthy
	default:
		return health != healthy && m.departure == stays || s.expectsConfirmation(m)
	}
}

// expectsConfirmation is false for a unit that was created with a longer proof than its set has now.
func (s *snapshot) expectsConfirmation(m *member) bool {
	return m.confirms && m.proof > 0 && m.proof <= proofPeriod(s.set)
}

// blame returns the agent that has failed during the proof of an updated unit, or "".
func (p *plan) blame(m *member) string {
	// Once the template has worked somewhere, a unit that has been moved or replaced leaves nothing behind to wait for.
	replaceable := p.hasPassed() && !p.set.Spec.PerAgent
	if !m.unproven || !p.updated(m) || m.deleted || p.predatesRollout(m) || p.provesTemplate(m) || replaceable && m.status.Ended() {
		return ""
	}
	if p.health[m.status.Agent] == unhealthy { // it was healthy when it got the unit, whose preparation may have filled its disk
		return m.status.Agent
	}
	if m.confirmed || p.hasPassed() && !p.expectsConfirmation(m) { // its proof may have ended long ago
		return ""
	}
	if m.departure >= leaves && !p.set.Spec.PerAgent { // the set replaces it, as it does in any drain
		return ""
	}
	stop := m.status.LastStop()
	failed := func(name string) bool { // an agent can have left before any plan has seen it drain
		left := stop != nil && stop.Agent == name && stop.Reason == unitstate.ReasonAgentLeft && !p.set.Spec.PerAgent
		return p.health[name] == absent && !left
	}
	lost := m.active() && m.status.AgentLost // the unit can show that before the agent's object does, and for longer
	if m.status.StartedAt != nil && (lost || failed(m.status.Agent)) {
		return m.status.Agent
	}
	if stop != nil && stop.Start > 0 && !replaceable && failed(stop.Agent) {
		return stop.Agent
	}
	return ""
}

// predatesRollout reports whether an updated unit is left from an earlier use of its template, as after an undo.
func (p *plan) predatesRollout(m *member) bool {
	if m.proof > 0 && !m.confirmed || p.hasPassed() {
		return false
	}
	began := p.status.Progress.Time
	return began == nil || m.unit.GetCreationTimestamp().Time.Before(began.Time)
}

func (m *member) casualty() bool { return m.failedAgent != "" }

// trackFailedAgent maintains Progress.FailedAgent, which outlasts the casualty and the object of an ephemeral agent.
func (p *plan) trackFailedAgent() {
	progress := p.status.Progress
	switch {
	case progress == nil:
		return
	case !p.untried || p.hasPassed() || p.set.Spec.Paused:
		progress.FailedAgent = ""
	case len(p.casualties) > 0 && p.health[progress.FailedAgent] == healthy:
		progress.FailedAgent = p.casualties[0].failedAgent
	case p.health[progress.FailedAgent] == healthy:
		progress.FailedAgent = ""
	}
	if progress.FailedAgent != "" && !p.exceeded() {
		p.wake(agentPoll)
	}
}

func (p *plan) failedAgent() string {
	if p.status.Progress == nil {
		return ""
	}
	return p.status.Progress.FailedAgent
}

// spreadsHarm reports whether a casualty has to go, because it would otherwise take its template from one agent to the next.
func (p *plan) spreadsHarm(m *member) bool {
	moves := m.active() && !m.pinned && m.status.Policy.OnLost != agent.Stay
	return p.halted && m.casualty() && moves && p.health[m.failedAgent] == absent && p.fallback().Hash != p.current.Hash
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
	if len(p.casualties) > 0 {
		m := p.casualties[0]
		return fmt.Sprintf("; the agent %s has failed since it got this template with %s", m.failedAgent, m.name())
	}
	if name := p.failedAgent(); name != "" {
		return fmt.Sprintf("; the agent %s has failed since it got this template", name)
	}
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
