package unitset

import (
	"cmp"
	"slices"

	"k8s.io/apimachinery/pkg/util/intstr"

	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/unit/unitstate"
	"github.com/keelson-dev/keelson/internal/workload/rollout"
)

// perAgent is the policy of a set that has one unit on each matching agent. It leaves alone the agents on which no new unit would start.
type perAgent struct {
	*actions
	outcome
	places []place
}

// place is an agent that takes new units, with the units that count there.
type place struct {
	name        string
	old, new    *member
	terminating bool // it has a deleted unit that may still be running
	trial       bool // it has a unit that isTrial, or waits to replace one that has failed
	onlyCurrent bool // see machine

	down   bool // none of its units works, or only for a moment
	outage bool // and not because of the current template
	broken bool // and for so long that it takes up no maxUnavailable
	held   bool // it does not get the current template now
}

func planPerAgent(a *actions) outcome {
	a.collectEnded()
	p := &perAgent{actions: a, outcome: newOutcome()}
	p.findPlaces()
	p.recordDown(count(p.places, func(pl place) bool { return pl.down }))

	desired := int(p.status.DesiredReplicas)
	surge, maxUnavailable := p.perAgentLimits(desired)
	unavailable := rollout.Share(maxUnavailable, desired)
	if surge == 0 {
		unavailable = max(unavailable, 1)
	}
	p.target, p.tolerated, p.minimum = int32(len(p.places)), int32(unavailable), int32(max(min(1, desired), desired-unavailable))

	online := p.status.DesiredReplicas - p.status.OfflineReplicas
	p.closedAgents = online - p.target

	if p.untested() && !p.halted {
		p.limitTrials(int32(surge), int32(unavailable))
	}
	for _, pl := range p.places {
		p.fill(pl, surge)
	}
	if !p.halted {
		p.rollOver(surge, min(rollout.Share(maxUnavailable, int(online)), unavailable-int(p.toleratedCasualties())))
	}
	return p.outcome
}

// findPlaces divides the units by agent, and removes those whose agents are to run none.
func (p *perAgent) findPlaces() {
	byAgent := map[string][]*member{}
	for _, m := range p.members {
		byAgent[m.agent] = append(byAgent[m.agent], m)
	}

	for _, host := range p.machines {
		members := byAgent[host.name]
		delete(byAgent, host.name)
		switch {
		case host.open:
			p.places = append(p.places, p.placeOf(host, members))
			p.scope = append(p.scope, members...)
		case (!host.matches && host.online) || host.evacuated:
			p.vacate(host, members)
		case host.matches && p.outages.broken(host.name):
			p.outages.note(host.name)
		}
	}

	// The agents that are left in the map have been deleted.
	for _, m := range p.members {
		switch {
		case byAgent[m.agent] == nil || !m.active():
		case m.status.Agent == "":
			p.remove(m, forUnstarted)
		default:
			p.remove(m, forStray)
		}
	}
}

// vacate removes or evicts the units of an agent that is to run none.
func (p *perAgent) vacate(host machine, members []*member) {
	// Such a template may exclude agents by mistake, and that of an old unit may still match.
	keepsOld := p.set.Spec.Paused || p.untried
	vacant := !slices.ContainsFunc(members, func(m *member) bool { return m.active() || m.class == terminating })
	dueToStable := host.onlyStable && p.untested() && !p.hasPassed()
	if vacant && dueToStable {
		p.create(1, creation{revision: p.stable, agent: host.name})
	}

	for _, m := range filter(members, (*member).active) {
		switch {
		case host.occupied && m.status.Agent != "": // the others may need it until they have stopped, as they need a proxy or a log shipper
		case host.evacuated && m.heldByData(): // it is stopped instead of deleted, so that its data outlasts the drain
			if m.is(unitstate.Active) && p.spend(m, forDrain) {
				p.evictions = append(p.evictions, m)
			}
		case host.evacuated:
			p.remove(m, forDrain)
		case p.updated(m):
			p.remove(m, forMismatch)
		case keepsOld || (!m.busy && !p.remove(m, forMismatch)):
			p.scope = append(p.scope, m)
		}
	}
}

// placeOf sorts the units of an agent, and removes those beyond one old and one updated unit.
func (p *perAgent) placeOf(host machine, members []*member) place {
	name := host.name
	pl := place{name: name, terminating: slices.ContainsFunc(members, inClass(terminating)), onlyCurrent: host.onlyCurrent}
	for _, m := range slices.Backward(filter(members, (*member).active)) {
		slot := &pl.old
		if p.updated(m) {
			slot = &pl.new
		}
		if *slot = cmp.Or(*slot, m); *slot != m {
			p.remove(m, forStray)
		}
	}

	down := func(m *member) bool { return p.isDown(name, m) || p.mayFailAgain(name, m) }
	pl.down = down(pl.old) && down(pl.new)
	pl.trial = p.isTrial(pl.new) || slices.ContainsFunc(members, func(m *member) bool {
		return p.updated(m) && slices.Contains(p.backingOff, m)
	})
	if pl.outage = pl.down && p.failedEarlier(name, members); pl.outage {
		p.outages.note(name)
		pl.broken = p.outages.broken(name) && p.isDown(name, pl.old) // otherwise the budget must cover its unit
	}

	brokenRegardless := pl.broken && !p.untried && pl.old == nil
	if brokenRegardless && p.state(pl.new) != rollout.Available {
		p.excuse(filter(members, p.updated))
	}
	return pl
}

