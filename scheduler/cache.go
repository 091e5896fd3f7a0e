package scheduler

import (
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/cespare/xxhash/v2"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/types"

	"github.com/keelson-dev/keelson/internal/private"
	"github.com/keelson-dev/keelson/internal/workload/placement"
)

// cache is the scheduler's picture of targets and of the units on them: what the informers reported, and what was
// assumed and not yet reported. The mutex is held for map operations only.
type cache struct {
	mu      sync.Mutex
	targets map[string]*Target // Node nil: units are bound to a target that is not, or no longer, there
	placed  map[unitKey]placed
	claims  map[unitKey]placed // where room is kept for units that wait
	settled map[unitKey]string // the earlier claims of units for which others are being tried
	absent  absentUnits

	slots   []*Target // the targets with a Node, each in a slot of its own as long as it is known
	free    []int     // slots of targets that are known no more
	changes journal

	snapshot  *Snapshot // as it was when changes had seen entries
	seen      uint64
	rearrange bool // targets have come or gone since, not only changed
	renamed   bool // claims have changed since

	hostnames map[string]int // how many of slots have each
	twins     int            // hostnames that several have
	terms     terms
	siblings  tally[types.UID] // placed units by controller
	labels    labelIndex
	gangs     tally[gang]
	usage     *usage // nil unless a plugin needs it

	namespaces map[string]*namespace
	named      uint64 // how many there have been
	relabelled uint64 // how often the labels of one have changed that units were known of
}

// tally counts placed units of each K by the target where they are.
type tally[K comparable] map[K]map[string]int

func (t tally[K]) add(k K, target string, by int) {
	var none K
	if k == none {
		return
	}
	on := t[k]
	if on == nil {
		on = make(map[string]int)
		t[k] = on
	}
	if add(on, target, by); len(on) == 0 {
		delete(t, k)
	}
}

type placed struct {
	unit    *Unit
	target  string
	assumed bool // decided here, and not yet reported by the informer
}

func newCache() *cache {
	return &cache{
		targets: make(map[string]*Target), placed: make(map[unitKey]placed), claims: make(map[unitKey]placed),
		hostnames: make(map[string]int), terms: terms{byID: make(map[uint64]*countedTerm)}, siblings: make(tally[types.UID]), gangs: make(tally[gang]),
		namespaces: make(map[string]*namespace),
		absent:     absentUnits{byKey: make(map[unitKey]placement.Data), byTarget: make(map[string]placement.Demand)},
	}
}

// slotBits of a target's seat are its slot; the others are a hash of its name.
const slotBits = 24

func seatOf(name string, slot int) uint64 {
	return xxhash.Sum64String(name)>>slotBits<<slotBits | uint64(slot)
}

func (t *Target) slot() int { return int(t.seat & (1<<slotBits - 1)) }

// put makes t the state of the target of its name.
func (c *cache) put(t *Target) {
	known := c.targets[t.Name]
	switch {
	case known == t:
		return
	case known != nil:
		t.seat = known.seat
	case len(c.free) > 0:
		t.seat = seatOf(t.Name, c.free[len(c.free)-1])
		c.free = c.free[:len(c.free)-1]
	default:
		t.seat = seatOf(t.Name, len(c.slots))
		c.slots = append(c.slots, nil)
	}
	private.Of(t).Absent = c.absent.byTarget[t.Name]
	c.targets[t.Name] = t
	c.show(t.slot(), t)
}

// drop forgets a target that is not there and has no units.
func (c *cache) drop(t *Target) {
	delete(c.targets, t.Name)
	c.show(t.slot(), nil)
	c.free = append(c.free, t.slot())
}

// show has snapshots show t, or nothing, in a slot.
func (c *cache) show(slot int, t *Target) {
	if t != nil && t.Node == nil {
		t = nil
	}
	before := c.slots[slot]
	if before == nil && t == nil {
		return
	}
	if before == nil || t == nil || before.Node != t.Node {
		c.countHostname(before, -1)
		c.countHostname(t, 1)
		c.usage.countTarget(before, -1)
		c.usage.countTarget(t, 1)
	}
	c.rearrange = c.rearrange || before == nil || t == nil
	c.slots[slot] = t
	c.changes.add(slot, max(1024, len(c.slots)))
}

func (c *cache) countHostname(t *Target, by int) {
	if t == nil {
		return
	}
	name, ok := t.Node.Labels[corev1.LabelHostname]
	if !ok {
		return
	}
	if add(c.hostnames, name, by); by > 0 && c.hostnames[name] == 2 {
		c.twins++
	} else if by < 0 && c.hostnames[name] == 1 {
		c.twins--
	}
}

