package devices

import (
	"context"
	"errors"
	"fmt"
	"slices"

	corev1 "k8s.io/api/core/v1"
	resourcev1 "k8s.io/api/resource/v1"

	"github.com/keelson-dev/keelson/internal/kubernetes/device"
	"github.com/keelson-dev/keelson/internal/kubernetes/dra"
)

// Allocator allocates devices to ResourceClaims. All fields are required.
type Allocator struct {
	Inventory *Inventory
	Used      *Use
	Classes   func(name string) (*resourcev1.DeviceClass, bool)
	Selectors *device.Compiler
}

// wish is a request, or one of its subrequests, on a node.
type wish struct {
	claim   int    // the index of the claim
	request string // the request's name
	name    string // the request's name, or REQUEST/SUBREQUEST

	class       *resourcev1.DeviceClass
	all, admin  bool
	count       int
	tolerations []resourcev1.DeviceToleration
	capacity    *resourcev1.CapacityRequirements

	devices   []*stocked // the matching devices that are free when the search begins
	objection error      // why it cannot be satisfied on the node
}

// Allocate chooses devices on node for claims, which must be unallocated. It returns one result per claim, or an error
// that describes what is missing.
func (a *Allocator) Allocate(node *corev1.Node, claims []*resourcev1.ResourceClaim) ([]resourcev1.AllocationResult, error) {
	s := &search{Allocator: a, node: node, claims: claims}
	pools := a.Inventory.on(node)
	for i, claim := range claims {
		var own []*constraint
		for j := range claim.Spec.Devices.Constraints {
			own = append(own, newConstraint(&claim.Spec.Devices.Constraints[j]))
		}
		s.constraints = append(s.constraints, own)
		for j := range claim.Spec.Devices.Requests {
			wishes := a.wishes(i, claim, &claim.Spec.Devices.Requests[j], node, pools)
			possible := slices.DeleteFunc(slices.Clone(wishes), func(w *wish) bool { return w.objection != nil })
			if len(possible) == 0 {
				return nil, objections(wishes)
			}
			s.requests = append(s.requests, possible)
		}
	}
	return s.run()
}

// objections returns the objections to all alternatives of a request.
func objections(wishes []*wish) error {
	if len(wishes) == 0 {
		return errors.New("a device request has no supported request type")
	}
	err := wishes[0].objection
	for _, w := range wishes[1:] {
		err = fmt.Errorf("%w; %w", err, w.objection)
	}
	return err
}

// wishes returns the alternatives of a request, the best first.
func (a *Allocator) wishes(i int, claim *resourcev1.ResourceClaim, r *resourcev1.DeviceRequest, node *corev1.Node, pools []*pool) []*wish {
	var out []*wish
	add := func(name string, e *resourcev1.ExactDeviceRequest) {
		w := &wish{
			claim: i, request: r.Name, name: name, all: e.AllocationMode == resourcev1.DeviceAllocationModeAll, admin: deref(e.AdminAccess),
			count: int(min(e.Count, resourcev1.AllocationResultsMaxSize+1)), tolerations: e.Tolerations, capacity: e.Capacity,
		}
		if err := a.look(w, e, node, pools); err != nil {
			w.objection = fmt.Errorf("%w for request %s of resourceclaim %s", err, name, claim.Name)
		}
		out = append(out, w)
	}
	if r.Exactly != nil {
		add(r.Name, r.Exactly)
	}
	for _, sub := range r.FirstAvailable {
		add(r.Name+"/"+sub.Name, &resourcev1.ExactDeviceRequest{
			DeviceClassName: sub.DeviceClassName, Selectors: sub.Selectors, AllocationMode: sub.AllocationMode, Count: sub.Count,
			Tolerations: sub.Tolerations, Capacity: sub.Capacity, DerivedAttributes: sub.DerivedAttributes,
		})
	}
	return out
}

