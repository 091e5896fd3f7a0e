package disruption

import (
	"context"
	"errors"
	"fmt"
	"time"

	appsv1 "k8s.io/api/apps/v1"
	autoscalingv2 "k8s.io/api/autoscaling/v2"
	corev1 "k8s.io/api/core/v1"
	policyv1 "k8s.io/api/policy/v1"
	"k8s.io/apimachinery/pkg/api/equality"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/types"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/controller/internal/elapsed"
	"github.com/keelson-dev/keelson/controller/internal/podset"
)

// Config adjusts the controller.
type Config struct {
	Workers         int           // how many budgets are reconciled side by side; 0 means 2
	EvictionTimeout time.Duration // how long an eviction counts whose pod does not go; 0 means two minutes, as upstream

	// Server answers the kinds that it serves at the moment, as an apiserver.Server does. Owners of other kinds than the built-in workloads are
	// asked for their scale. Nil means that they are none.
	Server interface{ Kinds() *kind.Set }
}

// lookAgain is how soon a budget is looked at again whose owners nobody watches.
const lookAgain = time.Minute

type reconciler struct {
	client      client.Client
	budgets     *controller.Informer[*policyv1.PodDisruptionBudget]
	pods        *controller.Informer[*corev1.Pod]
	sets        *controller.Informer[*appsv1.ReplicaSet]
	deployments *controller.Informer[*appsv1.Deployment]
	stateful    *controller.Informer[*appsv1.StatefulSet]
	replication *controller.Informer[*corev1.ReplicationController]
	recorder    *controller.Recorder
	cfg         Config
}

// New registers the controller with a manager.
func New(m *controller.Manager, cfg Config) error {
	switch {
	case m == nil:
		return errors.New("disruption: the manager is nil")
	case cfg.Workers < 0 || cfg.EvictionTimeout < 0:
		return errors.New("disruption: Config: Workers and EvictionTimeout must not be negative")
	}
	if cfg.Workers == 0 {
		cfg.Workers = 2
	}
	if cfg.EvictionTimeout == 0 {
		cfg.EvictionTimeout = 2 * time.Minute
	}
	r := &reconciler{
		client: m.Client(), recorder: m.Recorder("controllermanager"), cfg: cfg,
		budgets: controller.InformerFor(m, kind.PodDisruptionBudget), pods: controller.InformerFor(m, kind.Pod),
		sets: controller.InformerFor(m, kind.ReplicaSet), deployments: controller.InformerFor(m, kind.Deployment),
		stateful: controller.InformerFor(m, kind.StatefulSet), replication: controller.InformerFor(m, kind.ReplicationController),
	}
	_, err := controller.New(m, "disruption", r, controller.Config{Workers: cfg.Workers},
		controller.For(kind.PodDisruptionBudget), controller.Watches(kind.Pod, r.budgetsOf),
		controller.Watches(kind.ReplicaSet, func(s *appsv1.ReplicaSet) []controller.Key { return r.all(s.Namespace) }, controller.Where(resized(replicasOfSet))),
		controller.Watches(kind.Deployment, func(d *appsv1.Deployment) []controller.Key { return r.all(d.Namespace) }, controller.Where(resized(replicasOfDeployment))),
		controller.Watches(kind.StatefulSet, func(s *appsv1.StatefulSet) []controller.Key { return r.all(s.Namespace) }, controller.Where(resized(replicasOfStateful))),
		controller.Watches(kind.ReplicationController, func(c *corev1.ReplicationController) []controller.Key { return r.all(c.Namespace) }, controller.Where(resized(replicasOfController))))
	if err != nil {
		return err
	}
	_, err = controller.New(m, "disruption-target", staleConditions{r}, controller.Config{}, controller.Watches(kind.Pod, disruptionTargets))
	return err
}

