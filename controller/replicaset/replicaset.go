package replicaset

import (
	"context"
	"errors"
	"time"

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
	Workers int // how many ReplicaSets are reconciled side by side; 0 means 4
	Burst   int // how many pods one reconcile creates or deletes at most; 0 means 500
}

// form is how a kind says what a ReplicaSet says.
type form[T kind.Instance] struct {
	kind        kind.Type[T]
	name        string                           // of its controller
	source      string                           // of events
	set         func(T) *appsv1.ReplicaSet       // the object as a ReplicaSet, which shares its parts; read-only
	write       func(T, appsv1.ReplicaSetStatus) // changes the object's status
	terminating bool                             // the status counts pods that are going
}

type reconciler[T kind.Instance] struct {
	form[T]
	client   client.Client
	sets     *controller.Informer[T]
	pods     *podset.PodsOf[T]
	siblings controller.Owned[T]
	burst    int
}

// New registers the controller of ReplicaSets with a manager.
func New(m *controller.Manager, cfg Config) error {
	return register(m, cfg, form[*appsv1.ReplicaSet]{
		kind: kind.ReplicaSet, name: "replicaset", source: "replicaset-controller", terminating: true,
		set:   func(rs *appsv1.ReplicaSet) *appsv1.ReplicaSet { return rs },
		write: func(rs *appsv1.ReplicaSet, s appsv1.ReplicaSetStatus) { rs.Status = s },
	})
}

func register[T kind.Instance](m *controller.Manager, cfg Config, f form[T]) error {
	if cfg.Workers == 0 {
		cfg.Workers = 4
	}
	if cfg.Burst == 0 {
		cfg.Burst = 500
	}
	r := &reconciler[T]{form: f, client: m.Client(), burst: cfg.Burst, sets: controller.InformerFor(m, f.kind)}
	var err error
	if r.pods, err = podset.NewPodsOf(m, f.kind, m.Recorder(f.source)); err != nil {
		return err
	}
	if r.siblings, err = controller.OwnedIn(r.sets); err != nil {
		return err
	}
	_, err = controller.New(m, f.name, r, controller.Config{Workers: cfg.Workers},
		controller.For(f.kind), controller.Owns(kind.Pod, f.kind),
		controller.Watches(kind.Pod, r.pods.Adopters(r.sets, func(obj T) *metav1.LabelSelector { return f.set(obj).Spec.Selector })))
	return err
}

// Reconcile implements controller.Reconciler.
func (r *reconciler[T]) Reconcile(ctx context.Context, key controller.Key) (controller.Result, error) {
	owner, ok := r.sets.Get(key.Namespace, key.Name)
	if !ok {
		return controller.Result{}, nil
	}
	rs := r.set(owner)
	pods, err := r.pods.Claim(ctx, owner, rs.Spec.Selector)
	if err != nil {
		return controller.Result{}, err
	}
	reason, scaleErr := "", error(nil)
	if rs.DeletionTimestamp == nil {
		reason, scaleErr = r.scale(ctx, owner, rs, pods)
		pods = r.pods.By(owner)
	}
	after, err := r.writeStatus(ctx, owner, rs, pods, reason, scaleErr)
	result := controller.Result{RequeueAfter: after, MinInterval: controller.IntervalFor(len(pods)), Message: podset.Unready(pods)}
	return result, errors.Join(scaleErr, err)
}

// scale creates or deletes pods until as many are active as the set asks for. The reason is for the ReplicaFailure
// condition.
func (r *reconciler[T]) scale(ctx context.Context, owner T, rs *appsv1.ReplicaSet, pods []*corev1.Pod) (string, error) {
	want := 1
	if rs.Spec.Replicas != nil {
		want = int(*rs.Spec.Replicas)
	}
	var alive []*corev1.Pod
	for _, p := range pods {
		if controller.PodActive(p) {
			alive = append(alive, p)
		}
	}
	switch diff := len(alive) - want; {
	case diff < 0:
		return "FailedCreate", r.pods.Create(ctx, owner, min(-diff, r.burst), func(int) *corev1.Pod { return newPod(rs) })
	case diff > 0:
		return "FailedDelete", r.pods.Delete(ctx, owner, surplus(alive, r.related(rs, alive), min(diff, r.burst)))
	}
	return "", nil
}

// related are the pods of all sets of the same owner.
func (r *reconciler[T]) related(rs *appsv1.ReplicaSet, own []*corev1.Pod) []*corev1.Pod {
	ref := controller.OwnerOf(rs)
	if ref == nil {
		return own
	}
	var out []*corev1.Pod
	for _, sibling := range r.siblings.ByUID(ref.UID) {
		out = append(out, r.pods.By(sibling)...)
	}
	return out
}

func (r *reconciler[T]) writeStatus(ctx context.Context, owner T, rs *appsv1.ReplicaSet, pods []*corev1.Pod, reason string, scaleErr error) (time.Duration, error) {
	now := elapsed.Now(ctx)
	want, after := statusOf(rs, pods, now)
	setFailure(&want, reason, scaleErr, now.Time)
	if !r.terminating {
		want.TerminatingReplicas = nil
	}
	if equality.Semantic.DeepEqual(rs.Status, want) {
		return after, nil
	}
	return after, controller.WriteStatus(ctx, r.client, r.kind, owner, func(latest T) { r.write(latest, want) })
}
