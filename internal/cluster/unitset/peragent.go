package unitset

import (
	"cmp"
	"slices"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/internal/rollout"
)

// planPerAgent plans a set that has one unit on each matching agent. It leaves alone the agents on which no new unit would start.
func (p *plan) planPerAgent() {
	desired := int(p.status.DesiredReplicas)
	surge, unavailable := rollout.Share(p.set.Spec.MaxSurge, desired), rollout.Share(p.set.Spec.MaxUnavailable, desired)
	if surge == 0 {
		unavailable = max(unavailable, 1)
	}
	p.minimum = int32(max(min(1, desired), desired-unavailable))

	byAgent := map[string][]*member{}
	for _, m := range p.members {
		byAgent[m.agent] = append(byAgent[m.agent], m)
	}
	// An untried template may exclude agents by mistake. A percentage would not limit that, since it refers to the agents that match.
	keepOld := p.set.Spec.Paused || p.untried && rollout.Share(p.set.Spec.MinAvailable, 1) > 0
	var places []place
	for _, host := range p.machines {
		members := byAgent[host.name]
		delete(byAgent, host.name)
		if host.open {
			places = append(places, p.fill(host.name, members))
			p.scope = append(p.scope, members...)
		} else if !host.matches && host.online || host.evacuated {
			p.vacate(host, members, keepOld)
		}
	}
	for _, m := range p.members {
		if byAgent[m.agent] != nil && m.active() && (!m.busy || m.status.Agent == "") { // its agent was deleted
			p.discard(m)
		}
	}
	p.target, p.tolerated = int32(len(places)), int32(unavailable)
	if p.halted {
		return
	}
	room := surge // unlike for a DaemonSet, an old unit takes up the surge until it has stopped
	slices.SortStableFunc(places, func(a, b place) int { return byPreparation(a.old, b.old) })
	var slots []rollout.Slot
	for _, pl := range places {
		slots = append(slots, rollout.Slot{Old: p.state(pl.old), New: p.state(pl.new), Wanted: true, Pinned: pl.old != nil && pl.old.busy})
		if pl.new != nil && (pl.terminating || pl.old != nil && !pl.old.busy) {
			room--
		}
	}
	unavailable = rollout.Share(p.set.Spec.MaxUnavailable, desired-int(p.status.OfflineReplicas))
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
		case keepOld || !m.busy && !p.stop(m):
			p.scope = append(p.scope, m)
		}
	}
}

// evictIfSpare stops a unit without deleting it, unless it is busy or the disruption budget needs it. Its data so outlasts a drain.
func (p *plan) evictIfSpare(m *member) {
	if phase := m.status.Phase; (phase == agent.Bound || phase == agent.Running) && p.spend(m) {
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
}

// fill gives an agent a unit if it has none, and removes those beyond one old and one updated unit.
func (p *plan) fill(name string, members []*member) place {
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
	switch {
	case pl.old != nil || pl.new != nil || pl.terminating:
	case p.halted:
		p.add(1, p.fallback(), name)
	default:
		p.add(1, p.current, name)
	}
	return pl
}

func (p *plan) state(m *member) rollout.State {
	switch {
	case m == nil:
		return rollout.Absent
	case p.serves(m):
		return rollout.Available
	}
	return rollout.Unavailable
}
