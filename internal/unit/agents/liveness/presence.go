package liveness

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"strconv"
	"time"

	"go.uber.org/zap"
	coordinationv1 "k8s.io/api/coordination/v1"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/internal/telemetry/logctx"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
	"github.com/keelson-dev/keelson/internal/unit/agents/fleet"
	"github.com/keelson-dev/keelson/internal/unit/unitstate"
	"github.com/keelson-dev/keelson/internal/unit/unitstatus"
)

// ephemeralPatience is the number of timeouts after which a silent ephemeral agent is lost even though no other agent is heard. A
// pool that scales to zero needs its units back in the queue.
const ephemeralPatience = 5

// Reconcile implements controller.Reconciler.
func (r *Monitor) Reconcile(ctx context.Context, key controller.Key) (controller.Result, error) {
	lease, _ := r.env.Leases.Get(agentapi.LeaseNamespace, r.LeaseName(key.Name))
	left := r.Timeout - r.heartbeats.observe(key.Name, lease, time.Now())
	obj, exists := r.env.Agents.Get("", key.Name)
	if !exists {
		return r.reconcileMissing(ctx, key.Name, lease, left)
	}
	if expired, err := r.expire(ctx, obj, lease, left); expired || err != nil {
		return controller.Result{}, err // the Lease's event triggers another reconcile
	}
	if err := r.publish(ctx, obj, lease); err != nil {
		return controller.Result{}, client.IgnoreNotFound(err)
	}
	v, err := r.Judge(ctx, key.Name)
	switch {
	case err != nil:
		return controller.Result{}, err
	case v.Presence == unitstatus.Present:
		return controller.Result{RequeueAfter: max(0, left)}, nil
	case v.Presence == unitstatus.Silent && !fleet.Ephemeral(obj) && len(r.units.Unfinished(key.Name)) == 0:
		return controller.Result{}, nil
	case v.Presence == unitstatus.Silent:
		message := fmt.Sprintf("its units stay until other agents have been ready for %s", r.Timeout)
		return controller.Result{RequeueAfter: v.Recheck, Message: message}, nil
	case fleet.Ephemeral(obj) && obj.GetDeletionTimestamp() == nil:
		return controller.Result{}, r.collect(ctx, obj, lease)
	}
	return controller.Result{RequeueAfter: max(0, left)}, r.units.Unbind(ctx, key.Name, v.Why)
}

// expire ends the Lease of an agent that has left, or has neither a session nor time left.
func (r *Monitor) expire(ctx context.Context, obj kind.Instance, lease *coordinationv1.Lease, left time.Duration) (bool, error) {
	hasLeft := agentapi.StateOf(lease).Left
	if !fleet.Held(lease) || (left > 0 && !hasLeft) {
		return false, nil
	}
	if !hasLeft {
		if open, err := r.IsOpen(ctx, obj.GetName(), "", fleet.Holder(lease)); open || err != nil {
			return false, err
		}
	}
	// The update fails if the agent has renewed the Lease meanwhile, or the store has no quorum.
	lease = lease.DeepCopy()
	agentapi.Expire(lease)
	_, err := client.For(r.env.Client, kind.Lease).Update(ctx, lease)
	if err == nil && !hasLeft {
		r.env.Recorder.Event(obj, corev1.EventTypeWarning, unitstate.ReasonLost, "No heartbeat for %s", r.Timeout)
		r.env.Log.Info("an agent is lost", zap.String("resource", r.Resource), zap.String("name", obj.GetName()),
			zap.Duration("timeout", r.Timeout), logctx.Field(ctx))
	}
	return err == nil, err
}

// collect deletes an ephemeral agent's object together with its Lease, which fails if the agent has returned. A later agent of the same
// name therefore never finds a Lease that shows it as having left.
func (r *Monitor) collect(ctx context.Context, obj kind.Instance, lease *coordinationv1.Lease) error {
	if err := r.recordDrain(ctx, obj); err != nil {
		return err
	}
	objects := client.For(r.env.Client, kind.Untyped(r.Kind))
	requests := []*client.Request{objects.DeleteRequest("", obj.GetName(), client.IfVersion(obj.GetResourceVersion()))}
	if lease != nil {
		leases := client.For(r.env.Client, kind.Lease)
		requests = append(requests, leases.DeleteRequest(lease.Namespace, lease.Name, client.IfVersion(lease.ResourceVersion)))
	}
	_, err := client.Transact(context.WithValue(ctx, fleet.OwnWrite{}, true), r.env.Client, requests...) // its enrollment lasts
	return client.IgnoreNotFound(err)
}

// Verdict is an agent's presence, why it is not present, and when that may change without an event.
type Verdict struct {
	Presence unitstatus.Presence
	Why      string
	Recheck  time.Duration
}

// Trusted reports whether agents have been heard for a whole timeout, so that the silence of one means that it is lost.
func (r *Monitor) Trusted() bool { return r.heartbeats.untilTrusted(time.Now()) == 0 }

