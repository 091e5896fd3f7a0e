package devices

import (
	"cmp"
	"fmt"
	"slices"
	"sync"

	corev1 "k8s.io/api/core/v1"
	resourcev1 "k8s.io/api/resource/v1"
	"k8s.io/apimachinery/pkg/api/resource"

	"github.com/keelson-dev/keelson/internal/collection/syncmap"
	"github.com/keelson-dev/keelson/internal/kubernetes/device"
	"github.com/keelson-dev/keelson/internal/kubernetes/dra"
	"github.com/keelson-dev/keelson/internal/kubernetes/nodeselector"
)

// ID identifies a device.
type ID struct{ Driver, Pool, Device string }

// String returns the ID in the form driver/pool/device, such as gpu.example.com/node-1/gpu-0.
func (id ID) String() string { return id.Driver + "/" + id.Pool + "/" + id.Device }

// Inventory is the set of devices that a cluster's ResourceSlices advertise. Create one with [NewInventory].
type Inventory struct {
	local map[string][]*pool // by the only node where they can be used
	wide  []*pool            // the others
}

// pool is the newest generation of a driver's pool.
type pool struct {
	driver, name string
	slices       []*resourcev1.ResourceSlice
	objection    string // why its devices are unavailable; empty if they are available
	devices      []*stocked
	counters     map[counter]resource.Quantity
}

// counter names an amount that devices of a pool share.
type counter struct{ set, name string }

// stocked is a device in its pool.
type stocked struct {
	*resourcev1.Device
	id     ID
	pool   *pool
	slice  *resourcev1.ResourceSlice
	taints []resourcev1.DeviceTaint
	value  func() device.Value

	selections syncmap.Map // *device.Selector to selection
}

// NewInventory returns an inventory of the devices in the given ResourceSlices, including the taints that rules add. It
// does not modify its arguments.
func NewInventory(all []*resourcev1.ResourceSlice, rules []*resourcev1.DeviceTaintRule) *Inventory {
	type key struct{ driver, name string }
	pools := map[key]*pool{}
	for _, s := range all {
		k := key{s.Spec.Driver, s.Spec.Pool.Name}
		p := pools[k]
		if p == nil {
			p = &pool{driver: k.driver, name: k.name}
			pools[k] = p
		}
		if len(p.slices) > 0 && s.Spec.Pool.Generation != p.slices[0].Spec.Pool.Generation {
			if s.Spec.Pool.Generation < p.slices[0].Spec.Pool.Generation {
				continue
			}
			p.slices = nil
		}
		p.slices = append(p.slices, s)
	}
	inv := &Inventory{local: map[string][]*pool{}}
	for _, p := range pools {
		p.fill(rules)
		if node := p.node(); node != "" {
			inv.local[node] = append(inv.local[node], p)
		} else {
			inv.wide = append(inv.wide, p)
		}
	}
	return inv
}

// node returns the only node that can use the pool, or "" if there is no single such node.
func (p *pool) node() string {
	node := deref(p.slices[0].Spec.NodeName)
	for _, s := range p.slices {
		if deref(s.Spec.NodeName) != node {
			return ""
		}
	}
	return node
}