// look finds the free devices that match a wish. It returns an error if there are too few, whatever the other requests get.
func (a *Allocator) look(w *wish, e *resourcev1.ExactDeviceRequest, node *corev1.Node, pools []*pool) error {
	var ok bool
	if w.class, ok = a.Classes(e.DeviceClassName); !ok {
		return fmt.Errorf("node(s) cannot match devices: there is no device class %s", e.DeviceClassName)
	}
	if len(e.DerivedAttributes) > 0 {
		return errors.New("node(s) do not support derivedAttributes")
	}
	selectors, err := a.compile(w.class, e.Selectors)
	if err != nil {
		return err
	}

	var poolErr error // why the devices of a pool are excluded
	fitting, taken, tainted := 0, 0, 0
	for _, p := range pools {
		if p.objection != "" {
			poolErr = errors.New(p.objection)
			continue
		}
		for _, d := range p.devices {
			// A device with binding conditions needs a scheduler that waits for them before it binds the pod, which this one does not.
			if len(d.BindingConditions) > 0 || !d.reaches(node) {
				continue
			}
			if yes, err := selected(d, selectors); err != nil {
				return err
			} else if !yes {
				continue
			}
			if _, gives := consumed(d.Device, w.capacity); !gives {
				continue
			}

			// The device matches even if it is unavailable. Admin access is for monitoring, so it includes devices that are in use.
			fitting++
			switch {
			case !tolerated(d.taints, w.tolerations):
				tainted++
			case !w.admin && a.isTaken(d):
				taken++
			default:
				w.devices = append(w.devices, d)
			}
		}
	}

	// allocationMode All needs every matching device, and at least one. An incomplete or invalid pool may hide some of them.
	switch {
	case w.all && poolErr != nil:
		return fmt.Errorf("node(s) cannot allocate all devices: %w", poolErr)
	case w.all:
		w.count = max(fitting, 1)
	}
	if len(w.devices) >= w.count {
		return nil
	}

	why := fmt.Sprintf("node(s) had %d of %d devices free", len(w.devices), w.count)
	if taken+tainted > 0 {
		why += fmt.Sprintf(" (%d in use and %d tainted)", taken, tainted)
	}
	if poolErr != nil {
		why += fmt.Sprintf(" (%s)", poolErr)
	}
	return errors.New(why)
}

func (a *Allocator) isTaken(d *stocked) bool {
	return a.Used.devices[d.id] || (a.Used.has(d.id) && !deref(d.AllowMultipleAllocations))
}

// compile compiles the selectors of a class and of a request.
func (a *Allocator) compile(class *resourcev1.DeviceClass, own []resourcev1.DeviceSelector) ([]*device.Selector, error) {
	var out []*device.Selector
	for i, s := range slices.Concat(class.Spec.Selectors, own) {
		whose := "the request"
		if i < len(class.Spec.Selectors) {
			whose = "device class " + class.Name
		}
		if s.CEL == nil {
			return nil, fmt.Errorf("node(s) cannot match devices: a selector of %s has an unknown type", whose)
		}
		c, err := a.Selectors.Compile(s.CEL.Expression)
		if err != nil {
			return nil, fmt.Errorf("node(s) cannot match devices: selector %q of %s: %w", s.CEL.Expression, whose, err)
		}
		out = append(out, c)
	}
	return out, nil
}

// selection is the result of a selector for a device.
type selection struct {
	yes bool
	err error
}

// selected evaluates the selectors for a device, and caches the results in the device.
func selected(d *stocked, selectors []*device.Selector) (bool, error) {
	for _, s := range selectors {
		said, ok := d.selections.Load(s)
		if !ok {
			yes, err := s.Matches(context.Background(), d.value()) // bounded by the cost limit
			if err != nil {
				err = fmt.Errorf("node(s) cannot match devices: a selector fails for %s: %w", d.id, err)
			}
			said = selection{yes, err}
			d.selections.Store(s, said)
		}
		if v := said.(selection); v.err != nil || !v.yes {
			return false, v.err
		}
	}
	return true, nil
}

func tolerated(taints []resourcev1.DeviceTaint, tolerations []resourcev1.DeviceToleration) bool {
	return !slices.ContainsFunc(taints, func(t resourcev1.DeviceTaint) bool {
		return (t.Effect == resourcev1.DeviceTaintEffectNoSchedule || t.Effect == resourcev1.DeviceTaintEffectNoExecute) &&
			!slices.ContainsFunc(tolerations, func(by resourcev1.DeviceToleration) bool { return dra.DeviceTolerated(&by, &t) })
	})
}

// Preference scores an allocation by the claim's firstAvailable requests. The score is higher when the allocation
// satisfies subrequests that come earlier in their lists.
func Preference(claim *resourcev1.ResourceClaim, a *resourcev1.AllocationResult) int64 {
	var sum int64
	for _, r := range claim.Spec.Devices.Requests {
		for i, sub := range r.FirstAvailable {
			if slices.ContainsFunc(a.Devices.Results, func(d resourcev1.DeviceRequestAllocationResult) bool { return d.Request == r.Name+"/"+sub.Name }) {
				sum += int64(resourcev1.FirstAvailableDeviceRequestMaxSize - i)
			}
		}
	}
	return sum
}