func replicasOfSet(s *appsv1.ReplicaSet) *int32                   { return s.Spec.Replicas }
func replicasOfDeployment(d *appsv1.Deployment) *int32            { return d.Spec.Replicas }
func replicasOfStateful(s *appsv1.StatefulSet) *int32             { return s.Spec.Replicas }
func replicasOfController(c *corev1.ReplicationController) *int32 { return c.Spec.Replicas }

// count is what an owner asks for; one that does not say asks for one.
func count(replicas *int32) int {
	if replicas == nil {
		return 1
	}
	return int(*replicas)
}

// object is any object by its pointer.
type object interface {
	comparable
	kind.Instance
}

// resized tells the changes of owners after which budgets may be about another number of pods.
func resized[T object](replicas func(T) *int32) func(old, now T) bool {
	return func(old, now T) bool {
		var none T
		return old == none || now == none || count(replicas(old)) != count(replicas(now))
	}
}

// all are the budgets of a namespace that go by owners.
func (r *reconciler) all(namespace string) []controller.Key {
	var keys []controller.Key
	for _, b := range r.budgets.InNamespace(namespace) {
		if byOwners(b.Spec) {
			keys = append(keys, controller.KeyOf(b))
		}
	}
	return keys
}

// budgetsOf are the budgets that select a pod.
func (r *reconciler) budgetsOf(p *corev1.Pod) []controller.Key {
	var keys []controller.Key
	for _, b := range r.budgets.InNamespace(p.Namespace) {
		if s, err := metav1.LabelSelectorAsSelector(b.Spec.Selector); err == nil && s.Matches(labels.Set(p.Labels)) {
			keys = append(keys, controller.KeyOf(b))
		}
	}
	return keys
}

// Reconcile implements controller.Reconciler.
func (r *reconciler) Reconcile(ctx context.Context, key controller.Key) (controller.Result, error) {
	b, ok := r.budgets.Get(key.Namespace, key.Name)
	if !ok {
		return controller.Result{}, nil
	}
	pods, err := r.selected(b)
	if err != nil {
		return controller.Result{}, r.write(ctx, b, statusOf(b, 0, 0, 0, nil, err))
	}
	asked, unwatched := 0, false
	if byOwners(b.Spec) {
		if asked, unwatched, err = r.asked(ctx, b, pods); err != nil {
			return controller.Result{RequeueAfter: lookAgain}, r.write(ctx, b, statusOf(b, 0, 0, 0, nil, err))
		}
	}
	expected, want, err := amounts(b.Spec, len(pods), asked)
	still, after, givenUp := evicted(b.Status.DisruptedPods, pods, elapsed.Now(ctx), r.cfg.EvictionTimeout)
	if unwatched && (after == 0 || after > lookAgain) {
		after = lookAgain
	}
	for _, p := range givenUp {
		r.recorder.Event(p, corev1.EventTypeWarning, "NotDeleted", "Pod was expected by PDB %s/%s to be deleted but it wasn't", b.Namespace, b.Name)
	}
	if err := r.write(ctx, b, statusOf(b, expected, want, healthy(pods, still), still, err)); err != nil {
		return controller.Result{}, err
	}
	return controller.Result{RequeueAfter: after}, nil
}

// selected are the pods of a budget that have not ended.
func (r *reconciler) selected(b *policyv1.PodDisruptionBudget) ([]*corev1.Pod, error) {
	selector, err := metav1.LabelSelectorAsSelector(b.Spec.Selector)
	if err != nil {
		return nil, fmt.Errorf("spec.selector: %w", err)
	}
	var out []*corev1.Pod
	for _, p := range r.pods.InNamespace(b.Namespace) {
		if selector.Matches(labels.Set(p.Labels)) && !controller.PodEnded(p) {
			out = append(out, p)
		}
	}
	return out, nil
}

