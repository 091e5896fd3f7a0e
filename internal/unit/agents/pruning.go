package agents

import (
	"context"
	"fmt"
	"net/http"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/apiserver/admission"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/internal/rungroup"
	"github.com/keelson-dev/keelson/internal/telemetry/origin"
)

// guardPruning rejects a deletion that only follows from a limit, such as a schedule's, if it would remove lasting data or a unit that
// has yet to be archived. It has such a unit archived now.
func (p *Pools) guardPruning(ctx context.Context, r *admission.Request) error {
	if r.Verb != client.Delete || r.Old == nil || !origin.IsPruning(ctx) {
		return nil
	}
	var notYet error
	for _, d := range p.declared {
		e := d.expiry.Load()
		if e == nil || !e.owned.isSynced() {
			return rejectPruning(origin.ReasonNotYet, "the control plane has yet to list the "+d.Units.Plural)
		}
		units := e.owned.below(r.Old)
		if r.Kind.Is(d.Units) {
			unit, err := storedAs(ctx, d.Units, r.Kind, r.Old)
			if err != nil {
				return err
			}
			units = append(units, unit)
		}

		for _, unit := range units {
			switch name := d.Units.Name + " " + unit.GetName(); {
			case d.status(unit).Data() != nil:
				return rejectPruning(origin.ReasonHasData, name+" has lasting data")
			case e.awaitsArchive(unit):
				e.requestArchive(unit)
				notYet = rejectPruning(origin.ReasonNotYet, name+" has yet to be archived")
			}
		}
	}
	return notYet
}

func rejectPruning(reason metav1.StatusReason, why string) error {
	message := fmt.Sprintf("it stays beyond the limit, because %s", why)
	return &apierrors.StatusError{
		ErrStatus: metav1.Status{Status: metav1.StatusFailure, Code: http.StatusForbidden, Reason: reason, Message: message},
	}
}

// ownedUnits finds the units of one kind that go with an object.
type ownedUnits struct {
	informers []*controller.Informer[kind.Instance]
	units     controller.Owned[kind.Instance]
	sets      *controller.Owned[kind.Instance] // nil if the kind has none
}

func (d *declared) newOwnedUnits(m *controller.Manager, units *controller.Informer[kind.Instance]) (o ownedUnits, err error) {
	o.informers = append(o.informers, units)
	if o.units, err = controller.OwnedIn(units); err != nil || d.view.Sets == nil {
		return o, err
	}
	sets := controller.InformerFor(m, kind.Untyped(d.view.Sets.Kind()))
	ownedSets, err := controller.OwnedIn(sets)
	o.informers, o.sets = append(o.informers, sets), &ownedSets
	return o, err
}

func (o *ownedUnits) isSynced() bool {
	for _, informer := range o.informers {
		if !rungroup.IsClosed(informer.Synced()) {
			return false
		}
	}
	return true
}

// below returns the units that an object controls, itself or through a set.
func (o *ownedUnits) below(owner kind.Instance) []kind.Instance {
	units := o.units.By(owner)
	if o.sets != nil {
		for _, set := range o.sets.By(owner) {
			units = append(units, o.units.By(set)...)
		}
	}
	return units
}
