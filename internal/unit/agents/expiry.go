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
	"github.com/keelson-dev/keelson/internal/collection/syncmap"
	"github.com/keelson-dev/keelson/internal/rungroup"
	"github.com/keelson-dev/keelson/internal/telemetry/origin"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
	"github.com/keelson-dev/keelson/internal/unit/agents/fleet"
	"github.com/keelson-dev/keelson/internal/unit/logstream"
	"github.com/keelson-dev/keelson/internal/unit/unitset"
)

// expiry archives and deletes ended units, and deletes the saved logs of deleted ones. It is a separate controller, so that a slow Archive
// delays no running unit.
type expiry struct {
	*declared
	client    client.Client
	units     *controller.Informer[kind.Instance]
	owned     ownedUnits
	lifecycle *lifecycle
	queue     *controller.Controller
	early     unitMarks // they exceed the bound of their set
	recorded  unitMarks // no array needs to record them any more, and they are archived now
	archived  unitMarks // the cache may not show that yet
}

// unitMarks is a set of units. It has their UIDs by controller.Key.
type unitMarks struct{ syncmap.Map }

// add marks a unit, and reports whether it was not marked before.
func (m *unitMarks) add(unit kind.Instance) bool {
	previous, _ := m.Swap(controller.KeyOf(unit), unit.GetUID())
	return previous != unit.GetUID()
}

func (m *unitMarks) has(unit kind.Instance) bool {
	uid, _ := m.Load(controller.KeyOf(unit))
	return uid == unit.GetUID()
}

func (d *declared) addExpiry(m *controller.Manager, units *controller.Informer[kind.Instance], l *lifecycle) (_ *expiry, err error) {
	r := &expiry{declared: d, lifecycle: l, client: m.Client(), units: units}
	if r.owned, err = d.newOwnedUnits(m, units); err != nil {
		return nil, err
	}
	r.queue, err = controller.New(m, "unitexpiry-"+d.Units.String(), r, controller.Config{Workers: 4, MaxDelay: time.Minute},
		controller.For(kind.Untyped(d.Units), func(_, now kind.Instance) bool { return now == nil || d.status(now).Ended() }))
	if err != nil {
		return nil, err
	}
	m.Add(r)
	d.expiry.Store(r)
	return r, nil
}

// expireEarly implements unitset.Pool.Expire. A repeated call does not shorten the back-off after a failure of Archive.
func (r *expiry) expireEarly(unit kind.Instance) {
	if r.early.add(unit) {
		r.queue.Enqueue(controller.KeyOf(unit))
	}
}

// archiveEarly likewise implements unitset.Pool.Archive.
func (r *expiry) archiveEarly(unit kind.Instance) {
	if r.recorded.add(unit) {
		r.queue.Enqueue(controller.KeyOf(unit))
	}
}

// awaitsArchive reports whether the application has yet to get a unit, or one of its attempts.
func (r *expiry) awaitsArchive(unit kind.Instance) bool {
	return (r.declaration.Archive != nil && !unitset.Archived(unit) && unit.GetDeletionTimestamp() == nil) || r.owesAttempt(unit)
}

// requestArchive has an ended unit archived before it expires. That removes its array's finalizer, so it waits for the array.
func (r *expiry) requestArchive(unit kind.Instance) {
	if r.declaration.Archive != nil && r.status(unit).Ended() && !slices.Contains(unit.GetFinalizers(), agentapi.RecordFinalizer) {
		r.archiveEarly(unit)
	}
}

// Run finds the saved logs whose units were deleted while no controller ran, or while they were being saved.
func (r *expiry) Run(ctx context.Context) error {
	for {
		for _, key := range r.savedLogs(ctx, logSlots[:]...) {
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
		r.recorded.Delete(key)
		r.archived.Delete(key)
		return controller.Result{}, r.deleteSavedLogs(ctx, key)
	}
	s, keep := r.status(unit), r.declaration.ExpireAfter
	expires := keep != 0 && s.Ended() && s.EndedAt != nil
	if !expires || unit.GetDeletionTimestamp() != nil || r.owesAttempt(unit) {
		return controller.Result{}, nil
	}
	if r.recorded.has(unit) && !unitset.Archived(unit) {
		if err := r.archiveAndKeep(ctx, unit); err != nil {
			return controller.Result{}, err
		}
	}
	if r.early.has(unit) {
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
	if err := r.archiveOnce(ctx, unit); err != nil {
		return controller.Result{}, err
	}
	ctx, cancel := rungroup.Finishing(origin.WithReason(ctx, "it has expired"))
	defer cancel()
	err := client.For(r.client, kind.Untyped(r.Units)).Delete(ctx, key.Namespace, key.Name, client.IfUID(unit.GetUID()))
	return controller.Result{}, client.IgnoreNotFound(err)
}

// archiveOnce calls Units.Archive, unless the unit is already archived.
func (r *expiry) archiveOnce(ctx context.Context, unit kind.Instance) error {
	if r.declaration.Archive == nil || r.archived.has(unit) || unitset.Archived(unit) {
		return nil
	}
	err := r.archive(ctx, "Archive", r.declaration.Archive, unit)
	if err == nil {
		r.archived.add(unit)
	}
	return err
}

// archiveAndKeep archives a unit before it expires, and records that in the unit.
func (r *expiry) archiveAndKeep(ctx context.Context, unit kind.Instance) error {
	if err := r.archiveOnce(ctx, unit); err != nil {
		return err
	}
	ctx, cancel := rungroup.Finishing(ctx)
	defer cancel()
	_, err := client.For(r.client, kind.Untyped(r.Units)).Mutate(ctx, unit.GetNamespace(), unit.GetName(), func(now kind.Instance) error {
		if now.GetUID() == unit.GetUID() {
			unitset.MarkArchived(now)
		}
		return nil
	})
	return client.IgnoreNotFound(err)
}

type archiveFunc = func(ctx context.Context, unit kind.Instance, log io.Reader) error

// archive passes a unit and its log to a function of the application.
func (d *declared) archive(ctx context.Context, name string, function archiveFunc, unit kind.Instance) (err error) {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Minute)
	defer cancel()
	log, err := d.wholeLog(ctx, unit)
	if err != nil {
		return fmt.Errorf("archive: read the log: %w", err)
	}
	defer func() { _ = log.Close() }()
	defer fleet.Catch(name, &err)
	if err := function(ctx, d.Units.Copy(unit), log); err != nil {
		return fmt.Errorf("archive: %w", err)
	}
	return nil
}

// wholeLog returns a unit's log from its agent. It falls back to the saved part only if the agent is lost or does not have the log.
func (d *declared) wholeLog(ctx context.Context, unit kind.Instance) (io.ReadCloser, error) {
	if name := d.agentOf(unit); name != "" {
		user := authn.System("kube-controller-manager")
		log, err := d.forward(ctx, http.MethodGet, "log", &kind.Call{Object: unit, User: user.Info()})
		if err == nil {
			return log, nil
		}
		lease, leaseErr := d.pools.Leases().Get(ctx, agentapi.LeaseNamespace, d.view.LeaseName(name))
		if client.IgnoreNotFound(leaseErr) != nil {
			return nil, leaseErr
		}
		agentMayHaveLog := leaseErr == nil && fleet.Live(lease) && slices.Contains(agentapi.StateOf(lease).Runs, d.Units.String())
		if agentMayHaveLog && !apierrors.IsNotFound(err) {
			return nil, err
		}
	}
	log, err := d.lastLog(ctx, unit)
	if log == nil {
		return http.NoBody, err
	}
	return log.open(logstream.Options{TailBytes: -1})
}
