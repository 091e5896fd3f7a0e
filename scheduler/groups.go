package scheduler

import (
	"encoding/binary"
	"slices"
	"strconv"

	corev1 "k8s.io/api/core/v1"
)

// groups keeps the targets classified for each recent shape of unit, so that a cycle evaluates a few targets rather than all. A cycle on
// such a snapshot chooses the same target as on the full snapshot. If it finds none, the full snapshot supplies the reasons. Only the
// scheduler's loop uses it.
type groups struct {
	askers []asker // the Groupers
	whole  bool    // some plugin may look at all targets
	shapes map[string]*shape
	peered int // the approximate number of members in all overlays
	most   int // the limit for peered
	used   uint64
	view   view
	demand demand // of the last unit
	bare   Target // scratch space for strip

	shape   *shape  // of the last cycle
	overlay *peered // likewise, or nil

	asked     bool               // the plugins can tell which units are equivalent to the last one
	refusals  map[string]refusal // by key
	refusedOn *Snapshot          // the snapshot for which the refusals hold
	memos     map[string]*memo   // by the inputs of the filters

	concerns   map[string]concern // by the unit's namespace and labels
	terms      uint64             // the version for which the concerns hold
	relabelled uint64             // as in placedTerms
}

// concern lists the affinity terms of placed units that match a unit.
type concern struct {
	terms   []uint64 // sorted
	domains []string // their sorted topology keys, except the hostname, for which only the target itself matters
	keptOut bool     // one of them is an anti-affinity term
}

// asker is a plugin with extension points up to Score.
type asker struct {
	name       string
	grouper    Grouper
	objects    bool // it has a PreFilter or Filter
	filter     Filter
	score      Score
	normalizes bool
	weight     int64
}

// maxMembers limits the classified targets, counted once for each shape, to about 100 MB.
const maxMembers = 2 << 20

// maxPeered limits the targets with peers, counted once for each overlay, to about 100 MB.
const maxPeered = 1 << 19

// emptyPeered is the fixed cost of an overlay, in targets: an empty overlay takes memory too.
const emptyPeered = 100

// maxConcerns limits the cached concerns, one for each set of unit labels.
const maxConcerns = 10000

func newGroups(s *stages, weights map[string]int64) *groups {
	g := &groups{shapes: make(map[string]*shape), most: maxPeered}
	for _, p := range s.all {
		_, prefilters := p.(PreFilter)
		a := asker{name: p.Name(), weight: weightOf(weights, p.Name())}
		a.filter, _ = p.(Filter)
		a.score, _ = p.(Score)
		_, a.normalizes = p.(Normalizer)
		a.objects = prefilters || a.filter != nil
		var ok bool
		if a.grouper, ok = p.(Grouper); !ok {
			g.whole = g.whole || decides(p) || actsLater(p)
			continue
		}
		g.askers = append(g.askers, a)
	}
	return g
}

func actsLater(p Plugin) bool {
	switch p.(type) {
	case Reserve, Permit, PreBind, Bind, PostBind:
		return true
	}
	return false
}

// demand is the part of a unit that the plugins depend on, and how they distinguish targets for it.
type demand struct {
	unit      *Unit      // nil if a plugin cannot group it
	key       []byte     // the part that affects all targets
	more      []byte     // the part that affects targets with peers
	groupings []Grouping // by asker
	peers     peers
	concern   concern
}

// whole returns a key that is equal for equivalent units.
func (d *demand) whole() string { return string(d.key) + string(d.more) }

