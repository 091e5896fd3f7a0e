package agent

import (
	"context"
	"errors"
	"fmt"
	"time"

	"go.uber.org/zap"
	coordinationv1 "k8s.io/api/coordination/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/agentapi"
	"github.com/keelson-dev/keelson/internal/rungroup"
)

const (
	retryDelay  = 2 * time.Second // the longest pause after a heartbeat that failed
	minPatience = 5 * time.Second // a heartbeat may take this long, or one interval
	stopTimeout = 2 * time.Second // how long an agent that stops tries to report that
)

// heartbeat is the state of the loop that renews the agent's Lease.
type heartbeat struct {
	*Agent
	registered bool
	interval   time.Duration // a quarter of the timeout, which the control plane writes into the Lease
}

func (a *Agent) sendHeartbeats(ctx context.Context) error {
	h := heartbeat{Agent: a, interval: retryDelay}
	failures := rungroup.NewFailures(a.cfg.Logger)
	defer func() {
		if ctx.Err() != nil && h.registered {
			h.reportStop(ctx)
		}
	}()
	for {
		next := time.Now()
		err := h.send(ctx)
		switch {
		case ctx.Err() != nil:
			return nil
		case errors.Is(err, ErrRemoved):
			return err
		case apierrors.IsUnauthorized(err) && h.identity.Rejected(ctx):
			return ErrRevoked
		case !h.registered && (apierrors.IsInvalid(err) || apierrors.IsBadRequest(err)):
			return fmt.Errorf("register Config.Object: %w", err)
		case err != nil:
			next = time.Now().Add(min(h.interval, retryDelay))
		default:
			next = next.Add(h.interval)
		}
		failures.Report("heartbeat", err)
		if !rungroup.Sleep(ctx, time.Until(next)) {
			return nil
		}
	}
}

func (h *heartbeat) send(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, max(h.interval, minPatience))
	defer cancel()
	leases := client.For(h.Client(), kind.Lease)
	write := leases.Update
	lease, err := leases.Get(ctx, agentapi.LeaseNamespace, h.id.Lease())
	switch {
	case apierrors.IsNotFound(err):
		write, lease = leases.Create, &coordinationv1.Lease{ObjectMeta: metav1.ObjectMeta{Namespace: agentapi.LeaseNamespace, Name: h.id.Lease()}}
	case err != nil:
		return err
	case lease.Spec.HolderIdentity == nil || *lease.Spec.HolderIdentity != h.id.Instance:
		return fmt.Errorf("%w: another agent has joined under its name; to join again, use a token and an empty DataDir", ErrRemoved)
	}
	if err := h.checkObject(ctx); err != nil {
		return err
	}
	lease.Spec.RenewTime = new(metav1.NowMicro())
	delete(lease.Annotations, agentapi.AddressAnnotation)
	if h.address != "" {
		metav1.SetMetaDataAnnotation(&lease.ObjectMeta, agentapi.AddressAnnotation, h.address)
	}
	if lease, err = write(ctx, lease); err != nil {
		return err
	}
	if seconds := lease.Spec.LeaseDurationSeconds; seconds != nil {
		h.interval = time.Duration(*seconds) * time.Second / 4
	}
	return nil
}

// reportStop makes the agent not ready at once, so that it gets no new units. Its present ones stay until its Lease expires.
func (h *heartbeat) reportStop(ctx context.Context) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), stopTimeout)
	defer cancel()
	_, err := client.For(h.Client(), kind.Lease).Mutate(ctx, agentapi.LeaseNamespace, h.id.Lease(), func(l *coordinationv1.Lease) error {
		agentapi.MarkStopped(l)
		return nil
	})
	if client.IgnoreNotFound(err) != nil {
		h.cfg.Logger.Info("cannot report that the agent stops; it may get new units until its timeout", zap.Error(err))
	}
}

// checkObject registers the agent's object the first time, and afterwards notices its deletion.
func (h *heartbeat) checkObject(ctx context.Context) error {
	objects := client.For(h.Client(), kind.Untyped(h.cfg.Kind))
	stored, err := objects.Get(ctx, "", h.id.Name)
	switch missing := apierrors.IsNotFound(err); {
	case h.registered && missing:
		return fmt.Errorf("%w: its object was deleted", ErrRemoved)
	case h.registered:
		return err
	case missing:
		stored, err = objects.Create(ctx, h.cfg.Object)
	}
	if err == nil {
		err = h.reportStatus(ctx, stored)
	}
	h.registered = err == nil
	return err
}
