package unitset

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/internal/unit/unitstate"
	"github.com/keelson-dev/keelson/internal/workload/rollout"
)

// A casualty is a unit whose agent has failed since it got the template of the rollout, during its proof or later. Unlike other units on
// offline agents, it takes up maxUnavailable, until that agent recovers, or an operator deletes it or the unit.
//
// A casualty that would take its template to the next agent is removed instead. SetStatus.Casualties then is its only record.

const (
	// agentPoll is how often a set that waits for an agent on which it has no unit looks for it.
	agentPoll = 5 * time.Second

	// maxCasualties limits the size of the status, and so the budget.
	maxCasualties = 500
)

func (m *member) casualty() bool { return m.failedAgent != "" }

// casualtyBudget returns how many casualties halt the rollout.
func (p *plan) casualtyBudget() int32 {
	spec, size := &p.set.Spec, p.set.Status.DesiredReplicas
	var budget int32
	switch {
	case spec.Ordered:
	case spec.PerAgent:
		_, maxUnavailable := p.perAgentLimits(int(size))
		budget = int32(rollout.Share(maxUnavailable, int(size)))
	case spec.Replicas != nil:
		budget = rollout.Resolve(*spec.Replicas, spec.MaxSurge, spec.MaxUnavailable).Unavailable
	default:
		budget = rollout.Resolve(max(1, size-p.set.Status.BusyReplicas), spec.MaxSurge, spec.MaxUnavailable).Unavailable
	}
	return min(max(1, budget), maxCasualties)
}

// toleratedCasualties returns how much of maxUnavailable the casualties of a rollout that continues take up.
func (p *plan) toleratedCasualties() int32 {
	if p.verdict == awaitsAgents || p.verdict == worse {
		return 0
	}
	return int32(len(p.status.Casualties))
}

// findCasualties marks the casualties, and brings their record up to date.
func (p *plan) findCasualties() {
	p.status.Casualties = nil
	if p.status.Progress == nil || p.trusts(p.current.Hash) {
		return
	}
	var all []agent.Casualty
	for _, m := range p.members {
		if m.failedAgent = p.blame(m); m.casualty() {
			ephemeral := p.health[m.failedAgent] == vanished
			all = append(all, agent.Casualty{Agent: m.failedAgent, Unit: m.name(), Removed: ephemeral || p.moves(m), Ephemeral: ephemeral})
		}
	}
	for _, c := range p.storedCasualties() {
		at := slices.IndexFunc(all, func(now agent.Casualty) bool { return now.Agent == c.Agent && cmp.Or(c.Unit, now.Unit) == now.Unit })
		exists := slices.ContainsFunc(p.members, func(m *member) bool { return m.name() == c.Unit && !m.deleted })
		switch health := p.health[c.Agent]; {
		case at >= 0, health == healthy:
		case health == deleted, !c.Removed && health != vanished && !exists: // by an operator, so it also ends a stall
			p.resumes = true
		case (c.Removed || health == vanished) && !p.set.Spec.Paused:
			c.Removed, c.Ephemeral = true, health == vanished
			all = append(all, c)
		}
	}
	slices.SortFunc(all, func(a, b agent.Casualty) int {
		return cmp.Or(cmp.Compare(a.Agent, b.Agent), cmp.Compare(a.Unit, b.Unit))
	})
	p.status.Casualties = all[:min(len(all), maxCasualties)]
	if len(all) > 0 {
		p.wake(agentPoll)
	}
}

// storedCasualties returns the record of the current rollout. A member of an earlier release keeps only Progress.FailedAgent.
func (p *plan) storedCasualties() []agent.Casualty {
	stored := &p.set.Status
	switch {
	case stored.Revision != p.status.Revision:
		return nil
	case len(stored.Casualties) == 0 && stored.Progress.FailedAgent != "":
		return []agent.Casualty{{Agent: stored.Progress.FailedAgent, Removed: true}}
	}
	return stored.Casualties
}

