package agents

import (
	"maps"
	"slices"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"

	"github.com/keelson-dev/keelson/internal/private"
	"github.com/keelson-dev/keelson/internal/unit/matching"
	"github.com/keelson-dev/keelson/scheduler"
	"github.com/keelson-dev/keelson/scheduler/plugins"
)

// resourceFit is plugins.Resources, except that a unit takes nothing from the capacity for a withdrawn device that it still holds.
// Preempting that unit therefore frees nothing either.
type resourceFit struct {
	plugins.Resources
	pool *pool
}

// devicesOn returns the IDs that an agent offers, by resource.
func (f resourceFit) devicesOn(t *scheduler.Target) map[string][]string {
	if !f.pool.devices.offered.Load() { // most pools have none, and need no call of Offer
		return nil
	}
	offer, _ := f.pool.offer(t.Object) // an agent for which it panics is no target
	return offer.Devices
}

// Filter implements scheduler.Filter.
func (f resourceFit) Filter(c *scheduler.Cycle, t *scheduler.Target) *scheduler.Verdict {
	offered := f.devicesOn(t)
	if len(offered) == 0 {
		return f.Resources.Filter(c, t)
	}
	corrections := corev1.ResourceList{}
	for name, ids := range offered {
		var correction int64
		for _, u := range t.Units {
			if u.Pod == nil { // it only keeps capacity, as for dataPlaces
				continue
			}
			amount := requestOf(u, name)
			if taken := matching.Taken(ids, private.Of(u).Devices[name], amount); taken != amount {
				next := successorRequest(t, u, name) // the two count as the larger
				correction += max(taken, next) - max(amount, next)
			}
		}
		if correction != 0 {
			corrections[corev1.ResourceName(name)] = *resource.NewQuantity(correction, resource.DecimalSI)
		}
	}
	if len(corrections) > 0 {
		t = t.With(&scheduler.Unit{Requests: scheduler.ResourcesOf(corrections)})
	}
	return f.Resources.Filter(c, t)
}

// Score implements scheduler.Score. It leaves a unit with data to dataSpread, whose grouping separates such units.
func (f resourceFit) Score(c *scheduler.Cycle, t *scheduler.Target) int64 {
	if private.Of(c.Unit).Data.Keep {
		return 0
	}
	return f.Resources.Score(c, t)
}

// Requeue implements scheduler.Requeuer. A device that replaces a withdrawn one adds capacity, although the number stays the same.
func (f resourceFit) Requeue(u *scheduler.Unit, e scheduler.Event) bool {
	if e.Kind == scheduler.TargetChanged && f.needsDevices(u, e.New) {
		if !maps.EqualFunc(f.devicesOn(e.Old), f.devicesOn(e.New), slices.Equal) {
			return true
		}
	}
	return f.Resources.Requeue(u, e)
}

func requestOf(u *scheduler.Unit, name string) int64 {
	amount := u.Pod.Spec.Containers[0].Resources.Requests[corev1.ResourceName(name)]
	return amount.Value()
}

func (f resourceFit) needsDevices(u *scheduler.Unit, t *scheduler.Target) bool {
	for name, ids := range f.devicesOn(t) {
		if len(ids) > 0 && requestOf(u, name) > 0 {
			return true
		}
	}
	return false
}
