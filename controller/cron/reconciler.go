package cron

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/controller/internal/runpolicy"
)

const (
	workers     = 5
	maxBackoff  = 10 * time.Second // so that a failure does not delay the next time by much
	maxReplaced = 400              // for one run, since a transaction has at most 500 requests
)

type reconciler struct {
	*declaration
	client          client.Client
	schedules, runs *controller.Informer[kind.Instance]
	owned           controller.Owned[kind.Instance]
	recorder        *controller.Recorder
}

func (d *declaration) register(m *controller.Manager) (err error) {
	if _, ok := m.Client().(client.Transactor); !ok {
		return fmt.Errorf("cron.Schedules needs transactions: %w", client.ErrNotHere)
	}
	schedules, runs := kind.Untyped(d.kind), kind.Untyped(d.runKind)
	r := &reconciler{
		declaration: d, client: m.Client(), recorder: m.Recorder("schedule-controller"),
		schedules: controller.InformerFor(m, schedules), runs: controller.InformerFor(m, runs),
	}
	if r.owned, err = controller.OwnedIn(r.runs); err != nil {
		return err
	}
	matters := func(old, now kind.Instance) bool { return old == nil || now == nil || outcomeOf(old) != outcomeOf(now) }
	cfg := controller.Config{Workers: workers, MaxDelay: maxBackoff}
	_, err = controller.New(m, d.kind.String(), r, cfg, controller.For(schedules), controller.Owns(runs, schedules, matters))
	return err
}

// Reconcile implements controller.Reconciler.
func (r *reconciler) Reconcile(ctx context.Context, key controller.Key) (controller.Result, error) {
	schedule, exists := r.schedules.Get(key.Namespace, key.Name)
	if !exists || schedule.GetDeletionTimestamp() != nil {
		return controller.Result{}, nil
	}
	pending, pruneErr := r.prune(ctx, schedule) // first, since that may free a quota
	result, err := r.advance(ctx, schedule)
	if pending {
		result.RequeueAfter = min(pruneRetry, cmp.Or(result.RequeueAfter, pruneRetry))
	}
	return result, errors.Join(pruneErr, err)
}

// advance starts or skips the run that is due.
func (r *reconciler) advance(ctx context.Context, schedule kind.Instance) (controller.Result, error) {
	spec, status := r.parts(schedule)
	if spec.Suspend {
		return controller.Result{Message: "it is suspended (spec.suspend)"}, nil
	}
	pending, next, err := pendingRuns(spec, status, schedule.GetCreationTimestamp().Time, time.Now())
	if err != nil {
		return controller.Result{}, controller.Terminal(err)
	}
	due := pending.Latest
	result := controller.Result{RequeueAfter: pending.Wait, Message: "the next run is due at " + next.Format(time.RFC3339)}
	switch {
	case due.IsZero() || due.Equal(status.SkippedUntil.Time):
		return result, nil
	case pending.Missed:
		return result, r.skip(ctx, schedule, due)
	}

	// Each run was created along with a write of the schedule, so this makes all of them visible.
	if err := r.runs.WaitWrite(ctx, schedule); err != nil {
		return result, err
	}
	runs, name := r.owned.By(schedule), runName(schedule, due)
	if slices.ContainsFunc(runs, func(run kind.Instance) bool { return run.GetName() == name }) { // after a clock change
		return result, r.commit(ctx, schedule, Status{Last: metav1.NewTime(due)})
	}
	active := slices.DeleteFunc(runs, func(run kind.Instance) bool { return outcomeOf(run) != unfinished })
	replaced, starts := runpolicy.Admit(spec.ConcurrencyPolicy, name, active)
	if !starts {
		result.Message = fmt.Sprintf("the run of %s waits for %s to end (spec.concurrencyPolicy)",
			due.Format(time.RFC3339), active[0].GetName())
		return result, nil
	}
	err = r.start(ctx, schedule, due, replaced)
	staleCache := apierrors.IsConflict(err) || apierrors.IsNotFound(err)
	if err != nil && !staleCache && ctx.Err() == nil {
		r.recorder.Event(schedule, corev1.EventTypeWarning, "FailedCreate", "Creating %s %s failed: %v", r.runKind.Name, name, err)
		err = controller.Reported(err)
	}
	return result, err
}

// skip records a missed time, so that it is reported once, and a longer deadline does not start it after all.
func (r *reconciler) skip(ctx context.Context, schedule kind.Instance, due time.Time) error {
	_, status := r.parts(schedule)
	if err := r.commit(ctx, schedule, Status{Last: status.Last, SkippedUntil: metav1.NewTime(due)}); err != nil {
		return err
	}
	r.recorder.Event(schedule, corev1.EventTypeWarning, "MissSchedule",
		"The run of %s was missed: it could not start before its deadline", due.Format(time.RFC3339))
	return nil
}

func (r *reconciler) start(ctx context.Context, schedule kind.Instance, due time.Time, replaced []kind.Instance) error {
	run, err := r.newRun(schedule, due)
	if err != nil {
		return err
	}
	noteTime(run, due)
	writes := []*client.Request{client.For(r.client, kind.Untyped(r.runKind)).CreateRequest(run)}
	for _, old := range replaced {
		if old.GetDeletionTimestamp() == nil && len(writes) <= maxReplaced {
			writes = append(writes, r.deleteRequest(old))
		}
	}
	return r.commit(ctx, schedule, Status{Last: metav1.NewTime(due)}, writes...)
}

// commit writes a status together with other changes. It fails with a conflict unless the schedule is current.
func (r *reconciler) commit(ctx context.Context, schedule kind.Instance, status Status, writes ...*client.Request) error {
	schedule = r.kind.Copy(schedule)
	_, stored := r.parts(schedule)
	*stored = status
	update := client.For(r.client, kind.Untyped(r.kind)).UpdateStatusRequest(schedule)
	_, err := client.Transact(ctx, r.client, append([]*client.Request{update}, writes...)...)
	return err
}

func (r *reconciler) deleteRequest(run kind.Instance) *client.Request {
	return client.For(r.client, kind.Untyped(r.runKind)).DeleteRequest(run.GetNamespace(), run.GetName(),
		client.IfUID(run.GetUID()), client.Propagation(metav1.DeletePropagationBackground))
}
