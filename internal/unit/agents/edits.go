package agents

import (
	"context"
	"time"

	"github.com/keelson-dev/keelson/apiserver/admission"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
	"github.com/keelson-dev/keelson/internal/unit/agents/fleet"
)

// noteEdit maintains agentapi.EditedAnnotation in an update of a unit.
func (d *declared) noteEdit(ctx context.Context, r *admission.Request) {
	if r.Subresource != "" || r.Old == nil {
		return
	}
	value := r.Old.GetAnnotations()[agentapi.EditedAnnotation]
	if !r.Kind.SameSpec(r.Object, r.Old) && d.ordersSpec(ctx, r) {
		at := time.Now()
		if last := agentapi.TimeOf(r.Old, agentapi.EditedAnnotation); !at.After(last) { // the members' clocks can differ
			at = last.Add(time.Nanosecond)
		}
		value = at.UTC().Format(time.RFC3339Nano)
	}
	if r.Object.GetAnnotations()[agentapi.EditedAnnotation] != value {
		r.Object.SetAnnotations(fleet.With(r.Object.GetAnnotations(), agentapi.EditedAnnotation, value))
	}
}

// ordersSpec reports whether a change of a unit's spec is an order to run that spec on its lasting data. Suspending or resuming a restored
// unit says nothing about the rest of its spec, and neither does giving it work.
func (d *declared) ordersSpec(ctx context.Context, r *admission.Request) bool {
	old, _ := storedAs(ctx, d.Units, r.Kind, r.Old) // the guard reports the errors
	if old == nil || d.status(old).Data() == nil {
		return false
	}
	if d.pools.RestoredCluster() == 0 {
		return true
	}
	unit, _ := storedAs(ctx, d.Units, r.Kind, r.Object)
	if unit == nil {
		return false
	}
	before, _ := d.needs(old)
	now, _ := d.needs(unit)
	return before.Suspended == now.Suspended && before.Busy == now.Busy
}
