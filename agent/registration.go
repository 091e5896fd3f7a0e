package agent

import (
	"context"
	"fmt"
	"time"

	"go.uber.org/zap"
	coordinationv1 "k8s.io/api/coordination/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/labels"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
)

// checkObject returns the agent's object. The first call creates the object, and later calls detect its deletion.
func (h *heartbeat) checkObject(ctx context.Context) (kind.Instance, error) {
	objects := client.For(h.Client(), kind.Untyped(h.cfg.Kind))
	stored, err := objects.Get(ctx, "", h.id.Name)
	missing := apierrors.IsNotFound(err)
	deleted := missing && h.registered
	if deleted && h.cfg.Ephemeral && h.mayHaveBeenLost() {
		h.cfg.Logger.Warn("the ephemeral agent was lost and its object deleted; registering again")
		h.registered = false
	}
	switch {
	case h.registered && missing:
		return nil, fmt.Errorf("%w: its object was deleted", ErrRemoved)
	case h.registered:
		return stored, err
	case missing:
		stored, err = objects.Create(ctx, h.cfg.Object)
	}
	if err == nil && h.cfg.Ephemeral != (stored.GetLabels()[agentapi.EphemeralLabel] == "true") {
		return nil, apierrors.NewBadRequest(fmt.Sprintf("Ephemeral is %t, unlike the label %s of the existing object: change one of them, "+
			"or delete the object and join with a token", h.cfg.Ephemeral, agentapi.EphemeralLabel))
	}
	return stored, err
}

// mayHaveBeenLost reports whether nearly a timeout has passed since the last heartbeat that left the agent registered.
func (h *heartbeat) mayHaveBeenLost() bool {
	if s := h.confirmed; s != nil {
		return s.remaining(s.id) <= 0
	}
	return time.Since(h.written) > 3*h.interval
}

// writeLease creates or updates the Lease. To register, it applies the status of Config.Object in the same transaction.
func (h *heartbeat) writeLease(ctx context.Context, lease *coordinationv1.Lease, stored kind.Instance) (*coordinationv1.Lease, error) {
	leases := client.For(h.Client(), kind.Lease)
	write, request := leases.Update, leases.UpdateRequest(lease)
	if lease.ResourceVersion == "" {
		write, request = leases.Create, leases.CreateRequest(lease)
	}
	if (h.registered && !h.overwritten) || !h.cfg.Kind.Status {
		return write(ctx, lease)
	}
	status, err := h.prepareStatus(ctx, stored)
	if err != nil {
		return nil, err
	}
	responses, err := client.Transact(ctx, h.Client(), request, status)
	if err != nil {
		return nil, err
	}
	return responses[0].Object.(*coordinationv1.Lease), nil
}

// warnOfIgnoredLabels reports the labels of Config.Object that the stored object lacks. An agent may not change its labels.
func (a *Agent) warnOfIgnoredLabels(stored kind.Instance) {
	ignored := labels.Set{}
	for key, value := range a.cfg.Object.GetLabels() {
		if current, ok := stored.GetLabels()[key]; !ok || current != value {
			ignored[key] = value
		}
	}
	if len(ignored) > 0 {
		a.cfg.Logger.Warn("the agent's labels differ from its object's, and apply only to the first registration: "+
			"change the object's with kubectl label", zap.String("ignored", ignored.String()))
	}
}

// instance returns the instance in the current certificate. It can change when the agent replaces an expired one.
func (a *Agent) instance() string {
	id, _ := agentapi.Parse(a.id.User(), a.identity.Groups())
	return id.Instance
}

// followIdentity makes the heartbeats follow the client certificate.
func (h *heartbeat) followIdentity() {
	if h.identity.Expired() {
		h.dialog.Close() // it would keep the name in use, which a new enrollment needs
	}
	if instance := h.instance(); instance != h.holder {
		h.holder, h.renewed, h.writer = instance, 0, 0 // the enrollment has reset the Lease
	}
}