// mayFailAgain reports whether a unit was created during its agent's outage, and has yet to last during a rollout. It is not on trial if it
// follows only one failure, or those of another template. If it ended the outage, the next failure would count against the rollout.
func (p *perAgent) mayFailAgain(name string, m *member) bool {
	since, found := p.outages.stored[name]
	createdInOutage := found && m.createdAt().After(since.Time)
	return createdInOutage && p.status.Progress != nil && p.within(m.status.AvailableAt, min(healthyRun, deadlineOf(p.set)/2))
}

// failedEarlier reports whether the outage of an agent's units was not caused by a rollout.
func (p *perAgent) failedEarlier(name string, members []*member) bool {
	if p.outages.broken(name) || (p.outages.has(name) && !p.untried) {
		return true
	}
	rolled := func(m *member) bool { return m.class == terminating || (p.updated(m) && p.status.Progress != nil) }
	return !slices.ContainsFunc(members, rolled) && slices.ContainsFunc(members, func(m *member) bool {
		return !m.deleted && !m.unproven && (m.active() || p.outages.has(name) || (m.failed() && m.untilReplaced(p.now) > 0))
	})
}

// excuse lets the rollout complete without a broken place, once its updated units have had their chance to repair it.
func (p *perAgent) excuse(updated []*member) {
	tried := slices.ContainsFunc(updated, func(m *member) bool {
		hadTime := p.outages.passed(*m.createdAt(), p.outages.short)
		return m.failed() || m.stoppedByFailure() || m.earlierFailures() > 0 || (hadTime && !m.ready())
	})
	if !tried {
		return
	}

	p.excusedPlaces++
	for _, m := range updated {
		p.excused[m] = true
	}
}

// limitTrials holds the places that are not to get an untested template, since maxSurge and maxUnavailable limit only those that work.
func (p *perAgent) limitTrials(surge, unavailable int32) {
	trials := count(p.places, func(pl place) bool { return pl.trial })
	outages := count(p.places, func(pl place) bool { return pl.outage })
	anyWorks := slices.ContainsFunc(p.places, func(pl place) bool { return !pl.down && !pl.busy() })

	// A trial tells more on a machine that works. But it has to leave another, and as many as there are places that may recover.
	left := int32(len(p.places)) - outages - unavailable
	recovering := count(p.places, func(pl place) bool { return pl.outage && !p.mayRepair(pl.name) })
	widespread := !anyWorks || (surge == 0 && left < max(1, recovering))

	slices.SortStableFunc(p.places, byClaimToTrial)
	for i := range p.places {
		pl := &p.places[i]
		mayRecoverSoon := pl.outage && (!pl.broken || pl.old.works())
		pl.broken = pl.broken && !widespread && !pl.trial // nothing tells whether the machine or the template keeps a trial down

		switch {
		case !pl.down, pl.old != nil && pl.old.unproven:
			continue
		case pl.trial: // an old unit beside it may recover, but may also hold the capacity that the only trial needs
			needsCapacity := trials == 1 && pl.new != nil && p.fitsNowhere(pl.new)
			pl.held = pl.old != nil && !needsCapacity
			continue
		case pl.old == nil && !pl.outage: // the rollout may have emptied it, but so may a deletion
			pl.held = !pl.onlyCurrent && !p.spreads() && trials >= max(1, surge, unavailable)
		case pl.busy(), pl.outage && !widespread, mayRecoverSoon && anyWorks:
			pl.held = true
		default:
			pl.held = !p.mayTry(pl.name, trials)
		}

		if !pl.held {
			trials++
		} else if widespread && !p.awaitsEnd {
			p.awaited = p.awaitRepair(pl.name, trials)
			p.awaitsEnd = p.awaited != ""
		}
	}

	sparesUnits := widespread && anyWorks && outages > 0
	if sparesUnits && !p.awaitsEnd {
		p.awaited = "too many units are down to try this template in place of one that works, unless you run " + p.overrule()
	}
}

func (pl place) busy() bool { return pl.old != nil && pl.old.busy }

// byClaimToTrial sorts first the places on which the rollout may have begun a trial: it has emptied them, or prepares a successor.
func byClaimToTrial(a, b place) int {
	rank := func(pl place) int {
		switch {
		case pl.old == nil && !pl.outage:
			return 0
		case pl.old == nil:
			return 1
		}
		return 2
	}
	return cmp.Or(cmp.Compare(rank(a), rank(b)), byPreparation(a.old, b.old))
}

