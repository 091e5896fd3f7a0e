package agents

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"slices"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/internal/agentapi"
	"github.com/keelson-dev/keelson/internal/cluster/agents/fleet"
	"github.com/keelson-dev/keelson/internal/rungroup"
	"github.com/keelson-dev/keelson/internal/syncmap"
)

// expiry archives and deletes ended units, and deletes the saved logs of deleted ones. It is a controller of its own, so that a slow
// Archive delays no running unit.
type expiry struct {
	*declared
	client    client.Client
	units     *controller.Informer[kind.Instance]
	lifecycle *lifecycle
	queue     *controller.Controller
	early     syncmap.Map // by controller.Key, the UIDs of the units that exceed the bound of their set
}

func (d *declared) addExpiry(m *controller.Manager, units *controller.Informer[kind.Instance], l *lifecycle) (_ *expiry, err error) {
	r := &expiry{declared: d, lifecycle: l, client: m.Client(), units: units}
	r.queue, err = controller.New(m, "unitexpiry-"+d.Units.String(), r, controller.Config{Workers: 4, MaxDelay: time.Minute},
		controller.For(kind.Untyped(d.Units), func(_, now kind.Instance) bool { return now == nil || d.status(now).Ended() }))
	m.Add(r)
	return r, err
}

// expireEarly implements unitset.Pool.Expire. A repeated call does not shorten the back-off after a failure of Archive.
func (r *expiry) expireEarly(unit kind.Instance) {
	key := controller.KeyOf(unit)
	if previous, _ := r.early.Swap(key, unit.GetUID()); previous != unit.GetUID() {
		r.queue.Enqueue(key)
	}
}

// Run finds the saved logs whose units were deleted while no controller ran, or while they were being saved.
func (r *expiry) Run(ctx context.Context) error {
	for {
		for _, key := range r.savedLogs(ctx) {
			if _, exists := r.units.Get(key.Namespace, key.Name); !exists {
				r.queue.Enqueue(key)
			}
		}
		if !rungroup.Sleep(ctx, time.Hour) {
			return nil
		}
	}
}

// Reconcile implements controller.Reconciler.
func (r *expiry) Reconcile(ctx context.Context, key controller.Key) (controller.Result, error) {
	unit, exists := r.units.Get(key.Namespace, key.Name)
	if !exists {
		r.early.Delete(key)
		return controller.Result{}, r.deleteSavedLog(ctx, key)
	}
	s, keep := r.status(unit), r.declaration.ExpireAfter
	if keep == 0 || !s.Ended() || s.EndedAt == nil || unit.GetDeletionTimestamp() != nil {
		return controller.Result{}, nil
	}
	if uid, _ := r.early.Load(key); uid == unit.GetUID() {
		keep = 0
	} else if r.view.InSet(unit) {
		keep = max(keep, r.view.Sets.Retention(unit))
	}
	if left := time.Until(s.EndedAt.Add(keep)); left > 0 {
		return controller.Result{RequeueAfter: left}, nil
	}
	if needs, _ := r.needs(unit); r.lifecycle.gangIsUnfinished(key.Namespace, needs.Gang) {
		return controller.Result{RequeueAfter: time.Minute, Message: "the rest of its gang may need it to be placed again"}, nil
	}
	if err := r.archive(ctx, unit); err != nil {
		return controller.Result{}, fmt.Errorf("archive: %w", err)
	}
	err := client.For(r.client, kind.Untyped(r.Units)).Delete(ctx, key.Namespace, key.Name, client.IfUID(unit.GetUID()))
	return controller.Result{}, client.IgnoreNotFound(err)
}

func (r *expiry) archive(ctx context.Context, unit kind.Instance) (err error) {
	if r.declaration.Archive == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, 10*time.Minute)
	defer cancel()
	log, err := r.wholeLog(ctx, unit)
	if err != nil {
		return fmt.Errorf("read the log: %w", err)
	}
	defer func() { _ = log.Close() }()
	defer fleet.Catch("Archive", &err)
	return r.declaration.Archive(ctx, r.Units.Copy(unit), log)
}

// wholeLog returns a unit's log from its agent. It settles for the saved part only if the agent is lost or does not have the log.
func (r *expiry) wholeLog(ctx context.Context, unit kind.Instance) (io.ReadCloser, error) {
	if name := r.agentOf(unit); name != "" {
		user := authn.System("kube-controller-manager")
		log, err := r.forward(ctx, http.MethodGet, "log", &kind.Call{Object: unit, User: user.Info()})
		if err == nil {
			return log, nil
		}
		lease, leaseErr := r.pools.Leases().Get(ctx, agentapi.LeaseNamespace, r.view.LeaseName(name))
		if client.IgnoreNotFound(leaseErr) != nil {
			return nil, leaseErr
		}
		if leaseErr == nil && fleet.Live(lease) && slices.Contains(agentapi.StateOf(lease).Runs, r.Units.String()) &&
			!apierrors.IsNotFound(err) {
			return nil, err
		}
	}
	log, err := r.savedLog(ctx, unit, -1)
	if log == nil {
		log = http.NoBody
	}
	return log, err
}