// HeardFor returns for how long agents have been heard without a gap, up to the timeout.
func (r *Monitor) HeardFor() time.Duration {
	return r.heartbeats.timeout - r.heartbeats.untilTrusted(time.Now())
}

// Judge returns the verdict on an agent.
func (r *Monitor) Judge(ctx context.Context, name string) (Verdict, error) {
	obj, exists := r.env.Agents.Get("", name)
	if !exists {
		if missing, err := r.isMissing(ctx, name); !missing {
			return Verdict{}, err
		}
		return Verdict{Presence: unitstatus.Gone, Why: "does not exist"}, nil
	}
	lease, _ := r.env.Leases.Get(agentapi.LeaseNamespace, r.LeaseName(name))
	unchanged := r.heartbeats.unchanged(name, lease, time.Now())
	switch {
	case obj.GetDeletionTimestamp() != nil:
		return Verdict{Presence: unitstatus.Gone, Why: "is being deleted"}, nil
	case fleet.Held(lease):
		return Verdict{}, nil
	case lease == nil && unchanged < r.Timeout:
		return Verdict{Recheck: r.Timeout - unchanged}, nil
	case agentapi.StateOf(lease).Left:
		return Verdict{Presence: unitstatus.Gone, Why: "has left"}, nil
	}
	if wait := r.heartbeats.untilTrusted(time.Now()); wait > 0 && (!fleet.Ephemeral(obj) || unchanged < ephemeralPatience*r.Timeout) {
		return Verdict{Presence: unitstatus.Silent, Why: "is lost", Recheck: wait}, nil
	}
	return Verdict{Presence: unitstatus.Lost, Why: "is lost"}, nil
}

// isMissing confirms that an agent has no object. Otherwise the informer is about to report it.
func (r *Monitor) isMissing(ctx context.Context, name string) (bool, error) {
	if valid := (agentapi.ID{Resource: r.Resource, Name: name}).Validate() == nil; !valid {
		return true, nil
	}
	_, err := client.For(r.env.Client, kind.Untyped(r.Kind)).Get(ctx, "", name)
	return apierrors.IsNotFound(err), client.IgnoreNotFound(err)
}

// reconcileMissing handles an agent without an object: it was deleted, never existed, or has joined and not registered yet.
func (r *Monitor) reconcileMissing(ctx context.Context, name string, lease *coordinationv1.Lease, left time.Duration,
) (controller.Result, error) {
	if missing, err := r.isMissing(ctx, name); !missing {
		return controller.Result{}, err
	}
	if fleet.Held(lease) && !fleet.Live(lease) && left > 0 {
		return controller.Result{RequeueAfter: left}, nil
	}
	r.heartbeats.forget(name)
	var err error
	if lease != nil {
		err = client.For(r.env.Client, kind.Lease).Delete(ctx, lease.Namespace, lease.Name, client.IfVersion(lease.ResourceVersion))
	}
	return controller.Result{}, errors.Join(client.IgnoreNotFound(err), r.units.Unbind(ctx, name, "does not exist"))
}

// publish copies an agent's state from its Lease to its object, where users and the scheduler read it.
func (r *Monitor) publish(ctx context.Context, obj kind.Instance, lease *coordinationv1.Lease) error {
	if _, published := obj.GetLabels()[agentapi.ReadyLabel]; !published && fleet.Held(lease) && !fleet.Live(lease) {
		return nil // it is registering, and about to be ready
	}
	state := agentapi.StateOf(lease).WithFloor()
	ready := fleet.Live(lease) && !state.Stopped && obj.GetDeletionTimestamp() == nil
	drains := ""
	if ready && state.Draining {
		drains = "true"
	}
	relabel := func(obj kind.Instance) map[string]string {
		return fleet.With(fleet.With(obj.GetLabels(), agentapi.ReadyLabel, strconv.FormatBool(ready)), agentapi.DrainingLabel, drains)
	}
	if maps.Equal(relabel(obj), obj.GetLabels()) && maps.Equal(annotationsFor(obj, state, ready, time.Now()), obj.GetAnnotations()) {
		return nil
	}
	written, err := client.For(r.env.Client, kind.Untyped(r.Kind)).Mutate(ctx, "", obj.GetName(), func(now kind.Instance) error {
		now.SetAnnotations(annotationsFor(now, state, ready, time.Now()))
		now.SetLabels(relabel(now))
		return nil
	})
	if err == nil {
		r.recordHealth(obj, written)
	}
	if err == nil && ready && !agent.Ready(obj) {
		r.env.Recorder.Event(obj, corev1.EventTypeNormal, "AgentReady", "The agent sends heartbeats")
		r.env.Log.Info("an agent is ready", zap.String("resource", r.Resource), zap.String("name", obj.GetName()), logctx.Field(ctx))
	}
	return err
}
