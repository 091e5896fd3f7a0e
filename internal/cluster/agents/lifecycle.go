package agents

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"time"

	"go.uber.org/zap"
	coordinationv1 "k8s.io/api/coordination/v1"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/labels"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/internal/agentapi"
	"github.com/keelson-dev/keelson/internal/cluster/unitstate"
)

// ephemeralPatience is the number of timeouts after which a silent ephemeral agent is lost even though no other agent is heard. A
// pool that scales to zero needs its units back in the queue.
const ephemeralPatience = 5

// lifecycle is the controller of one pool's agents. Its keys are their names, whether or not their objects exist.
type lifecycle struct {
	*pool
	client     client.Client
	log        *zap.Logger
	agents     *controller.Informer[kind.Instance]
	leases     *controller.Informer[*coordinationv1.Lease]
	recorder   *controller.Recorder
	queue      *controller.Controller
	heartbeats heartbeats

	units           *controller.Informer[kind.Instance] // of Config.Units, or nil
	unitControllers []*unitController                   // of Config.Runs
}

// AddControllers registers the controllers of each pool.
func (p *Pools) AddControllers(m *controller.Manager) error {
	var errs []error
	for _, pool := range p.all {
		errs = append(errs, m.Independently(func() error { return pool.addLifecycle(m) }))
	}
	return errors.Join(errs...)
}

func (p *pool) addLifecycle(m *controller.Manager) (err error) {
	r := &lifecycle{
		pool: p, client: m.Client(), log: m.Logger(), recorder: m.Recorder("agent-controller"),
		agents:     controller.InformerFor(m, kind.Untyped(p.Kind)),
		leases:     controller.SelectedInformer(m, kind.Lease, controller.InformerConfig{Namespace: agentapi.LeaseNamespace}),
		heartbeats: heartbeats{timeout: p.Timeout, seen: map[string]observation{}},
	}
	sources := []controller.Source{
		controller.For(kind.Untyped(p.Kind)),
		controller.From(r.leases, func(l *coordinationv1.Lease) []controller.Key {
			if name, ok := agentapi.NameOfLease(l.Name, p.resource); ok {
				return []controller.Key{{Name: name}}
			}
			return nil
		}),
	}
	for _, u := range p.kinds {
		if u.declared != nil {
			c, err := u.declared.addControllers(m, r)
			if err != nil {
				return err
			}
			r.unitControllers = append(r.unitControllers, c)
			continue
		}
		if r.units, err = u.informer(m); err != nil {
			return err
		}
		sources = append(sources, controller.From(r.units, func(unit kind.Instance) []controller.Key {
			if name := u.agentOf(unit); name != "" {
				return []controller.Key{{Name: name}}
			}
			return nil
		}, func(old, now kind.Instance) bool {
			return old == nil || now == nil || u.agentOf(old) != u.agentOf(now) || u.ended(old) && !u.ended(now)
		}))
	}
	if err := errors.Join(r.addClosures(m), p.indexData(r.leases)); err != nil {
		return err
	}
	r.queue, err = controller.New(m, "agentlifecycle-"+p.resource, r, controller.Config{Workers: 4, MaxDelay: p.Timeout / 4}, sources...)
	m.Add(r)
	return errors.Join(err, r.addDrains(m), r.addGangController(m))
}

// Reconcile implements controller.Reconciler.
func (r *lifecycle) Reconcile(ctx context.Context, key controller.Key) (controller.Result, error) {
	lease, _ := r.leases.Get(agentapi.LeaseNamespace, r.leaseName(key.Name))
	left := r.Timeout - r.heartbeats.observe(key.Name, lease, time.Now())
	obj, exists := r.agents.Get("", key.Name)
	if !exists {
		return r.reconcileMissing(ctx, key.Name, lease, left)
	}
	if expired, err := r.expire(ctx, obj, lease, left); expired || err != nil {
		return controller.Result{}, err // the Lease's event continues
	}
	if err := r.publish(ctx, obj, lease); err != nil {
		return controller.Result{}, client.IgnoreNotFound(err)
	}
	v, err := r.judge(ctx, key.Name)
	switch {
	case err != nil:
		return controller.Result{}, err
	case v.presence == unitstate.Present:
		return controller.Result{RequeueAfter: max(0, left)}, nil
	case v.presence == unitstate.Silent && !ephemeral(obj) && len(r.unfinished(key.Name)) == 0:
		return controller.Result{}, nil
	case v.presence == unitstate.Silent:
		message := fmt.Sprintf("its units stay until other agents have been ready for %s", r.Timeout)
		return controller.Result{RequeueAfter: v.recheck, Message: message}, nil
	case ephemeral(obj) && obj.GetDeletionTimestamp() == nil:
		return controller.Result{}, r.collect(ctx, obj, lease)
	}
	return controller.Result{RequeueAfter: max(0, left)}, r.unbind(ctx, key.Name, v.why)
}