// fill adds the contents of the pool's slices.
func (p *pool) fill(rules []*resourcev1.DeviceTaintRule) {
	slices.SortFunc(p.slices, func(a, b *resourcev1.ResourceSlice) int { return cmp.Compare(a.Name, b.Name) })
	if want := p.slices[0].Spec.Pool.ResourceSliceCount; int64(len(p.slices)) != want {
		p.objection = fmt.Sprintf("pool %s/%s has %d of its %d slices", p.driver, p.name, len(p.slices), want)
		return
	}
	p.counters = map[counter]resource.Quantity{}
	for _, s := range p.slices {
		for _, set := range s.Spec.SharedCounters {
			for name, c := range set.Counters {
				k := counter{set.Name, name}
				if _, twice := p.counters[k]; twice {
					p.objection = fmt.Sprintf("pool %s/%s has the counter %s/%s twice", p.driver, p.name, k.set, k.name)
				}
				p.counters[k] = c.Value
			}
		}
	}
	seen := map[string]bool{}
	for _, s := range p.slices {
		for i := range s.Spec.Devices {
			d := &s.Spec.Devices[i]
			if seen[d.Name] {
				p.objection = fmt.Sprintf("pool %s/%s has the device %s twice", p.driver, p.name, d.Name)
			}
			seen[d.Name] = true
			for k := range consumption(d) {
				if _, ok := p.counters[k]; !ok {
					p.objection = fmt.Sprintf("pool %s/%s has no counter %s/%s, which device %s consumes", p.driver, p.name, k.set, k.name, d.Name)
				}
			}
			p.devices = append(p.devices, &stocked{
				Device: d, id: ID{p.driver, p.name, d.Name}, pool: p, slice: s, taints: dra.DeviceTaints(p.driver, p.name, d, rules),
				value: sync.OnceValue(func() device.Value { return device.Of(p.driver, d) }),
			})
		}
	}
}

// consumption returns how much of its pool's counters a device consumes.
func consumption(d *resourcev1.Device) map[counter]resource.Quantity {
	if len(d.ConsumesCounters) == 0 {
		return nil
	}
	out := map[counter]resource.Quantity{}
	for _, set := range d.ConsumesCounters {
		for name, c := range set.Counters {
			out[counter{set.CounterSet, name}] = amount(c.Value)
		}
	}
	return out
}

// amount reads the value of a consumed counter, which is a pointer from k8s.io/api v0.38 on.
func amount[Q resource.Quantity | *resource.Quantity](value Q) resource.Quantity {
	if pointer, ok := any(value).(*resource.Quantity); ok {
		return deref(pointer)
	}
	return any(value).(resource.Quantity)
}

// on returns the pools with devices for a node, sorted by name.
func (inv *Inventory) on(node *corev1.Node) []*pool {
	out := slices.Clone(inv.local[node.Name])
	for _, p := range inv.wide {
		if slices.ContainsFunc(p.slices, func(s *resourcev1.ResourceSlice) bool { return sliceReaches(s, node) }) {
			out = append(out, p)
		}
	}
	slices.SortFunc(out, func(a, b *pool) int { return cmp.Or(cmp.Compare(a.driver, b.driver), cmp.Compare(a.name, b.name)) })
	return out
}

// sliceReaches reports whether a slice may have devices for a node.
func sliceReaches(s *resourcev1.ResourceSlice, node *corev1.Node) bool {
	if deref(s.Spec.PerDeviceNodeSelection) {
		return slices.ContainsFunc(s.Spec.Devices, func(d resourcev1.Device) bool { return reaches(d.NodeName, d.AllNodes, d.NodeSelector, node) })
	}
	return reaches(s.Spec.NodeName, s.Spec.AllNodes, s.Spec.NodeSelector, node)
}

// reaches reports whether the device can be used on a node.
func (d *stocked) reaches(node *corev1.Node) bool {
	if deref(d.slice.Spec.PerDeviceNodeSelection) {
		return reaches(d.NodeName, d.AllNodes, d.NodeSelector, node)
	}
	return reaches(d.slice.Spec.NodeName, d.slice.Spec.AllNodes, d.slice.Spec.NodeSelector, node)
}

func reaches(name *string, all *bool, selector *corev1.NodeSelector, node *corev1.Node) bool {
	switch {
	case name != nil:
		return *name == node.Name
	case deref(all):
		return true
	}
	return selector != nil && selects(selector, node)
}

// selects reports whether a node selector matches a node.
func selects(s *corev1.NodeSelector, node *corev1.Node) bool {
	return slices.ContainsFunc(s.NodeSelectorTerms, func(t corev1.NodeSelectorTerm) bool { return nodeselector.Matches(&t, node) })
}

// Reaches reports whether the allocated devices are accessible from node.
func Reaches(a *resourcev1.AllocationResult, node *corev1.Node) bool {
	return a.NodeSelector == nil || selects(a.NodeSelector, node)
}

func deref[T any](p *T) T {
	var v T
	if p != nil {
		v = *p
	}
	return v
}
