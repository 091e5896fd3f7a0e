package scheduler

import (
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/internal/private"
	"github.com/keelson-dev/keelson/internal/workload/placement"
)

// Target is a place for units, with the units that are bound to it or assumed on it. It is immutable: a change makes a
// new one, so a snapshot stays what it was.
type Target struct {
	Name        string
	Object      kind.Instance // the object itself
	Node        *corev1.Node  // its offer in a node's terms; for nodes the object itself
	Allocatable Resources
	Requested   Resources // the sum over Units; a unit that waits to replace another counts only with its excess
	Units       []*Unit   // read-only

	privateTarget

	seat  uint64    // its place among equals (see Snapshot.choose), and its slot in the cache
	freed time.Time // when a bound unit last left it
}

type privateTarget = private.Fields[placement.Target]

// Free is what is left.
func (t *Target) Free() Resources { return t.Allocatable.minus(t.Requested) }

// With is the target as it would be with one more unit.
func (t *Target) With(u *Unit) *Target {
	c := *t
	c.Units = append(t.Units[:len(t.Units):len(t.Units)], u)
	c.Requested = t.Requested.plus(u.Requests)
	u.countIn(c.ownCensus(), 1)
	c.recount(t)
	return &c
}

// replace is the target with a unit's new state.
func (t *Target) replace(old, now *Unit) *Target {
	c := *t
	c.Units = slices.Clone(t.Units)
	c.Units[slices.Index(c.Units, old)] = now
	c.Requested = t.Requested.minus(old.Requests).plus(now.Requests)
	census := c.ownCensus()
	now.countIn(census, 1)
	old.countIn(census, -1)
	c.recount(t)
	return &c
}

// Without is the target as it would be when the units with that key, of any kind, had left.
func (t *Target) Without(key controller.Key) *Target {
	return t.Keep(func(u *Unit) bool { return u.Key() != key })
}

// Keep is the target as it would be when all units had left but those that stay.
func (t *Target) Keep(stays func(*Unit) bool) *Target {
	c := *t
	c.Units = make([]*Unit, 0, len(t.Units))
	census := c.ownCensus()
	for _, u := range t.Units {
		if stays(u) {
			c.Units = append(c.Units, u)
			continue
		}
		c.Requested = c.Requested.minus(u.Requests)
		u.countIn(census, -1)
	}
	if len(c.Units) == len(t.Units) {
		return t
	}
	c.recount(t)
	return &c
}

// ownCensus returns the census of a target that is still being built from another, and no longer shares it with that one.
func (t *Target) ownCensus() *placement.Census {
	own := private.Of(t)
	own.Census = own.Census.Clone()
	return &own.Census
}

// countIn counts the unit n times in a census. n may be negative.
func (u *Unit) countIn(census *placement.Census, n int64) {
	if u.Predecessor != "" {
		census.Successors += n
	}
	census.Add(private.Of(u).Kin, n)
}

// takeUnits gives a target that is still being built the units of another, with all that is derived from them.
func (t *Target) takeUnits(from *Target) {
	t.Units, t.Requested, private.Of(t).Census = from.Units, from.Requested, private.Of(from).Census
}

// clearUnits removes the units of a target that is still being built.
func (t *Target) clearUnits() {
	t.Units, t.Requested, private.Of(t).Census = nil, Resources{}, placement.Census{}
}

// Snapshot is all targets at one moment, sorted by name. It is immutable.
type Snapshot struct {
	Targets []*Target

	// Nominated are the units for which room is kept, by the target where: they wait until others have left it.
	Nominated map[string][]*Unit

	index   map[string]int // by name
	groups  []group        // by index; nil: each target stands for itself
	sums    map[string]int // where the counts of a plugin begin among a group's
	members []member       // of all groups, by slot, until the next cycle
}

// group is what a target stands for.
type group struct {
	target *Target
	times  int64
	sums   []int64 // over its targets, of all counts of all plugins
	best   equals  // those with the highest rank, target among them
}

// Target finds a target by name.
func (s *Snapshot) Target(name string) (*Target, bool) {
	i, ok := s.index[name]
	if !ok {
		return nil, false
	}
	return s.Targets[i], true
}

// Times is for how many targets the ith of Targets stands, itself included: 1, unless the plugin that asks is a [Grouper].
func (s *Snapshot) Times(i int) int64 {
	if s.groups == nil {
		return 1
	}
	return s.groups[i].times
}

// Count is the sum of a count over the targets for which the ith of Targets stands. Where that is more than itself, it is the nth of those that
// the plugin has in its [Grouping].
func (s *Snapshot) Count(i int, plugin string, n int, count func(*Target) int64) int64 {
	if s.groups == nil {
		return count(s.Targets[i])
	}
	return s.groups[i].sums[s.sums[plugin]+n]
}

// NewSnapshot makes a snapshot of targets that are sorted by name: for tests of stages and for simulations.
func NewSnapshot(targets []*Target) *Snapshot {
	s := &Snapshot{Targets: targets, index: make(map[string]int, len(targets))}
	for i, t := range targets {
		s.index[t.Name] = i
	}
	return s
}

// NewTarget makes the target for a node, for tests of stages and for simulations.
func NewTarget(node *corev1.Node, pods ...*corev1.Pod) *Target {
	t := &Target{Name: node.Name, Object: node, Node: node, Allocatable: ResourcesOf(node.Status.Allocatable), seat: seatOf(node.Name, 0)}
	for _, p := range pods {
		t = t.With(newUnit(p, p))
	}
	return t
}