// expire ends the Lease of an agent that has left, or has neither a session nor time left.
func (r *lifecycle) expire(ctx context.Context, obj kind.Instance, lease *coordinationv1.Lease, left time.Duration) (bool, error) {
	hasLeft := agentapi.StateOf(lease).Left
	if !held(lease) || left > 0 && !hasLeft {
		return false, nil
	}
	if !hasLeft {
		if open, err := r.hasSession(ctx, r.sessionKey(obj.GetName(), ""), holder(lease)); open || err != nil {
			return false, err
		}
	}
	// The update fails if the agent has renewed the Lease meanwhile, or the store has no quorum.
	lease = lease.DeepCopy()
	agentapi.Expire(lease)
	_, err := client.For(r.client, kind.Lease).Update(ctx, lease)
	if err == nil && !hasLeft {
		r.recorder.Event(obj, corev1.EventTypeWarning, unitstate.ReasonLost, "No heartbeat for %s", r.Timeout)
		r.log.Info("an agent is lost", zap.String("resource", r.resource), zap.String("name", obj.GetName()), zap.Duration("timeout", r.Timeout))
	}
	return err == nil, err
}

// collect deletes an ephemeral agent's object together with its Lease, which fails if the agent has returned. A later agent of
// the same name therefore never finds a Lease that says it has left.
func (r *lifecycle) collect(ctx context.Context, obj kind.Instance, lease *coordinationv1.Lease) error {
	if err := r.recordDrain(ctx, obj); err != nil {
		return err
	}
	objects := client.For(r.client, kind.Untyped(r.Kind))
	requests := []*client.Request{objects.DeleteRequest("", obj.GetName(), client.IfVersion(obj.GetResourceVersion()))}
	if lease != nil {
		leases := client.For(r.client, kind.Lease)
		requests = append(requests, leases.DeleteRequest(lease.Namespace, lease.Name, client.IfVersion(lease.ResourceVersion)))
	}
	_, err := client.Transact(ctx, r.client, requests...)
	return client.IgnoreNotFound(err)
}

// verdict is an agent's presence, why it is not present, and when that may change without an event.
type verdict struct {
	presence unitstate.Presence
	why      string
	recheck  time.Duration
}

func (r *lifecycle) judge(ctx context.Context, name string) (verdict, error) {
	obj, exists := r.agents.Get("", name)
	if !exists {
		if missing, err := r.isMissing(ctx, name); !missing {
			return verdict{}, err
		}
		return verdict{presence: unitstate.Gone, why: "does not exist"}, nil
	}
	lease, _ := r.leases.Get(agentapi.LeaseNamespace, r.leaseName(name))
	unchanged := r.heartbeats.unchanged(name, lease, time.Now())
	switch {
	case obj.GetDeletionTimestamp() != nil:
		return verdict{presence: unitstate.Gone, why: "is being deleted"}, nil
	case held(lease):
		return verdict{}, nil
	case lease == nil && unchanged < r.Timeout:
		return verdict{recheck: r.Timeout - unchanged}, nil
	case agentapi.StateOf(lease).Left:
		return verdict{presence: unitstate.Gone, why: "has left"}, nil
	}
	if wait := r.heartbeats.untilTrusted(time.Now()); wait > 0 && (!ephemeral(obj) || unchanged < ephemeralPatience*r.Timeout) {
		return verdict{presence: unitstate.Silent, why: "is lost", recheck: wait}, nil
	}
	return verdict{presence: unitstate.Lost, why: "is lost"}, nil
}

