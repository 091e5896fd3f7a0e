package daemonset

import (
	"context"
	"errors"
	"slices"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/equality"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/controller/internal/elapsed"
	"github.com/keelson-dev/keelson/controller/internal/podset"
)

// Config adjusts the controller.
type Config struct {
	Workers int // how many DaemonSets are reconciled side by side; 0 means 2
	Burst   int // how many pods one reconcile creates or deletes at most; 0 means 250
}

type reconciler struct {
	client    client.Client
	sets      *controller.Informer[*appsv1.DaemonSet]
	nodes     *controller.Informer[*corev1.Node]
	pods      *podset.PodsOf[*appsv1.DaemonSet]
	revisions *podset.RevisionsOf[*appsv1.DaemonSet]
	burst     int
	backoff   backoff
}

// New registers the controller with a manager.
func New(m *controller.Manager, cfg Config) error {
	if cfg.Workers == 0 {
		cfg.Workers = 2
	}
	if cfg.Burst == 0 {
		cfg.Burst = 250
	}
	r := &reconciler{client: m.Client(), burst: cfg.Burst, sets: controller.InformerFor(m, kind.DaemonSet), nodes: controller.InformerFor(m, kind.Node)}
	var err error
	if r.pods, err = podset.NewPodsOf(m, kind.DaemonSet, m.Recorder("daemonset-controller")); err != nil {
		return err
	}
	if r.revisions, err = podset.NewRevisionsOf(m, kind.DaemonSet); err != nil {
		return err
	}
	_, err = controller.New(m, "daemonset", r, controller.Config{Workers: cfg.Workers},
		controller.For(kind.DaemonSet), controller.Owns(kind.Pod, kind.DaemonSet),
		controller.Owns(kind.ControllerRevision, kind.DaemonSet, controller.Where(func(_, now *appsv1.ControllerRevision) bool { return now == nil })),
		controller.Watches(kind.Pod, r.pods.Adopters(r.sets, func(ds *appsv1.DaemonSet) *metav1.LabelSelector { return ds.Spec.Selector })),
		controller.Watches(kind.Node, r.all, controller.Where(placeChanged)))
	return err
}

// all are the keys of all sets: each may want the node.
func (r *reconciler) all(*corev1.Node) []controller.Key {
	var keys []controller.Key
	for _, ds := range r.sets.List() {
		keys = append(keys, controller.KeyOf(ds))
	}
	return keys
}

// placeChanged lets through what decides where pods go; nodes report their status all the time.
func placeChanged(old, new *corev1.Node) bool {
	return old == nil || new == nil || !equality.Semantic.DeepEqual(old.Labels, new.Labels) || !equality.Semantic.DeepEqual(old.Spec.Taints, new.Spec.Taints)
}

// Reconcile implements controller.Reconciler.
func (r *reconciler) Reconcile(ctx context.Context, key controller.Key) (controller.Result, error) {
	ds, ok := r.sets.Get(key.Namespace, key.Name)
	if !ok || ds.DeletionTimestamp != nil {
		r.backoff.forget(key)
		return controller.Result{}, nil
	}
	pods, err := r.pods.Claim(ctx, ds, ds.Spec.Selector)
	if err != nil {
		return controller.Result{}, err
	}
	if err := r.revisions.Adopt(ctx, ds, ds.Spec.Selector); err != nil {
		return controller.Result{}, err
	}
	var collisions int32
	if ds.Status.CollisionCount != nil {
		collisions = *ds.Status.CollisionCount
	}
	revisions, collisions, err := r.revisions.Note(ctx, ds, &ds.Spec.Template, collisions)
	if err != nil {
		return controller.Result{}, err
	}
	hash := revisions[len(revisions)-1].Labels[appsv1.ControllerRevisionHashLabelKey]
	now := elapsed.Now(ctx)
	d := plan(ds, r.nodes.List(), pods, hash, r.backoff.left(ds, now.Time), now)
	create, remove := d.create[:min(len(d.create), r.burst)], d.remove[:min(len(d.remove), r.burst)]
	for _, p := range remove {
		if p.Status.Phase == corev1.PodFailed {
			r.backoff.replace(ds, nodeOf(p), now.Time)
		}
	}
	err = errors.Join(
		r.pods.Delete(ctx, ds, remove),
		r.pods.Create(ctx, ds, len(create), func(i int) *corev1.Pod { return newPod(ds, hash, create[i]) }),
	)
	if err == nil {
		err = r.revisions.Prune(ctx, revisions, ds.Spec.RevisionHistoryLimit, func(c *appsv1.ControllerRevision) bool {
			return slices.ContainsFunc(pods, func(p *corev1.Pod) bool {
				return p.Labels[appsv1.ControllerRevisionHashLabelKey] == c.Labels[appsv1.ControllerRevisionHashLabelKey]
			})
		})
	}
	if collisions > 0 {
		d.status.CollisionCount = &collisions
	}
	return controller.Result{RequeueAfter: d.again, Message: waitsFor(ds, &d, pods)}, errors.Join(err, r.write(ctx, ds, &d.status))
}

func (r *reconciler) write(ctx context.Context, ds *appsv1.DaemonSet, status *appsv1.DaemonSetStatus) error {
	if equality.Semantic.DeepEqual(&ds.Status, status) {
		return nil
	}
	return controller.WriteStatus(ctx, r.client, kind.DaemonSet, ds, func(now *appsv1.DaemonSet) { now.Status = *status })
}