// asked is how many pods the owners of a budget's pods ask for together, and whether one of them is of a kind that nobody watches. It is an error
// where an owner does not say.
func (r *reconciler) asked(ctx context.Context, b *policyv1.PodDisruptionBudget, pods []*corev1.Pod) (sum int, unwatched bool, err error) {
	free := 0
	seen := map[types.UID]bool{}
	for _, p := range pods {
		ref := controller.OwnerOf(p)
		if ref == nil {
			free++
			continue
		}
		if seen[ref.UID] {
			continue
		}
		seen[ref.UID] = true
		owner, n, watched := r.workload(p.Namespace, ref)
		if !watched {
			unwatched = true
			if n, err = r.scale(ctx, p.Namespace, ref); err != nil {
				return 0, true, fmt.Errorf("%s %s owns selected pods, and says not how many it wants (use a number for minAvailable): %w", ref.Kind, ref.Name, err)
			}
		}
		if !seen[owner] || owner == ref.UID {
			seen[owner] = true
			sum += n
		}
	}
	if free > 0 {
		r.recorder.Event(b, corev1.EventTypeWarning, "UnmanagedPods",
			"%d of the selected pods have no owner, and don't count towards a percentage or maxUnavailable", free)
	}
	return sum, unwatched, nil
}

// scale is how many pods an owner of any kind asks for; one that is gone asks for none.
func (r *reconciler) scale(ctx context.Context, namespace string, ref *metav1.OwnerReference) (int, error) {
	if r.cfg.Server == nil {
		return 0, errors.New("its kind is none of the built-in workloads")
	}
	_, s, err := podset.ScaleOf(ctx, r.client, r.cfg.Server.Kinds(), namespace,
		autoscalingv2.CrossVersionObjectReference{APIVersion: ref.APIVersion, Kind: ref.Kind, Name: ref.Name})
	if err != nil {
		return 0, err
	}
	if s.UID != ref.UID {
		return 0, nil
	}
	return int(s.Spec.Replicas), nil
}

// workload finds who of the built-in workloads decides how many pods there are, and how many that is. An owner that is gone asks for none.
func (r *reconciler) workload(namespace string, ref *metav1.OwnerReference) (owner types.UID, replicas int, ok bool) {
	switch schema.FromAPIVersionAndKind(ref.APIVersion, ref.Kind).GroupKind().String() {
	case "ReplicaSet.apps", "ReplicaSet.extensions":
		set, ok := r.sets.Get(namespace, ref.Name)
		if !ok || set.UID != ref.UID {
			return ref.UID, 0, true
		}
		if up := controller.OwnerOf(set); up != nil && up.Kind == kind.Deployment.Kind().Name {
			if d, ok := r.deployments.Get(namespace, up.Name); ok && d.UID == up.UID {
				return d.UID, count(d.Spec.Replicas), true
			}
		}
		return ref.UID, count(set.Spec.Replicas), true
	case "StatefulSet.apps":
		if s, ok := r.stateful.Get(namespace, ref.Name); ok && s.UID == ref.UID {
			return ref.UID, count(s.Spec.Replicas), true
		}
		return ref.UID, 0, true
	case "ReplicationController":
		if c, ok := r.replication.Get(namespace, ref.Name); ok && c.UID == ref.UID {
			return ref.UID, count(c.Spec.Replicas), true
		}
		return ref.UID, 0, true
	}
	return ref.UID, 0, false
}

// write writes a status that differs. It is made from the budget as it was read: an eviction that came between makes it a
// conflict, and the budget is looked at again.
func (r *reconciler) write(ctx context.Context, b *policyv1.PodDisruptionBudget, s policyv1.PodDisruptionBudgetStatus) error {
	if equality.Semantic.DeepEqual(b.Status, s) {
		return nil
	}
	b = b.DeepCopy()
	b.Status = s
	out, err := client.For(r.client, kind.PodDisruptionBudget).UpdateStatus(ctx, b)
	if err != nil {
		return client.IgnoreNotFound(err)
	}
	return r.budgets.WaitWrite(ctx, out)
}
