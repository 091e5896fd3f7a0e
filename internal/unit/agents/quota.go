package agents

import (
	"context"
	"slices"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/equality"

	"github.com/keelson-dev/keelson/apiserver/admission"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/unit/agents/fleet"
	"github.com/keelson-dev/keelson/internal/unit/unitstatus"
	"github.com/keelson-dev/keelson/internal/workload/unitquota"
)

// HasNamespacedUnits reports whether there are declared units for ResourceQuotas to count.
func (p *Pools) HasNamespacedUnits() bool {
	return slices.ContainsFunc(p.declared, func(d *declared) bool { return d.Units.Namespaced })
}

// Requests implements unitquota.Kinds.
func (p *Pools) Requests(k *kind.Kind) func(kind.Instance) corev1.ResourceList {
	if d := p.declaredAs(k); d != nil {
		return d.requests
	}
	return nil
}

// requests returns a unit's usage in a ResourceQuota. Like a pod, it counts while it waits. So no step of its life cycle can raise the
// usage, and be rejected.
func (d *declared) requests(unit kind.Instance) corev1.ResourceList {
	s := d.status(unit)
	if s.Ended() {
		return nil
	}
	needs, _ := d.needs(unit) // the scheduler reports a panic, and does not place the unit
	if needs.Suspended && !unitstatus.Holds(s) {
		return nil
	}
	return resourceList(needs.Resources)
}

// ChargeUnits makes the plugin ResourceQuota charge the resources of declared units, whichever version or subresource changes them.
func (p *Pools) ChargeUnits(plugin admission.Plugin) admission.Plugin {
	charge := plugin.Validate
	plugin.Validate = func(ctx context.Context, r *admission.Request) error {
		d := p.declaredAs(r.Kind)
		writes := r.Verb == client.Create || r.Verb == client.Update
		if d == nil || !writes || ctx.Value(fleet.OwnWrite{}) != nil {
			return charge(ctx, r)
		}
		old, unit, err := d.change(ctx, r)
		if err != nil || unit == nil {
			return err
		}
		requests := d.requests(unit)
		whole := *r
		whole.Subresource, whole.Object = "", &unitquota.Unit{Instance: unit, Requests: requests}
		if old != nil {
			before := d.requests(old)
			if len(requests) == 0 || equality.Semantic.DeepEqual(before, requests) {
				return nil
			}
			whole.Old = &unitquota.Unit{Instance: old, Requests: before}
		}
		err = charge(ctx, &whole)
		r.With = whole.With
		return err
	}
	return plugin
}