// take gives the present snapshot.
func (c *cache) take() *Snapshot {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.takeLocked()
}

func (c *cache) takeLocked() *Snapshot {
	changed, complete := c.changes.since(c.seen)
	switch {
	case c.snapshot == nil || c.rearrange || !complete:
		list := make([]*Target, 0, len(c.slots))
		for _, t := range c.slots {
			if t != nil {
				list = append(list, t)
			}
		}
		slices.SortFunc(list, func(a, b *Target) int { return strings.Compare(a.Name, b.Name) })
		c.snapshot = NewSnapshot(list)
	case len(changed) > 0:
		s := &Snapshot{Targets: slices.Clone(c.snapshot.Targets), index: c.snapshot.index}
		for _, slot := range changed {
			t := c.slots[slot]
			s.Targets[s.index[t.Name]] = t
		}
		c.snapshot = s
	case c.renamed:
		c.snapshot = &Snapshot{Targets: c.snapshot.Targets, index: c.snapshot.index}
	default:
		return c.snapshot
	}
	c.snapshot.Nominated = c.nominated()
	c.seen, c.rearrange, c.renamed = c.changes.end(), false, false
	return c.snapshot
}

// nominated are the claims by target. One whose unit is assumed somewhere counts again when that is taken back.
func (c *cache) nominated() map[string][]*Unit {
	if len(c.claims) == 0 {
		return nil
	}
	out := make(map[string][]*Unit, len(c.claims))
	for key, p := range c.claims {
		if c.waits(key) {
			out[p.target] = append(out[p.target], p.unit)
		}
	}
	return out
}

func (c *cache) waits(key unitKey) bool {
	_, ok := c.placed[key]
	return !ok
}

// nominatedOn are the units for which room is kept on a target.
func (c *cache) nominatedOn(target string) (out []*Unit) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for key, p := range c.claims {
		if p.target == target && c.waits(key) {
			out = append(out, p.unit)
		}
	}
	return out
}

// nominate notes where room is kept for a unit, empty for nowhere, and returns where it was before.
func (c *cache) nominate(u *Unit, target string) string {
	c.mu.Lock()
	defer c.mu.Unlock()
	before := c.claims[u.key]
	c.touch(before.target)
	if target != before.target {
		c.touch(target)
	}
	switch {
	case target != "":
		c.claims[u.key] = placed{unit: u, target: target}
	case before.target == "":
		return ""
	default:
		delete(c.claims, u.key)
	}
	c.renamed = true
	return before.target
}

// touch gives a target another state, since other room is kept there: who knows the state knows what is kept.
func (c *cache) touch(target string) {
	if t, ok := c.targets[target]; ok {
		again := *t
		c.put(&again)
	}
}

// claimOf is where room is kept for a unit; empty: nowhere.
func (c *cache) claimOf(key unitKey) string {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.claims[key].target
}

// placement returns where a unit is bound or assumed, or the zero value.
func (c *cache) placement(key unitKey) placed {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.placed[key]
}

// setTarget takes a target's new offer and keeps the units on it. It returns what was known before, nil if nothing.
func (c *cache) setTarget(t *Target) (old, now *Target) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if known, ok := c.targets[t.Name]; ok {
		t.takeUnits(known)
		t.freed = known.freed
		if known.Node != nil {
			old = known
		}
	}
	c.put(t)
	return old, t
}

func (c *cache) removeTarget(name string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	t, ok := c.targets[name]
	if !ok {
		return
	}
	if len(t.Units) == 0 {
		c.drop(t)
	} else {
		gone := &Target{Name: name}
		gone.takeUnits(t)
		c.put(gone)
	}
}

// place notes where a unit is, and returns it as it was reported there before. A report replaces what was assumed.
func (c *cache) place(u *Unit, target string, assumed bool) (was *Unit) {
	c.mu.Lock()
	defer c.mu.Unlock()
	known, before := c.placed[u.key]
	if before && assumed && !known.assumed {
		return nil // the report was faster
	}
	if before && !known.assumed {
		was = known.unit
	}
	c.placed[u.key] = placed{u, target, assumed}
	c.count(u, target, 1)
	c.touch(c.claims[u.key].target)
	c.renamed = c.renamed || len(c.claims) > 0
	if before && known.target == target {
		c.count(known.unit, target, -1)
		c.put(c.targets[target].replace(known.unit, u))
		return was
	}
	if before {
		c.leave(known)
	}
	t, ok := c.targets[target]
	if !ok {
		t = &Target{Name: target}
	}
	c.put(t.With(u))
	return was
}

