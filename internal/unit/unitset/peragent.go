package unitset

import (
	"cmp"
	"slices"

	"k8s.io/apimachinery/pkg/util/intstr"

	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/unit/unitstate"
	"github.com/keelson-dev/keelson/internal/workload/rollout"
)

// planPerAgent plans a set that has one unit on each matching agent. It leaves alone the agents on which no new unit would start.
func (p *plan) planPerAgent() {
	desired := int(p.status.DesiredReplicas)
	surge, maxUnavailable := p.perAgentLimits(desired)
	unavailable := rollout.Share(maxUnavailable, desired)
	if surge == 0 {
		unavailable = max(unavailable, 1)
	}
	p.minimum = int32(max(min(1, desired), desired-unavailable))

	byAgent := map[string][]*member{}
	for _, m := range p.members {
		byAgent[m.agent] = append(byAgent[m.agent], m)
	}
	keepOld := p.set.Spec.Paused || p.untried // such a template may exclude agents by mistake
	var places []place
	for _, host := range p.machines {
		members := byAgent[host.name]
		delete(byAgent, host.name)
		switch {
		case host.open:
			places = append(places, p.placeOf(host.name, members))
			p.scope = append(p.scope, members...)
		case (!host.matches && host.online) || host.evacuated:
			p.vacate(host, members, keepOld)
		case host.matches && p.broken(host.name):
			p.noteOutage(host.name)
		}
	}
	for _, m := range p.members {
		orphaned := byAgent[m.agent] != nil && m.active()
		if orphaned && (!m.busy || m.status.Agent == "") {
			p.discard(m)
		}
	}
	chooseCanary(places)
	for _, pl := range places {
		p.fill(pl)
	}
	p.target, p.tolerated = int32(len(places)), int32(unavailable)
	if !p.halted {
		online := rollout.Share(maxUnavailable, desired-int(p.status.OfflineReplicas))
		p.rollOver(places, surge, min(online, unavailable-int(p.toleratedCasualties())))
	}
}

// perAgentLimits returns the surge, and the field that limits the unavailable units.
func (p *plan) perAgentLimits(desired int) (surge int, maxUnavailable *intstr.IntOrString) {
	surge = rollout.Share(p.set.Spec.MaxSurge, desired)
	if surge > 0 && p.sharesData {
		return 0, p.set.Spec.MaxSurge
	}
	return surge, p.set.Spec.MaxUnavailable
}

func (s *Sets) reviewSurge(obj, old kind.Instance) []string {
	surge, _ := parseAmount(*fieldOf[*intstr.IntOrString](obj, "Spec", "MaxSurge"))
	surgeIgnored := surge > 0 && IsPerAgent(obj) && s.TemplateNeeds(obj).Data.Keep
	if !surgeIgnored || (old != nil && s.cfg.Kind.SameSpec(obj, old)) {
		return nil
	}
	return []string{"spec.maxSurge: two units cannot share the lasting data of a machine, so this acts as maxUnavailable"}
}

// rollOver takes the next steps of the rollout on the agents.
func (p *plan) rollOver(places []place, surge, unavailable int) {
	room := surge // unlike for a DaemonSet, an old unit takes up the surge until it has stopped
	slices.SortStableFunc(places, func(a, b place) int { return byPreparation(a.old, b.old) })
	var slots []rollout.Slot
	for _, pl := range places {
		slots = append(slots, rollout.Slot{
			Old: p.state(pl.old), New: p.state(pl.new), Pinned: pl.held || (pl.old != nil && (pl.old.busy || pl.old.retained)),
			Wanted: surge > 0 || !pl.broken, // which keeps a broken place from taking up maxUnavailable
		})
		// A place that has lost its old unit to an untried template keeps its part of the surge, or each short outage would cost another.
		// So does one whose unit has failed since its proof.
		doubted := p.untried || (p.status.Progress != nil && !p.inOutage(pl.name) && p.state(pl.new) != rollout.Available)
		lost := doubted && !p.trusts(p.current.Hash) && pl.old == nil && !pl.broken && !pl.held
		surging := pl.new != nil && (pl.terminating || (pl.old != nil && !pl.old.busy))
		if lost || surging {
			room--
		}
	}
	for i, step := range rollout.Replace(slots, surge, unavailable) {
		switch pl := places[i]; {
		case step == rollout.AddNew && slots[i].Old == rollout.Unavailable:
			p.stop(pl.old)
		case step == rollout.AddNew && !pl.terminating && room > 0:
			room--
			p.add(1, p.current, pl.name)
		case step == rollout.RemoveOld && pl.new != nil && p.available(pl.new): // the agent stays covered, so the budget is not spent
			p.discard(pl.old)
		case step == rollout.RemoveOld && pl.new == nil:
			p.replace(pl.old)
		case step == rollout.RemoveOld:
			p.stop(pl.old)
		}
	}
	for _, pl := range places {
		if pl.old != nil && pl.old.removed && !p.isDown(pl.name, pl.old) { // from now on, it is down because of the rollout
			p.endOutage(pl.name)
		}
	}
}

