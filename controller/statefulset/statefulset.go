package statefulset

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/equality"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/controller/internal/elapsed"
	"github.com/keelson-dev/keelson/controller/internal/podset"
)

// Config adjusts the controller.
type Config struct {
	Workers int // how many StatefulSets are reconciled side by side; 0 means 4
}

type reconciler struct {
	client    client.Client
	sets      *controller.Informer[*appsv1.StatefulSet]
	pods      *podset.PodsOf[*appsv1.StatefulSet]
	revisions *podset.RevisionsOf[*appsv1.StatefulSet]
	claims    *controller.Informer[*corev1.PersistentVolumeClaim]
	recorder  *controller.Recorder
}

// New registers the controller with a manager.
func New(m *controller.Manager, cfg Config) error {
	if cfg.Workers == 0 {
		cfg.Workers = 4
	}
	r := &reconciler{
		client: m.Client(), sets: controller.InformerFor(m, kind.StatefulSet), claims: controller.InformerFor(m, kind.PersistentVolumeClaim),
		recorder: m.Recorder("statefulset-controller"),
	}
	var err error
	if r.pods, err = podset.NewPodsOf(m, kind.StatefulSet, r.recorder); err != nil {
		return err
	}
	if r.revisions, err = podset.NewRevisionsOf(m, kind.StatefulSet); err != nil {
		return err
	}
	_, err = controller.New(m, "statefulset", r, controller.Config{Workers: cfg.Workers},
		controller.For(kind.StatefulSet), controller.Owns(kind.Pod, kind.StatefulSet),
		controller.Owns(kind.ControllerRevision, kind.StatefulSet, controller.Where(func(_, now *appsv1.ControllerRevision) bool { return now == nil })),
		controller.Watches(kind.Pod, r.pods.Adopters(r.sets, func(s *appsv1.StatefulSet) *metav1.LabelSelector { return s.Spec.Selector })),
		controller.Watches(kind.PersistentVolumeClaim, r.claimants))
	return err
}

// Reconcile implements controller.Reconciler.
func (r *reconciler) Reconcile(ctx context.Context, key controller.Key) (controller.Result, error) {
	set, ok := r.sets.Get(key.Namespace, key.Name)
	if !ok || set.DeletionTimestamp != nil {
		return controller.Result{}, nil
	}
	pods, err := r.pods.Claim(ctx, set, set.Spec.Selector)
	if err != nil {
		return controller.Result{}, err
	}
	if err := r.revisions.Adopt(ctx, set, set.Spec.Selector); err != nil {
		return controller.Result{}, err
	}
	var collisions int32
	if set.Status.CollisionCount != nil {
		collisions = *set.Status.CollisionCount
	}
	revisions, collisions, err := r.revisions.Note(ctx, set, &set.Spec.Template, collisions)
	if err != nil {
		return controller.Result{}, err
	}
	named := func(name string) int {
		return slices.IndexFunc(revisions, func(c *appsv1.ControllerRevision) bool { return c.Name == name })
	}
	updated := revisions[len(revisions)-1].Name
	current := set.Status.CurrentRevision
	if named(current) < 0 {
		current = updated
	}
	d := plan(set, pods, current, updated, elapsed.Now(ctx))
	d.status.CollisionCount = &collisions
	for _, p := range pods { // somebody may have deleted what they wait for
		if p.Spec.NodeName == "" && p.DeletionTimestamp == nil {
			err = errors.Join(err, r.claim(ctx, set, p))
		}
		if !slices.Contains(d.retire, p) {
			err = errors.Join(err, r.setClaimOwners(ctx, set, p))
		}
	}
	err = errors.Join(err, r.carryOut(ctx, set, &d, func(name string) *appsv1.ControllerRevision { return revisions[named(name)] }))
	if err == nil {
		err = r.revisions.Prune(ctx, revisions, set.Spec.RevisionHistoryLimit, func(c *appsv1.ControllerRevision) bool {
			return c.Name == d.status.CurrentRevision || slices.ContainsFunc(pods, func(p *corev1.Pod) bool { return revisionOf(p) == c.Name })
		})
	}
	return controller.Result{RequeueAfter: d.again, Message: waitsFor(set, &d, pods)}, errors.Join(err, r.write(ctx, set, &d.status))
}