// cycle starts a cycle on groups of targets. It also returns the full snapshot if extension points after Score may need it. It returns nil
// if all plugins have to evaluate every target.
func (g *groups) cycle(u *Unit, c *cache, calls onPanic) (*Cycle, *Snapshot) {
	g.asked, g.demand.unit = false, nil
	if len(g.askers) == 0 || u.waitsToSucceed() || !g.ask(u, c, calls) {
		return nil, nil
	}
	if t := g.pinned(c); t != nil {
		out := NewCycle(u, NewSnapshot([]*Target{t}))
		out.calls, g.asked = calls, true
		return out, nil
	}

	// The shape and its overlay each have a position in the journal. The overlay serves fewer units, so it can be further behind.
	d := &g.demand
	sh := g.shapes[string(d.key)]
	if sh == nil {
		sh = newShape(d, g.askers)
	}
	seen, p := sh.seen, sh.peered[string(d.more)]
	if p != nil {
		seen = min(seen, p.seen)
	}
	// The cache was unlocked since ask. If the terms of placed units have changed meanwhile, the demand may name the wrong peers.
	if !c.view(u, seen, g.whole, &d.peers, p == nil, &g.view) || g.view.terms != g.terms {
		return nil, nil
	}
	if p == nil && len(g.view.peered) > 0 {
		p = &peered{members: make(map[int]peeredMember)}
	}

	if !g.update(sh, p, u) {
		delete(g.shapes, string(d.key)) // it may be half updated
		return nil, nil
	}
	g.keep(sh, p)

	g.shape, g.overlay = sh, p
	out := NewCycle(u, sh.snapshot(p))
	out.Snapshot.Nominated = g.view.nominated
	out.calls, g.asked = calls, true
	return out, g.view.whole
}

// ask computes the demand, reusing its memory. It returns false if a plugin cannot group the unit.
//
// Units with the same key share a shape, and those that also agree in more share an overlay. Whatever a plugin depends on must be in one
// of the two, or a unit would be placed by the results for another. Where possible it goes into more, since an overlay is cheaper.
func (g *groups) ask(u *Unit, c *cache, calls onPanic) (ok bool) {
	d := &g.demand
	d.concern = g.concern(u, c)
	d.key, d.more, d.groupings = binary.AppendUvarint(d.key[:0], u.key.kindIndex()), d.more[:0], d.groupings[:0]
	d.peers = peers{about: d.concern.terms, matched: d.peers.matched[:0], kept: c.keeps()}
	// The priority decides which nominations the unit must respect. Without any, it would only prevent sharing.
	if d.more = strconv.AppendBool(d.more, d.peers.kept); d.peers.kept {
		d.more = binary.AppendVarint(d.more, int64(u.Priority()))
	}

	for i := range g.askers {
		a := &g.askers[i]
		v := calls.call(a.name, "Group", func() *Verdict {
			var grouping Grouping
			if grouping, ok = a.grouper.Group(u); ok {
				d.groupings = append(d.groupings, grouping)
			}
			return nil
		})
		if v != nil || !ok {
			return false
		}

		grouping := &d.groupings[i]
		unit := grouping.Unit
		if grouping.Siblings {
			d.peers.owner = u.owner()
		}
		if grouping.Peers != nil {
			// The plugin's full view of the unit matters only on targets with peers. The shape gets the part that matters on the others.
			d.more, unit = appendString(d.more, unit), grouping.Peers.Unit
			d.peers.matched = append(d.peers.matched, grouping.Peers.Terms...)
		}
		d.key = binary.AppendUvarint(appendString(d.key, unit), uint64(len(grouping.Counts)))
	}

	// The terms of placed units split all targets by their topology keys. Their IDs select the overlay: the targets that run those units.
	for _, domain := range d.concern.domains {
		d.key = appendString(d.key, domain)
	}
	d.more = appendString(d.more, string(d.peers.owner))
	for _, id := range d.concern.terms {
		d.more = binary.BigEndian.AppendUint64(d.more, id)
	}
	d.unit = u
	return true
}

// concern finds the terms of placed units that match a unit. A change to namespace labels invalidates the cached results for targets.
func (g *groups) concern(u *Unit, c *cache) concern {
	all, version, relabelled := c.placedTerms()
	if g.relabelled != relabelled {
		clear(g.shapes)
		clear(g.refusals)
		clear(g.memos)
	}
	if g.terms != version || g.relabelled != relabelled || len(g.concerns) >= maxConcerns {
		g.concerns, g.terms, g.relabelled = make(map[string]concern), version, relabelled
	}
	if len(all) == 0 {
		return concern{}
	}
	names := make([]string, 0, 8)
	for name := range u.Pod.Labels {
		names = append(names, name)
	}
	slices.Sort(names)
	b := appendString(make([]byte, 0, 128), u.Pod.Namespace)
	if u.namespace != nil {
		b = binary.AppendUvarint(b, u.namespace.id)
	}
	for _, name := range names {
		b = appendString(appendString(b, name), u.Pod.Labels[name])
	}
	out, ok := g.concerns[string(b)]
	if ok {
		return out
	}
	for _, t := range all {
		if !t.MatchesUnit(u) {
			continue
		}
		out.keptOut = out.keptOut || t.keepsOut
		if out.terms = append(out.terms, t.id); t.TopologyKey != corev1.LabelHostname {
			out.domains = append(out.domains, t.TopologyKey)
		}
	}
	slices.Sort(out.terms)
	slices.Sort(out.domains)
	out.domains = slices.Compact(out.domains)
	g.concerns[string(b)] = out
	return out
}