// fill gives an agent a unit if it has none. With a surge, a halted rollout also restores the stable one beside one that does not serve.
func (p *perAgent) fill(pl place, surge int) {
	if pl.old != nil || pl.terminating {
		return
	}
	rev := p.current
	if p.halted || (pl.held && !pl.onlyCurrent) {
		rev = p.fallback()
	}

	stable := rev.Hash != p.current.Hash
	restores := stable && surge > 0 && p.state(pl.new) != rollout.Available
	switch {
	case stable && pl.onlyCurrent: // it would never be placed
	case pl.new == nil, restores:
		p.create(1, creation{revision: rev, agent: pl.name})
	}
}

// rollOver takes the next steps of the rollout on the agents.
func (p *perAgent) rollOver(surge, unavailable int) {
	slices.SortStableFunc(p.places, func(a, b place) int { return byPreparation(a.old, b.old) })
	room, slots := surge, make([]rollout.Slot, len(p.places))
	for i, pl := range p.places {
		slots[i] = rollout.Slot{
			Old: p.state(pl.old), New: p.state(pl.new), Pinned: pl.held || pl.busy() || (pl.old != nil && pl.old.retained),
			Wanted: surge > 0 || !pl.broken, // which keeps a broken place from taking up maxUnavailable
		}
		if p.takesUpSurge(pl) {
			room--
		}
	}

	for i, step := range rollout.Replace(slots, surge, unavailable) {
		pl := p.places[i]
		switch {
		case step == rollout.AddNew && slots[i].Old == rollout.Unavailable:
			p.removeOutgoing(pl.old)
		case step == rollout.AddNew && !pl.terminating && room > 0:
			room--
			p.create(1, creation{revision: p.current, agent: pl.name})
		case step != rollout.RemoveOld:
		case pl.new == nil:
			p.replace(pl.old)
		case pl.new.available():
			p.remove(pl.old, forSuccessor)
		default:
			p.removeOutgoing(pl.old)
		}

		if pl.old != nil && pl.old.removed() && !p.isDown(pl.name, pl.old) { // from now on, it is down because of the rollout
			p.outages.end(pl.name)
		}
	}
}

// takesUpSurge is true while a place has two units. Unlike in a DaemonSet, the old one counts until it has stopped.
func (p *perAgent) takesUpSurge(pl place) bool {
	surging := pl.new != nil && (pl.terminating || (pl.old != nil && !pl.old.busy))

	// A place that has lost its old unit to an untried template keeps its part of the surge, or each short outage would cost another.
	// So does one whose unit has failed since its proof.
	doubted := p.untried || (p.status.Progress != nil && !p.outages.has(pl.name) && p.state(pl.new) != rollout.Available)
	lost := doubted && !p.trusts(p.current.Hash) && pl.old == nil && !pl.broken && !pl.held
	return surging || lost
}

func (p *perAgent) state(m *member) rollout.State {
	switch {
	case m == nil:
		return rollout.Absent
	case m.inBudget(), p.rests(m):
		return rollout.Available
	}
	return rollout.Unavailable
}

// perAgentLimits returns the surge, and the field that limits the unavailable units.
func (s *snapshot) perAgentLimits(desired int) (surge int, maxUnavailable *intstr.IntOrString) {
	surge = rollout.Share(s.set.Spec.MaxSurge, desired)
	if surge > 0 && s.sharesData {
		return 0, s.set.Spec.MaxSurge
	}
	return surge, s.set.Spec.MaxUnavailable
}

// countOnAgents counts the online agents of a perAgent set that have a unit in some state.
func (a *assessment) countOnAgents(inState func(*member) bool) int32 {
	matching := a.countAgents(func(host machine, m *member) bool {
		return host.matches && m.active() && !m.status.AgentLost && inState(m)
	})
	return matching + a.leftBehind(inState)
}

// leftBehind counts the online agents that the template of a perAgent set excludes, and that still have an old unit in some state.
func (a *assessment) leftBehind(inState func(*member) bool) int32 {
	return a.countAgents(func(host machine, m *member) bool {
		excluded := !host.matches && !host.evacuated
		return excluded && m.active() && !m.status.AgentLost && !a.updated(m) && inState(m)
	})
}

// unmatched reports whether the template has replaced a stable one, and matches none of the agents that could run it.
func (a *assessment) unmatched() bool {
	return a.status.DesiredReplicas == 0 && a.stable.Hash != a.current.Hash && slices.ContainsFunc(a.machines, machine.usable)
}

func (s *Sets) reviewSurge(obj, old kind.Instance) []string {
	surge, _ := parseAmount(*fieldOf[*intstr.IntOrString](obj, "Spec", "MaxSurge"))
	surgeIgnored := surge > 0 && IsPerAgent(obj) && s.TemplateNeeds(obj).Data.Keep
	if !surgeIgnored || (old != nil && s.cfg.Kind.SameSpec(obj, old)) {
		return nil
	}
	return []string{"spec.maxSurge: two units cannot share the lasting data of a machine, so this acts as maxUnavailable"}
}
