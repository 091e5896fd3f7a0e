package devices

import (
	resourcev1 "k8s.io/api/resource/v1"
	"k8s.io/apimachinery/pkg/api/resource"
)

// Use tracks the devices and capacity that are already allocated to claims. Create one with [NewUse].
type Use struct {
	devices map[ID]bool
	shares  map[ID]amounts // of devices that allow multiple allocations
}

// amounts are capacities by name.
type amounts map[resourcev1.QualifiedName]resource.Quantity

// NewUse returns a Use with no allocations.
func NewUse() *Use { return &Use{devices: map[ID]bool{}, shares: map[ID]amounts{}} }

// Add records an allocation. Devices allocated for admin access remain available to other claims.
func (u *Use) Add(a *resourcev1.AllocationResult) {
	for i := range a.Devices.Results {
		r := &a.Devices.Results[i]
		id := ID{r.Driver, r.Pool, r.Device}
		switch {
		case deref(r.AdminAccess):
		case r.ShareID != nil:
			u.shares[id] = u.shares[id].plus(r.ConsumedCapacity)
		default:
			u.devices[id] = true
		}
	}
}

// has reports whether any claim has the device or a share of it.
func (u *Use) has(id ID) bool { return u.devices[id] || u.shares[id] != nil }

// plus returns the sum without modifying either operand.
func (a amounts) plus(b amounts) amounts {
	out := make(amounts, len(a)+len(b))
	for name, q := range a {
		out[name] = q.DeepCopy()
	}
	for name, q := range b {
		sum := out[name]
		sum.Add(q)
		out[name] = sum
	}
	return out
}

// consumed returns how much of a shared device's capacity a request consumes: the requested amount, rounded up according to the capacity's
// policy. ok is false if the device cannot provide it.
func consumed(d *resourcev1.Device, asked *resourcev1.CapacityRequirements) (out amounts, ok bool) {
	out = make(amounts, len(d.Capacity))
	if asked != nil {
		for name := range asked.Requests {
			if _, has := d.Capacity[name]; !has {
				return nil, false
			}
		}
	}
	for name, c := range d.Capacity {
		var q *resource.Quantity
		if asked != nil {
			if v, has := asked.Requests[name]; has {
				q = &v
			}
		}
		take, ok := amountOf(q, &c)
		if !ok || take.Sign() < 0 || take.Cmp(c.Value) > 0 {
			return nil, false
		}
		out[name] = take
	}
	return out, true
}

// amountOf returns how much of one capacity is consumed for the requested amount, which may be absent.
func amountOf(asked *resource.Quantity, c *resourcev1.DeviceCapacity) (resource.Quantity, bool) {
	policy := c.RequestPolicy
	switch {
	case asked == nil && policy != nil && policy.Default != nil:
		return policy.Default.DeepCopy(), true
	case asked == nil:
		return c.Value.DeepCopy(), true
	case policy == nil:
		return asked.DeepCopy(), true
	case len(policy.ValidValues) > 0:
		for _, v := range policy.ValidValues { // the server keeps them sorted
			if asked.Cmp(v) <= 0 {
				return v.DeepCopy(), true
			}
		}
		return resource.Quantity{}, false
	case policy.ValidRange != nil && policy.ValidRange.Min != nil:
		take := inSteps(asked, policy.ValidRange)
		return take, policy.ValidRange.Max == nil || take.Cmp(*policy.ValidRange.Max) <= 0
	}
	return asked.DeepCopy(), true
}

// inSteps rounds up to the next step of a range.
func inSteps(asked *resource.Quantity, r *resourcev1.CapacityRequestPolicyRange) resource.Quantity {
	if asked.Cmp(*r.Min) <= 0 {
		return r.Min.DeepCopy()
	}
	if r.Step == nil || r.Step.Sign() <= 0 {
		return asked.DeepCopy()
	}
	above, step := asked.DeepCopy(), r.Step.MilliValue()
	above.Sub(*r.Min)
	if above.Value() > maxInMilli { // too large to count thousandths
		steps := (above.Value() + r.Step.Value() - 1) / r.Step.Value()
		return *resource.NewQuantity(r.Min.Value()+steps*r.Step.Value(), r.Step.Format)
	}
	steps := (above.MilliValue() + step - 1) / step
	out := *resource.NewMilliQuantity(steps*step, r.Step.Format)
	out.Add(*r.Min)
	return out
}

// maxInMilli is the largest whole number whose thousandths fit into an int64 with some margin.
const maxInMilli = 1 << 52

// within reports whether no capacity of a device is exceeded.
func (a amounts) within(d *resourcev1.Device) bool {
	for name, c := range d.Capacity {
		if q := a[name]; q.Cmp(c.Value) > 0 {
			return false
		}
	}
	return true
}
