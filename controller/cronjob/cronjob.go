package cronjob

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/equality"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/controller/internal/elapsed"
)

// Config configures the CronJob controller.
type Config struct {
	Workers int // number of CronJobs reconciled concurrently; 0 means 5
}

type reconciler struct {
	client   client.Client
	crons    *controller.Informer[*batchv1.CronJob]
	jobs     *controller.Informer[*batchv1.Job]
	owned    controller.Owned[*batchv1.Job]
	recorder *controller.Recorder

	mu   sync.Mutex
	seen map[types.NamespacedName]*memory
}

// memory is the state of a CronJob that is kept between reconciles. It is safe to lose it in a restart.
type memory struct {
	uid      types.UID
	schedule timing
	changed  time.Time // when the schedule was seen to change
	told     []notice  // of the last decision
}

// New registers the CronJob controller with m.
func New(m *controller.Manager, cfg Config) error {
	cfg.Workers = cmp.Or(cfg.Workers, 5)
	r := &reconciler{
		client: m.Client(), recorder: m.Recorder("cronjob-controller"), seen: make(map[types.NamespacedName]*memory),
		crons: controller.InformerFor(m, kind.CronJob), jobs: controller.InformerFor(m, kind.Job),
	}
	var err error
	if r.owned, err = controller.OwnedIn(r.jobs); err != nil {
		return err
	}
	_, err = controller.New(m, "cronjob", r, controller.Config{Workers: cfg.Workers}, controller.For(kind.CronJob), controller.Owns(kind.Job, kind.CronJob))
	return err
}

// Reconcile implements controller.Reconciler.
func (r *reconciler) Reconcile(ctx context.Context, key controller.Key) (controller.Result, error) {
	c, ok := r.crons.Get(key.Namespace, key.Name)
	now := elapsed.Now(ctx)
	m := r.remember(key, c, now.Time)
	if !ok {
		return controller.Result{}, nil
	}
	jobs, err := r.jobsOf(ctx, c)
	if err != nil {
		return controller.Result{}, err
	}
	d := plan(c, jobs, m.changed, now)
	for _, n := range d.notices {
		if !slices.Contains(m.told, n) {
			r.recorder.Event(c, n.kind, n.reason, "%s", n.message)
		}
	}
	m.told = d.notices
	if err := controller.SideBySide(len(d.remove), func(i int) error { return r.delete(ctx, c, d.remove[i]) }); err != nil {
		return controller.Result{}, err
	}
	var startErr error
	if !d.start.IsZero() {
		startErr = r.start(ctx, c, &d)
	}
	return controller.Result{RequeueAfter: d.after, Message: d.message()}, errors.Join(startErr, r.writeStatus(ctx, c, d.status))
}

// remember returns the memory of a CronJob, and records its schedule. c is nil if the CronJob does not exist, which clears the memory.
func (r *reconciler) remember(key controller.Key, c *batchv1.CronJob, now time.Time) *memory {
	r.mu.Lock()
	defer r.mu.Unlock()
	if c == nil {
		delete(r.seen, key)
		return nil
	}
	m, schedule := r.seen[key], timingOf(c)
	switch {
	case m == nil || m.uid != c.UID:
		m = &memory{uid: c.UID}
		r.seen[key] = m
	case m.schedule != schedule:
		m.changed = now
	}
	m.schedule = schedule
	return m
}

// jobsOf returns the Jobs that a CronJob controls, and those that its status lists as active. Jobs that are missing from the cache are read
// from the API server, since the status may be newer.
func (r *reconciler) jobsOf(ctx context.Context, c *batchv1.CronJob) ([]*batchv1.Job, error) {
	jobs := r.owned.By(c)
	for _, ref := range c.Status.Active {
		if slices.ContainsFunc(jobs, func(j *batchv1.Job) bool { return j.UID == ref.UID }) {
			continue
		}
		j, err := client.For(r.client, kind.Job).Get(ctx, c.Namespace, ref.Name)
		switch {
		case err == nil && j.UID == ref.UID:
			jobs = append(jobs, j)
		case client.IgnoreNotFound(err) != nil:
			return nil, err
		}
	}
	return jobs, nil
}

func (r *reconciler) delete(ctx context.Context, c *batchv1.CronJob, j *batchv1.Job) error {
	err := client.For(r.client, kind.Job).Delete(ctx, j.Namespace, j.Name, client.IfUID(j.UID), client.Propagation(metav1.DeletePropagationBackground))
	switch {
	case err == nil:
		r.recorder.Event(c, corev1.EventTypeNormal, "SuccessfulDelete", "Deleted job %s", j.Name)
	case !apierrors.IsNotFound(err) && !apierrors.IsConflict(err): // a conflict means that the Job was replaced
		r.recorder.Event(c, corev1.EventTypeWarning, "FailedDelete", "Deleting job %s failed: %v", j.Name, err)
		return controller.Reported(err)
	}
	ctx, cancel := context.WithTimeout(ctx, controller.ViewTimeout)
	defer cancel()
	_, err = r.jobs.WaitFor(ctx, j.Namespace, j.Name, func(now *batchv1.Job, exists bool) bool {
		return !exists || now.UID != j.UID || now.DeletionTimestamp != nil
	})
	return err
}

// start creates the Job for the run that is due, and adds it to the status.
func (r *reconciler) start(ctx context.Context, c *batchv1.CronJob, d *decision) error {
	j, err := client.For(r.client, kind.Job).Create(ctx, newJob(c, d.start))
	switch {
	case err == nil:
		r.recorder.Event(c, corev1.EventTypeNormal, "SuccessfulCreate", "Created job %s", j.Name)
	case apierrors.HasStatusCause(err, corev1.NamespaceTerminatingCause):
		return nil // the CronJob is being deleted too
	case apierrors.IsAlreadyExists(err): // its creator was interrupted before it wrote the status
		if j, err = client.For(r.client, kind.Job).Get(ctx, c.Namespace, jobName(c, d.start)); err != nil {
			return err
		}
		if !controller.OwnedBy(j, c) {
			r.recorder.Event(c, corev1.EventTypeWarning, "FailedCreate", "Error creating job: %s exists and is not of this CronJob", j.Name)
			return nil
		}
	default:
		r.recorder.Event(c, corev1.EventTypeWarning, "FailedCreate", "Error creating job: %v", err)
		return controller.Reported(fmt.Errorf("create the job of %s: %w", utc(d.start), err))
	}
	if !refers(d.status.Active, j.UID) {
		d.status.Active = append(d.status.Active, corev1.ObjectReference{
			APIVersion: kind.Job.Kind().APIVersion(), Kind: kind.Job.Kind().Name, Namespace: j.Namespace, Name: j.Name, UID: j.UID, ResourceVersion: j.ResourceVersion,
		})
	}
	d.status.LastScheduleTime = &metav1.Time{Time: d.start}
	return r.jobs.WaitWrite(ctx, j)
}

// writeStatus writes only if the CronJob is unchanged since the decision. When it returns, the cache shows the write.
func (r *reconciler) writeStatus(ctx context.Context, c *batchv1.CronJob, status batchv1.CronJobStatus) error {
	if equality.Semantic.DeepEqual(c.Status, status) {
		return nil
	}
	next := kind.CronJob.Copy(c)
	next.Status = status
	out, err := client.For(r.client, kind.CronJob).UpdateStatus(ctx, next)
	if err != nil {
		return client.IgnoreNotFound(err)
	}
	return r.crons.WaitWrite(ctx, out)
}
