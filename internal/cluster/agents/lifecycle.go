package agents

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"time"

	coordinationv1 "k8s.io/api/coordination/v1"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/labels"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/internal/agentapi"
)

// lifecycle is the controller of one pool. Its keys are the names of agents, whether or not their objects exist.
type lifecycle struct {
	*pool
	client     client.Client
	agents     *controller.Informer[kind.Instance]
	units      *controller.Informer[kind.Instance]
	leases     *controller.Informer[*coordinationv1.Lease]
	recorder   *controller.Recorder
	heartbeats heartbeats
}

// AddControllers registers a lifecycle controller for each pool.
func (p *Pools) AddControllers(m *controller.Manager) error {
	var errs []error
	for _, pool := range p.all {
		errs = append(errs, pool.addController(m))
	}
	return errors.Join(errs...)
}

func (p *pool) addController(m *controller.Manager) error {
	r := &lifecycle{
		pool: p, client: m.Client(), recorder: m.Recorder("agent-controller"),
		agents: controller.InformerFor(m, kind.Untyped(p.Kind)), units: controller.InformerFor(m, kind.Untyped(p.Units)),
		leases:     controller.SelectedInformer(m, kind.Lease, controller.InformerConfig{Namespace: agentapi.LeaseNamespace}),
		heartbeats: heartbeats{timeout: p.Timeout, seen: map[string]observation{}},
	}
	if err := r.units.AddIndex(r.index(), func(unit kind.Instance) []string { return []string{p.agentOf(unit)} }); err != nil {
		return err
	}
	_, err := controller.New(m, "agentlifecycle-"+p.resource, r, controller.Config{Workers: 4, MaxDelay: p.Timeout / 4},
		controller.For(kind.Untyped(p.Kind)),
		controller.From(r.leases, func(l *coordinationv1.Lease) []controller.Key {
			if name, ok := agentapi.NameOfLease(l.Name, p.resource); ok {
				return []controller.Key{{Name: name}}
			}
			return nil
		}),
		controller.From(r.units, func(unit kind.Instance) []controller.Key {
			if name := p.agentOf(unit); name != "" {
				return []controller.Key{{Name: name}}
			}
			return nil
		}, func(old, now kind.Instance) bool {
			return old == nil || now == nil || p.agentOf(old) != p.agentOf(now) || p.ended(old) && !p.ended(now)
		}))
	return err
}

// index is the name of the index of units by agent.
func (r *lifecycle) index() string { return "agents." + r.resource }

// Reconcile implements controller.Reconciler.
func (r *lifecycle) Reconcile(ctx context.Context, key controller.Key) (controller.Result, error) {
	lease, _ := r.leases.Get(agentapi.LeaseNamespace, r.leaseName(key.Name))
	left := r.Timeout - r.heartbeats.observe(key.Name, lease, time.Now())
	agent, exists := r.agents.Get("", key.Name)
	if !exists {
		return r.reconcileMissing(ctx, key.Name, lease, left)
	}
	if held(lease) && left <= 0 {
		// The update fails if a heartbeat has arrived meanwhile, or the store has no quorum.
		lease = lease.DeepCopy()
		lease.Spec.AcquireTime, lease.Spec.RenewTime = nil, nil
		if _, err := client.For(r.client, kind.Lease).Update(ctx, lease); err != nil {
			return controller.Result{}, err
		}
		r.recorder.Event(agent, corev1.EventTypeWarning, "AgentLost", "No heartbeat for %s", r.Timeout)
	}
	deleting := agent.GetDeletionTimestamp() != nil
	if err := r.setReady(ctx, agent, live(lease) && !agentapi.Stopped(lease) && !deleting); err != nil {
		return controller.Result{}, client.IgnoreNotFound(err)
	}
	switch {
	case deleting:
		return controller.Result{RequeueAfter: max(0, left)}, r.unbind(ctx, key.Name, "is being deleted")
	case held(lease), lease == nil && left > 0:
		return controller.Result{RequeueAfter: left}, nil
	case len(r.unfinished(key.Name)) == 0:
		return controller.Result{}, nil
	}
	if wait := r.heartbeats.untilTrusted(time.Now()); wait > 0 {
		return controller.Result{RequeueAfter: wait, Message: fmt.Sprintf("its %s stay until other agents have been ready for %s", r.Units.Plural, r.Timeout)}, nil
	}
	return controller.Result{}, r.unbind(ctx, key.Name, "is lost")
}

// reconcileMissing handles an agent without an object: it was deleted, never existed, or has joined and not registered yet.
func (r *lifecycle) reconcileMissing(ctx context.Context, name string, lease *coordinationv1.Lease, left time.Duration) (controller.Result, error) {
	if (agentapi.ID{Resource: r.resource, Name: name}).Validate() == nil {
		if _, err := client.For(r.client, kind.Untyped(r.Kind)).Get(ctx, "", name); !apierrors.IsNotFound(err) {
			return controller.Result{}, err // or the informer is about to report it
		}
	}
	if held(lease) && !live(lease) && left > 0 {
		return controller.Result{RequeueAfter: left}, nil
	}
	r.heartbeats.forget(name)
	var err error
	if lease != nil {
		err = client.For(r.client, kind.Lease).Delete(ctx, lease.Namespace, lease.Name, client.IfVersion(lease.ResourceVersion))
	}
	return controller.Result{}, errors.Join(client.IgnoreNotFound(err), r.unbind(ctx, name, "does not exist"))
}

func (r *lifecycle) setReady(ctx context.Context, agent kind.Instance, ready bool) error {
	want := strconv.FormatBool(ready)
	if agent.GetLabels()[agentapi.ReadyLabel] == want {
		return nil
	}
	_, err := client.For(r.client, kind.Untyped(r.Kind)).Mutate(ctx, "", agent.GetName(), func(now kind.Instance) error {
		now.SetLabels(labels.Merge(now.GetLabels(), labels.Set{agentapi.ReadyLabel: want}))
		return nil
	})
	if err == nil && ready {
		r.recorder.Event(agent, corev1.EventTypeNormal, "AgentReady", "The agent sends heartbeats")
	}
	return err
}

// unfinished returns an agent's units that have not ended. The others keep their binding, as the record of where they ran.
func (r *lifecycle) unfinished(agent string) []kind.Instance {
	return slices.DeleteFunc(slices.Clone(r.units.ByIndex(r.index(), agent)), r.ended)
}

// unbind clears the binding of an agent's unfinished units, so that the scheduler places them again.
func (r *lifecycle) unbind(ctx context.Context, agent, why string) error {
	var errs []error
	for _, unit := range r.unfinished(agent) {
		unbound := r.Units.Copy(unit)
		*r.binding(unbound) = ""
		_, err := client.For(r.client, kind.Untyped(r.Units)).Update(ctx, unbound)
		if err == nil {
			r.recorder.Event(unit, corev1.EventTypeWarning, "Unbound", "%s %s %s", r.Kind.Name, agent, why)
		}
		errs = append(errs, client.IgnoreNotFound(err))
	}
	return errors.Join(errs...)
}
