package scheduler

import (
	"slices"
	"strings"
)

// shape caches how the plugins evaluate every target for all units with the same demand.key. Targets that no plugin can tell apart
// share a class, so a scheduling cycle runs the plugins once per class instead of once per target.
//
// A shape ignores the unit's peers: the placed units that affect it, such as its controller's other pods or those that its affinity
// terms match. Units of different controllers can therefore share one shape. The targets that run peers are in an overlay; see peered.
type shape struct {
	classes
	domains []string       // topology keys, as in concern
	sums    map[string]int // by plugin name, the offset of its counters in member.counts
	counts  int            // the number of counters of all plugins together
	seen    uint64         // how many entries of the cache's journal have been applied
	members []member       // indexed by the target's slot
	used    uint64         // when it was last used, for eviction
	key     []byte         // scratch buffer for building class keys

	peered map[string]*peered // overlays, by demand.more
}

// peered is an overlay on a shape that reclassifies only the targets that run peers of a unit. Most targets usually run none, so it
// is much smaller than a second shape.
type peered struct {
	classes
	hidden  classes // the shape's classes of these targets, from which snapshot subtracts them
	members map[int]peeredMember
	seen    uint64
	used    uint64
	size    int // len(members) when it was last used
}

// peeredMember is a target in an overlay. It gets a class of its own if its peers change how a plugin evaluates it. If they change
// only its counters, it stays in the shape's class, and hidden holds the correction to that class's sums.
type peeredMember struct{ now, hidden member }

// newShape returns an empty shape for the units with the demand d.
func newShape(d *demand, askers []asker) *shape {
	sh := &shape{domains: d.concern.domains, sums: make(map[string]int), peered: make(map[string]*peered)}
	for i := range d.groupings {
		sh.sums[askers[i].name] = sh.counts
		sh.counts += len(d.groupings[i].Counts)
	}
	return sh
}

// count sets a plugin's counters for a target. m.counts stays nil while all counters are zero.
func (sh *shape) count(m *member, plugin string, grouping *Grouping) {
	for i, count := range grouping.Counts {
		n := count(m.target)
		if n != 0 && m.counts == nil {
			m.counts = make([]int64, sh.counts)
		}
		if m.counts != nil {
			m.counts[sh.sums[plugin]+i] = n
		}
	}
}

// move records the new classes of the target in slot. A zero now removes it from the overlay.
func (p *peered) move(slot int, now peeredMember) {
	before := p.members[slot]
	p.classes.move(before.now, now.now)
	p.hidden.move(before.hidden, now.hidden)
	if now.hidden.target == nil {
		delete(p.members, slot)
	} else {
		p.members[slot] = now
	}
}

// snapshot returns one representative target of each class, with the overlay p applied if it is not nil.
func (sh *shape) snapshot(p *peered) *Snapshot {
	if p == nil {
		p = &peered{}
	}
	none := &class{}
	list := make([]group, 0, len(sh.byKey)+len(p.byKey))
	for key, i := range sh.byKey {
		hidden := none
		if j, ok := p.hidden.byKey[key]; ok {
			hidden = &p.hidden.list[j]
		}
		if hidden.n < sh.list[i].n {
			list = append(list, sh.list[i].group(hidden, sh.counts))
		}
	}
	for _, i := range p.byKey {
		list = append(list, p.list[i].group(none, sh.counts))
	}
	for i := range list {
		list[i].target = sh.members[list[i].best.first()&(1<<slotBits-1)].target
	}
	slices.SortFunc(list, func(a, b group) int { return strings.Compare(a.target.Name, b.target.Name) })
	s := &Snapshot{Targets: make([]*Target, len(list)), groups: list, index: make(map[string]int, len(list)), sums: sh.sums, members: sh.members}
	for i, g := range list {
		s.Targets[i], s.index[g.target.Name] = g.target, i
	}
	return s
}