// count keeps the indexes of placed units.
func (c *cache) count(u *Unit, target string, by int) {
	for i := range u.AntiAffinity {
		c.terms.count(&u.AntiAffinity[i], target, by)
	}
	for i := range u.Preferences {
		c.terms.count(&u.Preferences[i].AffinityTerm, target, by)
	}
	c.labels.count(u, target, by)
	c.siblings.add(u.owner(), target, by)
	c.gangs.add(u.gang, target, by)
	c.usage.countUnit(u, by)
}

// namespace is the one that has the name now; nil where units have none.
func (c *cache) namespace(name string) *namespace {
	if name == "" {
		return nil
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	n, ok := c.namespaces[name]
	if !ok {
		c.named++
		n = &namespace{id: c.named}
		c.namespaces[name] = n
	}
	return n
}

// label notes the labels of a namespace, and reports whether they have changed for one that was known.
func (c *cache) label(name string, now labels.Set) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	n, known := c.namespaces[name]
	if known && maps.Equal(n.get(), now) {
		return false
	}
	if known {
		c.relabelled++
	} else {
		c.named++
		n = &namespace{id: c.named}
		c.namespaces[name] = n
	}
	n.labels.Store(&now)
	return known
}

func (c *cache) forgetNamespace(name string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.namespaces, name)
}

// gang says how many units of a gang are placed, by target.
func (c *cache) gang(g gang) map[string]int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return maps.Clone(c.gangs[g])
}

// unitsOf are the placed units of a gang.
func (c *cache) unitsOf(g gang) (out []*Unit) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for target := range c.gangs[g] {
		for _, u := range c.targets[target].Units {
			if u.gang == g {
				out = append(out, u)
			}
		}
	}
	return out
}

// oneOfEachGang returns a placed member of each gang.
func (c *cache) oneOfEachGang() (out []*Unit) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for g, on := range c.gangs {
		for target := range on {
			units := c.targets[target].Units
			out = append(out, units[slices.IndexFunc(units, func(u *Unit) bool { return u.gang == g })])
			break
		}
	}
	return out
}

// boundOf returns the units of a gang that are reported as bound.
func (c *cache) boundOf(g gang) []*Unit {
	return slices.DeleteFunc(c.unitsOf(g), func(u *Unit) bool { return c.placement(u.key).assumed })
}

// add counts without keeping what is none.
func add(counts map[string]int, key string, by int) {
	if counts[key] += by; counts[key] == 0 {
		delete(counts, key)
	}
}

// remove forgets a unit and returns it as it was known; nil if nothing was taken up by it or kept for it.
func (c *cache) remove(key unitKey) *Unit {
	c.mu.Lock()
	defer c.mu.Unlock()
	claim := c.claims[key]
	if claim.unit != nil {
		c.touch(claim.target)
		delete(c.claims, key)
		c.renamed = true
	}
	known, ok := c.placed[key]
	if !ok {
		return claim.unit
	}
	delete(c.placed, key)
	c.leave(known)
	return known.unit
}

// unplace takes a unit off a target that it was reported on and is reported on no more; nil if there is none.
func (c *cache) unplace(key unitKey) *Unit {
	c.mu.Lock()
	defer c.mu.Unlock()
	known, ok := c.placed[key]
	if !ok || known.assumed {
		return nil
	}
	delete(c.placed, key)
	c.leave(known)
	return known.unit
}

// forget takes back an assumption, unless a report has confirmed it.
func (c *cache) forget(u *Unit) {
	c.mu.Lock()
	defer c.mu.Unlock()
	known, ok := c.placed[u.key]
	if !ok || !known.assumed || known.unit != u { // a later attempt may have assumed it again
		return
	}
	delete(c.placed, u.key)
	c.leave(known)
}

// leave takes a unit off its target.
func (c *cache) leave(p placed) {
	c.count(p.unit, p.target, -1)
	c.touch(c.claims[p.unit.key].target)
	c.renamed = c.renamed || len(c.claims) > 0
	t, ok := c.targets[p.target]
	if !ok {
		return
	}
	t = t.Keep(func(u *Unit) bool { return u.key != p.unit.key })
	if !p.assumed {
		t.freed = time.Now() // t is a copy
	}
	if t.Node == nil && len(t.Units) == 0 {
		c.drop(t)
	} else {
		c.put(t)
	}
}