// carryOut deletes and makes pods, with their claims.
func (r *reconciler) carryOut(ctx context.Context, set *appsv1.StatefulSet, d *decision, revision func(name string) *appsv1.ControllerRevision) error {
	for _, p := range d.retire {
		if err := r.setClaimOwners(ctx, set, p); err != nil {
			return err
		}
	}
	if err := r.pods.Delete(ctx, set, slices.Concat(d.remove, d.retire)); err != nil {
		return err
	}
	var made []*corev1.Pod
	var unclaimed error // of pods whose turn comes when they can have their claims; the others don't wait for them
	for _, c := range d.create {
		t, err := podset.RevisionTemplate(revision(c.revision))
		if err != nil {
			return err
		}
		pod := newPod(set, t, c.ordinal, c.revision)
		if err := r.claim(ctx, set, pod); err != nil {
			unclaimed = errors.Join(unclaimed, err)
			continue
		}
		made = append(made, pod)
	}
	return errors.Join(unclaimed, r.pods.Create(ctx, set, len(made), func(i int) *corev1.Pod { return made[i] }))
}

// claimants are the sets that a claim may belong to, by its name.
func (r *reconciler) claimants(c *corev1.PersistentVolumeClaim) []controller.Key {
	var keys []controller.Key
	for _, set := range r.sets.InNamespace(c.Namespace) {
		if slices.ContainsFunc(set.Spec.VolumeClaimTemplates, func(t corev1.PersistentVolumeClaim) bool {
			return strings.HasPrefix(c.Name, t.Name+"-"+set.Name+"-")
		}) {
			keys = append(keys, controller.KeyOf(set))
		}
	}
	return keys
}

// claim makes the claims of a pod that are not there. None is asked for that is: the quota may be used up. One that is going, or goes with
// an earlier pod of that name, would leave the pod without a volume, and is waited for.
func (r *reconciler) claim(ctx context.Context, set *appsv1.StatefulSet, pod *corev1.Pod) error {
	for _, c := range claims(set, pod.Name) {
		if now, ok := r.claims.Get(c.Namespace, c.Name); ok {
			owner := controller.OwnerOf(now)
			if now.DeletionTimestamp != nil || owner != nil && owner.Kind == kind.Pod.Kind().Name && owner.Name == pod.Name && owner.UID != pod.UID {
				return fmt.Errorf("pod %s waits until its old claim %s is deleted", pod.Name, c.Name)
			}
			continue
		}
		_, err := client.For(r.client, kind.PersistentVolumeClaim).Create(ctx, c.PersistentVolumeClaim)
		switch {
		case err == nil:
			r.recorder.Event(set, corev1.EventTypeNormal, "SuccessfulCreate", "create Claim %s Pod %s in StatefulSet %s success", c.Name, pod.Name, set.Name)
		case !apierrors.IsAlreadyExists(err):
			r.recorder.Event(set, corev1.EventTypeWarning, "FailedCreate", "create Claim %s for Pod %s in StatefulSet %s failed error: %v", c.Name, pod.Name, set.Name, err)
			return controller.Reported(err)
		}
	}
	return nil
}

func (r *reconciler) write(ctx context.Context, set *appsv1.StatefulSet, status *appsv1.StatefulSetStatus) error {
	if equality.Semantic.DeepEqual(&set.Status, status) {
		return nil
	}
	return controller.WriteStatus(ctx, r.client, kind.StatefulSet, set, func(now *appsv1.StatefulSet) { now.Status = *status })
}