// appendString appends a string so that it cannot merge with the next one.
func appendString(key []byte, s string) []byte {
	return append(binary.AppendUvarint(key, uint64(len(s))), s...)
}

// update reclassifies the targets that have changed. It returns false if a plugin failed: an ordinary cycle then reports the failure.
func (g *groups) update(sh *shape, p *peered, u *Unit) (ok bool) {
	defer func() {
		if recover() != nil {
			ok = false
		}
	}()

	// The shape comes first, because the overlay refines its classes.
	c := NewCycle(u, &Snapshot{})
	for _, ch := range g.view.changed {
		for ch.slot >= len(sh.members) {
			sh.members = append(sh.members, member{})
		}
		m := &sh.members[ch.slot]
		// The cache replaces a target whenever it changes, so the same pointer means the same state.
		if m.target == ch.now {
			continue
		}
		now := member{target: ch.now}
		if ch.now != nil && !g.rate(sh, c, &now) {
			return false
		}
		sh.move(*m, now)
		*m = now
	}
	sh.seen = g.view.end
	if p == nil {
		return true
	}

	// A new overlay starts from all targets with peers. An existing one follows the changes, which include targets that lost their last.
	changed := g.view.changed
	if p.seen == 0 {
		changed = g.view.peered
	}
	for _, ch := range changed {
		switch before, known := p.members[ch.slot]; {
		case ch.peers && before.hidden.target != ch.now:
			p.move(ch.slot, g.rateByPeers(sh, p, c, ch.slot))
		case !ch.peers && known:
			p.move(ch.slot, peeredMember{})
		}
	}
	p.seen = g.view.end
	return true
}

// rate finds the class of a target, and its rank in that class. It returns false if a filter fails or a score is out of range.
func (g *groups) rate(sh *shape, c *Cycle, m *member) bool {
	// Only filters without Grouping.Target can run here. The others need their PreFilter, and run in the cycle, once for each class.
	fits := true
	for i := 0; i < len(g.askers) && fits; i++ {
		if a := &g.askers[i]; a.filter != nil && g.demand.groupings[i].Target == nil {
			if v := a.filter.Filter(c, m.target); v != nil {
				if v.Code == Failed {
					return false
				}
				fits = false
			}
		}
	}

	// The key holds all that a plugin can tell about the target, so that one member can stand for its class. The hostname itself is left
	// out, or every target would be a class of its own.
	bare := g.strip(m.target)
	_, named := m.target.Node.Labels[corev1.LabelHostname]
	key := strconv.AppendBool(strconv.AppendBool(sh.key[:0], fits), named)
	for i := range g.askers {
		a, grouping := &g.askers[i], &g.demand.groupings[i]
		for _, label := range grouping.Labels {
			value, ok := m.target.Node.Labels[label]
			key = appendString(strconv.AppendBool(key, ok), value)
		}
		if grouping.Siblings || grouping.Peers != nil {
			// The shape serves units with different peers, so it sees the target without any. rateByPeers adds them.
			key = appendString(key, grouping.alone(bare))
			continue
		}

		sh.count(m, a.name, grouping)
		switch {
		case grouping.Target != nil:
			key = appendString(key, grouping.Target(m.target))
		case a.score == nil || !fits: // no score to tell it from others
		case a.normalizes:
			// The final score depends on those of the other targets, so only targets with the same raw score are interchangeable.
			key = binary.AppendVarint(key, a.score.Score(c, m.target))
		default:
			// This score is final. It ranks the target within its class, so that classes do not multiply with every level of usage.
			given := a.score.Score(c, m.target)
			if given < 0 || given > MaxScore {
				return false
			}
			m.rank += a.weight * given
		}
	}

	// A placed unit's affinity term treats all targets of one topology domain alike, and different domains differently.
	for _, topologyKey := range sh.domains {
		domain, ok := m.target.Node.Labels[topologyKey]
		key = appendString(strconv.AppendBool(key, ok), domain)
	}

	sh.key = key
	m.class = sh.of(key)
	return true
}

