package liveness

import (
	"context"
	"time"

	coordinationv1 "k8s.io/api/coordination/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
	"github.com/keelson-dev/keelson/internal/unit/agents/fleet"
)

// drains is the controller that makes a drain outlive the agent's object. While the object exists, its label decides, and the name's
// agentapi.ID.DrainLease follows it. A new object gets the label from that Lease.
type drains struct{ *Monitor }

func (r *Monitor) addDrains(m *controller.Manager) error {
	_, err := controller.New(m, "agentdrains-"+r.Resource, drains{r}, controller.Config{},
		controller.From(r.env.Agents, func(obj kind.Instance) []controller.Key {
			if _, recorded := r.env.Leases.Get(agentapi.LeaseNamespace, r.drainLease(obj.GetName())); recorded || fleet.Evacuated(obj) {
				return []controller.Key{{Name: obj.GetName()}}
			}
			return nil
		}),
		controller.From(r.env.Leases, func(l *coordinationv1.Lease) []controller.Key {
			if name, ok := agentapi.NameOfDrainLease(l.Name, r.Resource); ok {
				return []controller.Key{{Name: name}}
			}
			return nil
		}))
	return err
}

func (p *Sessions) drainLease(name string) string {
	return agentapi.ID{Resource: p.Resource, Name: name}.DrainLease()
}

// Reconcile implements controller.Reconciler.
func (r drains) Reconcile(ctx context.Context, key controller.Key) (controller.Result, error) {
	record, recorded := r.env.Leases.Get(agentapi.LeaseNamespace, r.drainLease(key.Name))
	obj, err := client.For(r.env.Client, kind.Untyped(r.Kind)).Get(ctx, "", key.Name) // the informer may be behind the record
	if client.IgnoreNotFound(err) != nil {
		return controller.Result{}, err
	}
	exists := err == nil
	if !recorded {
		if exists {
			err = r.recordDrain(ctx, obj)
		}
		return controller.Result{}, client.IgnoreNotFound(err)
	}
	leases, missingSince := client.For(r.env.Client, kind.Lease), record.Spec.RenewTime
	record = record.DeepCopy()
	switch {
	case exists && !fleet.Evacuated(obj), !exists && missingSince != nil && time.Since(missingSince.Time) >= agentapi.DrainLifetime:
		err = leases.Delete(ctx, record.Namespace, record.Name, client.IfVersion(record.ResourceVersion))
	case exists && missingSince != nil:
		record.Spec.RenewTime = nil
		_, err = leases.Update(ctx, record)
	case !exists && missingSince == nil:
		record.Spec.RenewTime = new(metav1.NowMicro())
		_, err = leases.Update(ctx, record)
	case !exists:
		return controller.Result{RequeueAfter: agentapi.DrainLifetime - time.Since(missingSince.Time)}, nil
	}
	return controller.Result{}, client.IgnoreNotFound(err)
}

// recordDrain makes sure that the name of a drained agent has its Lease.
func (r *Monitor) recordDrain(ctx context.Context, obj kind.Instance) error {
	if !fleet.Evacuated(obj) {
		return nil
	}
	_, err := client.For(r.env.Client, kind.Lease).Create(ctx, &coordinationv1.Lease{ObjectMeta: metav1.ObjectMeta{
		Namespace: agentapi.LeaseNamespace, Name: r.drainLease(obj.GetName()), Labels: map[string]string{agentapi.EvacuateLabel: "true"},
	}})
	if apierrors.IsAlreadyExists(err) {
		return nil
	}
	return err
}