// isMissing confirms that an agent has no object. Otherwise the informer is about to report it.
func (r *lifecycle) isMissing(ctx context.Context, name string) (bool, error) {
	if valid := (agentapi.ID{Resource: r.resource, Name: name}).Validate() == nil; !valid {
		return true, nil
	}
	_, err := client.For(r.client, kind.Untyped(r.Kind)).Get(ctx, "", name)
	return apierrors.IsNotFound(err), client.IgnoreNotFound(err)
}

// reconcileMissing handles an agent without an object: it was deleted, never existed, or has joined and not registered yet.
func (r *lifecycle) reconcileMissing(ctx context.Context, name string, lease *coordinationv1.Lease, left time.Duration) (controller.Result, error) {
	if missing, err := r.isMissing(ctx, name); !missing {
		return controller.Result{}, err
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

// publish copies an agent's state from its Lease to its object, where users and the scheduler read it.
func (r *lifecycle) publish(ctx context.Context, obj kind.Instance, lease *coordinationv1.Lease) error {
	if _, published := obj.GetLabels()[agentapi.ReadyLabel]; !published && held(lease) && !live(lease) {
		return nil // it is registering, and about to be ready
	}
	state := agentapi.StateOf(lease)
	ready := live(lease) && !state.Stopped && obj.GetDeletionTimestamp() == nil
	drains := ""
	if ready && state.Draining {
		drains = "true"
	}
	relabel := func(obj kind.Instance) map[string]string {
		return with(with(obj.GetLabels(), agentapi.ReadyLabel, strconv.FormatBool(ready)), agentapi.DrainingLabel, drains)
	}
	if maps.Equal(relabel(obj), obj.GetLabels()) && maps.Equal(annotationsFor(obj, state, ready, time.Now()), obj.GetAnnotations()) {
		return nil
	}
	written, err := client.For(r.client, kind.Untyped(r.Kind)).Mutate(ctx, "", obj.GetName(), func(now kind.Instance) error {
		now.SetAnnotations(annotationsFor(now, state, ready, time.Now()))
		now.SetLabels(relabel(now))
		return nil
	})
	if err == nil {
		r.recordHealth(obj, written)
	}
	if err == nil && ready && !agent.Ready(obj) {
		r.recorder.Event(obj, corev1.EventTypeNormal, "AgentReady", "The agent sends heartbeats")
		r.log.Info("an agent is ready", zap.String("resource", r.resource), zap.String("name", obj.GetName()))
	}
	return err
}

// with returns a copy of m in which a key has a value, or is absent if that is empty.
func with(m map[string]string, key, value string) map[string]string {
	if value != "" {
		return labels.Merge(m, labels.Set{key: value})
	}
	m = maps.Clone(m)
	delete(m, key)
	return m
}

func ephemeral(obj kind.Instance) bool { return obj.GetLabels()[agentapi.EphemeralLabel] == "true" }

func draining(obj kind.Instance) bool {
	return obj.GetLabels()[agentapi.DrainingLabel] == "true" || evacuated(obj)
}

// unfinished returns an agent's Config.Units that have not ended. The others keep their binding, as the record of where they ran.
func (r *lifecycle) unfinished(name string) []kind.Instance {
	if r.units == nil {
		return nil
	}
	return slices.DeleteFunc(slices.Clone(r.units.ByIndex(r.byAgent(), name)), r.kinds[0].ended)
}

// unbind clears the binding of an agent's unfinished units, so that the scheduler places them again.
func (r *lifecycle) unbind(ctx context.Context, name, why string) error {
	var errs []error
	for _, unit := range r.unfinished(name) {
		unbound := r.Units.Copy(unit)
		*r.kinds[0].binding(unbound) = ""
		_, err := client.For(r.client, kind.Untyped(r.Units)).Update(ctx, unbound)
		if err == nil {
			r.recorder.Event(unit, corev1.EventTypeWarning, "Unbound", "%s %s %s", r.Kind.Name, name, why)
		}
		errs = append(errs, client.IgnoreNotFound(err))
	}
	return errors.Join(errs...)
}