// rateByPeers refines the result of rate for a target with peers, using the plugins that look at peers. For a target with nominated units,
// it also uses the filters.
func (g *groups) rateByPeers(sh *shape, p *peered, c *Cycle, slot int) peeredMember {
	// hidden is what a snapshot subtracts from the target's class in the shape, and now is what it adds instead. The counts are cloned
	// because other overlays share the shape's.
	hidden := sh.members[slot]
	now := hidden
	now.counts = slices.Clone(hidden.counts)
	bare := g.strip(now.target)
	key := append(sh.key[:0], sh.list[hidden.class].key...)
	hidden.class = p.hidden.of(key)

	// The new key extends the shape's by what the plugins see with the peers.
	differs := false
	for i := range g.demand.groupings {
		grouping := &g.demand.groupings[i]
		if !grouping.Siblings && grouping.Peers == nil {
			continue
		}
		sh.count(&now, g.askers[i].name, grouping)
		withPeers := grouping.Target(now.target)
		differs = differs || withPeers != grouping.alone(bare)
		key = appendString(key, withPeers)
	}

	// The shape's verdict ignores nominated units, so the filters run again. Targets that are full with them can share a class.
	if len(g.view.nominated[now.target.Name]) > 0 {
		differs = true
		if g.fitsBeside(c, now.target) {
			key = appendString(key, now.target.Name) // a class of its own, for any score
		} else {
			key = appendString(key, "")
		}
	}
	sh.key = key

	// If the peers change only the counts, the target keeps its seat in the shape's class. Subtracting the difference between the old
	// and the new counts corrects the sums of that class.
	if !differs {
		less := make([]int64, len(now.counts))
		copy(less, hidden.counts)
		for i, n := range now.counts {
			less[i] -= n
		}
		hidden.counts, hidden.unseated = less, true
		return peeredMember{hidden: hidden}
	}
	now.class = p.of(key)
	return peeredMember{now, hidden}
}

// fitsBeside reports whether the filters that depend only on the target accept the unit in addition to the units nominated there.
func (g *groups) fitsBeside(c *Cycle, t *Target) bool {
	for _, u := range g.view.nominated[t.Name] {
		t = t.With(u)
	}
	for i := range g.askers {
		if a := &g.askers[i]; a.filter != nil && g.demand.groupings[i].Target == nil && a.filter.Filter(c, t) != nil {
			return false
		}
	}
	return true
}

// strip returns a copy of a target without its units, which is valid until the next call.
func (g *groups) strip(t *Target) *Target {
	g.bare = *t
	g.bare.clearUnits()
	return &g.bare
}

// alone returns the key that a plugin that looks at peers gives to a target without any.
func (grouping *Grouping) alone(bare *Target) string {
	if grouping.Siblings {
		return ""
	}
	return grouping.Target(bare)
}

// keep marks a shape and its overlay as used, and evicts the least recently used ones if there are too many.
func (g *groups) keep(sh *shape, p *peered) {
	g.used++
	sh.used = g.used
	if p != nil {
		if p.used = g.used; sh.peered[string(g.demand.more)] == nil {
			sh.peered[string(g.demand.more)] = p
			g.peered += emptyPeered
		}
		g.peered += len(p.members) - p.size
		p.size = len(p.members)
	}
	if g.shapes[string(g.demand.key)] == nil {
		key := string(g.demand.key)
		g.shapes[key] = sh
		for len(g.shapes) > 1 && len(g.shapes)*len(sh.members) > maxMembers {
			oldest := key
			for k, other := range g.shapes {
				if other.used < g.shapes[oldest].used {
					oldest = k
				}
			}
			delete(g.shapes, oldest)
		}
	}
	if g.peered > g.most {
		g.forgetPeered()
	}
}

// forgetPeered evicts the least recently used half of the overlays.
func (g *groups) forgetPeered() {
	var used []uint64
	for _, sh := range g.shapes {
		for _, p := range sh.peered {
			used = append(used, p.used)
		}
	}
	slices.Sort(used)
	g.peered = 0
	for _, sh := range g.shapes {
		for more, p := range sh.peered {
			if p.used < used[len(used)/2] {
				delete(sh.peered, more)
				continue
			}
			g.peered += emptyPeered + p.size
		}
	}
}