// vacate removes or evicts the idle units of an agent that is to run none, as far as the budget allows. With keepOld, it keeps the old
// ones, whose own template may still match.
func (p *plan) vacate(host machine, members []*member, keepOld bool) {
	for _, m := range filter(members, (*member).active) {
		switch {
		case host.occupied && m.status.Agent != "": // the others may need it until they have stopped, as they need a proxy or a log shipper
		case host.evacuated && m.heldByData():
			p.evictIfSpare(m)
		case host.evacuated || p.updated(m):
			p.stop(m)
		case keepOld || (!m.busy && !p.stop(m)):
			p.scope = append(p.scope, m)
		}
	}
}

// evictIfSpare stops a unit without deleting it, unless it is busy or the disruption budget needs it. Its data so outlasts a drain.
func (p *plan) evictIfSpare(m *member) {
	if m.is(unitstate.Active) && p.spend(m) {
		p.evict = append(p.evict, m)
	}
}

// unmatched reports whether the template has replaced a stable one, and matches none of the agents that could run it.
func (p *plan) unmatched() bool {
	return p.status.DesiredReplicas == 0 && p.stable.Hash != p.current.Hash && slices.ContainsFunc(p.machines, machine.usable)
}

// place is an agent with the units that count there.
type place struct {
	name        string
	old, new    *member
	terminating bool // it has a deleted unit that may still be running

	broken bool // it has been down for long, and not because of the current template
	held   bool // it is down but may recover, so it does not get an untried template
}

// placeOf sorts the units of an agent, and removes those beyond one old and one updated unit.
func (p *plan) placeOf(name string, members []*member) place {
	pl := place{name: name, terminating: slices.ContainsFunc(members, (*member).terminating)}
	for _, m := range slices.Backward(filter(members, (*member).active)) {
		slot := &pl.old
		if p.updated(m) {
			slot = &pl.new
		}
		if *slot != nil && !m.busy {
			p.discard(m)
		}
		*slot = cmp.Or(*slot, m)
	}
	down := func(m *member) bool { return p.isDown(name, m) || p.mayFailAgain(name, m) }
	if down(pl.old) && down(pl.new) && p.failedEarlier(name, members) {
		p.noteOutage(name)
		pl.broken = p.broken(name) && p.isDown(name, pl.old) // otherwise the budget must cover its unit
		pl.held = p.untried && !p.trusts(p.current.Hash) && (!pl.broken || p.up(pl.old))
	}
	brokenRegardless := pl.broken && !p.untried && pl.old == nil
	if brokenRegardless && p.state(pl.new) != rollout.Available {
		p.excuse(filter(members, p.updated))
	}
	return pl
}

// mayFailAgain reports whether a unit was created during its agent's outage, and has yet to last during a rollout. It is not on trial if it
// follows only one failure, or those of another template. If it ended the outage, the next failure would count against the rollout.
func (p *plan) mayFailAgain(name string, m *member) bool {
	since, found := p.set.Status.UnavailableSince[name]
	if !found || p.status.Progress == nil || !m.unit.GetCreationTimestamp().After(since.Time) {
		return false
	}
	left := remaining(m.status.AvailableAt, min(healthyRun, deadlineOf(p.set)/2), p.now)
	p.wake(left)
	return left > 0
}

// failedEarlier reports whether the outage of an agent's units was not caused by a rollout.
func (p *plan) failedEarlier(name string, members []*member) bool {
	if p.broken(name) || (p.inOutage(name) && !p.untried) {
		return true
	}
	rolled := func(m *member) bool { return m.terminating() || (p.updated(m) && p.status.Progress != nil) }
	return !slices.ContainsFunc(members, rolled) && slices.ContainsFunc(members, func(m *member) bool {
		return !m.deleted && !m.unproven && (m.active() || p.inOutage(name) || (m.failed() && m.untilReplaced(p.now) > 0))
	})
}

// excuse lets the rollout complete without a broken place, once its updated units have had their chance to repair it.
func (p *plan) excuse(updated []*member) {
	tried := slices.ContainsFunc(updated, func(m *member) bool {
		left := p.untilBroken(m.unit.GetCreationTimestamp())
		p.wake(left)
		return m.failed() || m.stoppedByFailure() || m.earlierFailures() > 0 || (left == 0 && !m.ready())
	})
	if !tried {
		return
	}
	p.excused++
	for _, m := range updated {
		m.excused = true
	}
}

// chooseCanary lets one place try the template if all are held, since it may be what ends their outage.
func chooseCanary(places []place) {
	if len(places) > 0 && !slices.ContainsFunc(places, func(pl place) bool { return !pl.held }) {
		places[0].held = false
	}
}

// fill gives an agent a unit if it has none.
func (p *plan) fill(pl place) {
	switch {
	case pl.old != nil || pl.new != nil || pl.terminating:
	case p.halted || pl.held:
		p.add(1, p.fallback(), pl.name)
	default:
		p.add(1, p.current, pl.name)
	}
}

func (p *plan) state(m *member) rollout.State {
	switch {
	case m == nil:
		return rollout.Absent
	case p.serves(m), m.onCall():
		return rollout.Available
	}
	return rollout.Unavailable
}
