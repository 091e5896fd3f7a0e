package unitset

import (
	"cmp"
	"slices"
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

// casualtyBudget returns how many casualties halt a rollout.
func casualtyBudget(maxUnavailable int32) int32 { return min(max(1, maxUnavailable), maxCasualties) }

// maxUnavailable resolves that field by the stored size of the set, since the units have yet to be counted.
func (j judgment) maxUnavailable() int32 {
	switch spec, size := &j.set.Spec, j.set.Status.DesiredReplicas; {
	case spec.Ordered:
		return 0
	case spec.PerAgent:
		_, maxUnavailable := j.perAgentLimits(int(size))
		return int32(rollout.Share(maxUnavailable, int(size)))
	case spec.Replicas != nil:
		return rollout.Resolve(*spec.Replicas, spec.MaxSurge, spec.MaxUnavailable).Unavailable
	default:
		return rollout.Resolve(max(1, size-j.set.Status.BusyReplicas), spec.MaxSurge, spec.MaxUnavailable).Unavailable
	}
}

// findCasualties marks the casualties, and brings their record up to date.
func (j judgment) findCasualties() {
	j.status.Casualties = nil
	if j.status.Progress == nil || j.trusts(j.current.Hash) {
		return
	}

	var all []agent.Casualty
	for _, m := range j.members {
		if m.failedAgent = j.blame(m); m.casualty() {
			ephemeral := j.health[m.failedAgent] == vanished
			all = append(all, agent.Casualty{Agent: m.failedAgent, Unit: m.name(), Removed: ephemeral || j.moves(m), Ephemeral: ephemeral})
		}
	}

	// A record whose unit no longer shows it stays while the agent is away, unless an operator has deleted either, or pauses the set.
	for _, c := range j.storedCasualties() {
		found := slices.ContainsFunc(all, func(now agent.Casualty) bool {
			return now.Agent == c.Agent && cmp.Or(c.Unit, now.Unit) == now.Unit
		})
		exists := slices.ContainsFunc(j.members, func(m *member) bool { return m.name() == c.Unit && !m.deleted })
		switch health := j.health[c.Agent]; {
		case found, health == healthy:
		case health == deleted, !c.Removed && health != vanished && !exists: // by an operator, so it also ends a stall
			j.resumes = true
		case (c.Removed || health == vanished) && !j.set.Spec.Paused:
			c.Removed, c.Ephemeral = true, health == vanished
			all = append(all, c)
		}
	}

	slices.SortFunc(all, func(a, b agent.Casualty) int {
		return cmp.Or(cmp.Compare(a.Agent, b.Agent), cmp.Compare(a.Unit, b.Unit))
	})
	j.status.Casualties = all[:min(len(all), maxCasualties)]
	if len(all) > 0 {
		j.wake(agentPoll)
	}
}

// storedCasualties returns the record of the current rollout. A member of an earlier release keeps only Progress.FailedAgent.
func (j judgment) storedCasualties() []agent.Casualty {
	switch stored := &j.set.Status; {
	case j.begins():
		return nil
	case len(stored.Casualties) == 0 && stored.Progress.FailedAgent != "":
		return []agent.Casualty{{Agent: stored.Progress.FailedAgent, Removed: true}}
	default:
		return stored.Casualties
	}
}

// blame returns the agent that has failed since it got an updated unit, or "".
func (j judgment) blame(m *member) string {
	if !j.updated(m) || m.deleted || j.predatesRollout(m) {
		return ""
	}
	movable, inProof, stop := !j.set.Spec.PerAgent, j.inProof(m), m.status.LastStop()

	// The agent that the unit has left. A lost one always counts. One that shuts down cleanly counts during a proof, unless the set
	// replaces its units as in a drain.
	ranElsewhere := stop != nil && stop.Start > 0 && stop.Agent != m.status.Agent
	if ranElsewhere && j.health[stop.Agent].offline() {
		lost := stop.Reason == unitstate.ReasonLost || stop.Reason == unitstate.ReasonAgentGone
		replaced := movable && (stop.Reason == unitstate.ReasonAgentLeft || j.hasPassed())
		if lost || (inProof && !replaced) {
			return stop.Agent
		}
	}

	// The agent that it has now.
	switch health := j.health[m.status.Agent]; {
	case m.works(), health == deleted:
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

// inProof reports whether an updated unit has yet to pass its proof. Without a confirmation to wait for, that may have ended long ago.
func (j judgment) inProof(m *member) bool {
	return m.unproven && !m.confirmed && !m.works() && (!j.hasPassed() || j.expectsConfirmation(m))
}

// moves reports whether a casualty has left its agent, or is about to. One that has passed its proof may outlast a broken link, so it stays
// for as long as it is bound.
func (j judgment) moves(m *member) bool {
	leaving := m.status.Policy.OnLost != agent.Stay && j.inProof(m) && j.health[m.failedAgent].offline()
	return m.status.Ended() || (!m.pinned && (leaving || m.status.Agent != m.failedAgent))
}

// predatesRollout reports whether an updated unit is left from an earlier use of its template, as after an undo.
func (a *assessment) predatesRollout(m *member) bool {
	awaitsConfirmation := m.proof > 0 && !m.confirmed
	return !awaitsConfirmation && (a.begins() || m.unit.GetCreationTimestamp().Time.Before(a.began()))
}

// began returns when the current rollout began. If a member of an earlier release has dropped that, the result may be later.
func (a *assessment) began() time.Time {
	if at := cmp.Or(a.current.StartedAt, a.status.Progress.Time); at != nil {
		return at.Time
	}
	return a.now
}

// toleratedCasualties returns how much of maxUnavailable the casualties of a rollout that continues take up.
func (a *assessment) toleratedCasualties() int32 {
	if a.verdict == awaitsAgents || a.verdict == worse {
		return 0
	}
	return int32(len(a.status.Casualties))
}

// spreadsHarm reports whether a casualty has to be removed. It stays until the status has its record, since that write can fail.
func (a *assessment) spreadsHarm(m *member) bool {
	return m.casualty() && m.active() && (a.halted || !m.available()) && recordedAsRemoved(&a.set.Status, m)
}

func recordedAsRemoved(s *status, m *member) bool {
	return slices.ContainsFunc(s.Casualties, func(c agent.Casualty) bool { return c.Unit == m.name() && c.Removed })
}