// blame returns the agent that has failed since it got an updated unit, or "".
func (p *plan) blame(m *member) string {
	if !p.updated(m) || m.deleted || p.predatesRollout(m) {
		return ""
	}
	// A lost agent always counts. One that shuts down cleanly counts during a proof, unless the set replaces its units as in a drain.
	movable, inProof := !p.set.Spec.PerAgent, p.inProof(m)
	if stop := m.status.LastStop(); ranElsewhere(stop, m.status.Agent) && p.health[stop.Agent].offline() {
		lost := stop.Reason == unitstate.ReasonLost || stop.Reason == unitstate.ReasonAgentGone
		replaced := movable && (stop.Reason == unitstate.ReasonAgentLeft || p.hasPassed())
		if lost || (inProof && !replaced) {
			return stop.Agent
		}
	}
	switch health, stop := p.health[m.status.Agent], m.status.LastStop(); {
	case p.provesTemplate(m), health == deleted:
	case health == unhealthy && m.active(): // it was healthy when it got the unit, whose preparation may have filled its disk
		return m.status.Agent
	case m.status.StartedAt == nil, movable && m.departure >= leaves:
	case m.active() && m.status.AgentLost: // the unit can show that before the agent's object does, and for longer
		return m.status.Agent
	case !health.offline(), movable && stop != nil && stop.Reason == unitstate.ReasonAgentLeft:
	case inProof, health == vanished && m.active(), m.status.Reason == unitstate.ReasonLost:
		return m.status.Agent
	}
	return ""
}

func ranElsewhere(stop *agent.Stop, current string) bool {
	return stop != nil && stop.Start > 0 && stop.Agent != current
}

// inProof reports whether a unit has yet to pass its proof. Without a confirmation to wait for, that may have ended long ago.
func (p *plan) inProof(m *member) bool {
	return m.unproven && !m.confirmed && !p.provesTemplate(m) && (!p.hasPassed() || p.expectsConfirmation(m))
}

// predatesRollout reports whether an updated unit is left from an earlier use of its template, as after an undo.
func (p *plan) predatesRollout(m *member) bool {
	if m.proof > 0 && !m.confirmed {
		return false
	}
	return p.status.Revision != p.set.Status.Revision || m.unit.GetCreationTimestamp().Time.Before(p.began())
}

// began returns when the current rollout began. If a member of an earlier release has dropped that, the result may be later.
func (p *plan) began() time.Time {
	if at := cmp.Or(p.current.StartedAt, p.status.Progress.Time); at != nil {
		return at.Time
	}
	return p.now
}

// moves reports whether a casualty has left its agent, or is about to. One that has passed its proof may outlast a broken link, so it stays
// for as long as it is bound.
func (p *plan) moves(m *member) bool {
	if m.status.Ended() {
		return true
	}
	leaving := m.status.Policy.OnLost != agent.Stay && p.inProof(m) && p.health[m.failedAgent].offline()
	return !m.pinned && (leaving || m.status.Agent != m.failedAgent)
}

// spreadsHarm reports whether a casualty has to be removed. It stays until the status has its record, since that write can fail.
func (p *plan) spreadsHarm(m *member) bool {
	recorded := func(c agent.Casualty) bool { return c.Unit == m.name() && c.Removed }
	return m.casualty() && m.active() && (p.halted || !p.available(m)) && slices.ContainsFunc(p.set.Status.Casualties, recorded)
}

// recordRemovedCasualties keeps the set's own removals, as in scaling down, from being mistaken for an operator's.
func (p *plan) recordRemovedCasualties() {
	for _, m := range filter(p.remove, (*member).casualty) {
		if at := slices.IndexFunc(p.status.Casualties, func(c agent.Casualty) bool { return c.Unit == m.name() }); at >= 0 {
			p.status.Casualties[at].Removed = true
		}
	}
}

// describeCasualties names a casualty, and the remedy if the casualties halt the rollout. It returns "" if there is none.
func (p *plan) describeCasualties() string {
	all := p.status.Casualties
	if len(all) == 0 {
		return ""
	}
	c := all[0]
	text := fmt.Sprintf("; the agent %s has failed since it got this template", c.Agent)
	if !c.Removed {
		text += " with " + c.Unit
	}
	if len(all) > 1 {
		text += fmt.Sprintf(", and %d more units were lost like that", len(all)-1)
	}
	const pauseAndResume = `run "rollout pause" and "rollout resume"`
	recovery := ": bring that agent back"
	if p.exceeded() { // its return does not resume the rollout
		recovery += " and " + pauseAndResume
	}
	deletion := fmt.Sprintf(`"delete %s %s"`, p.agentKind, c.Agent)
	if !c.Removed {
		deletion += fmt.Sprintf(` or "delete %s %s"`, p.unitKind, strings.TrimSuffix(c.Unit+" -n "+p.set.Namespace, " -n "))
	}
	switch {
	case p.verdict != awaitsAgents:
		return text + ", which maxUnavailable tolerates"
	case c.Ephemeral:
		return text + ": to continue without it, " + pauseAndResume
	}
	return text + recovery + ", or run " + deletion + " to continue without it"
}
