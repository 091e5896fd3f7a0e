package podset

import (
	"context"
	"errors"
	"slices"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
)

// PodsOf are the pods of workloads of one kind: it adopts, makes and deletes them. After a write it waits until the informer shows it, so that no
// decision is made on a view that lacks the controller's own pods. Make it with [NewPodsOf] before the manager runs.
type PodsOf[T kind.Instance] struct {
	client   client.Client
	owner    kind.Type[T]
	informer *controller.Informer[*corev1.Pod]
	owned    controller.Owned[*corev1.Pod]
	recorder *controller.Recorder
}

// NewPodsOf uses the manager's informer of pods. Events about pods go to recorder.
func NewPodsOf[T kind.Instance](m *controller.Manager, owner kind.Type[T], recorder *controller.Recorder) (*PodsOf[T], error) {
	informer := controller.InformerFor(m, kind.Pod)
	owned, err := controller.OwnedIn(informer)
	return &PodsOf[T]{client: m.Client(), owner: owner, informer: informer, owned: owned, recorder: recorder}, err
}

// By is the pods that a workload controls, ordered by name. The slice is the caller's.
func (p *PodsOf[T]) By(owner T) []*corev1.Pod { return p.owned.By(owner) }

// Adopters gives the workloads that may adopt a pod, for a source of keys.
func (p *PodsOf[T]) Adopters(workloads *controller.Informer[T], selector func(T) *metav1.LabelSelector) func(*corev1.Pod) []controller.Key {
	return func(pod *corev1.Pod) []controller.Key {
		if controller.OwnerOf(pod) != nil || !controller.PodActive(pod) {
			return nil
		}
		var keys []controller.Key
		for _, w := range workloads.InNamespace(pod.Namespace) {
			if s, err := WorkloadSelector(selector(w)); err == nil && s.Matches(labels.Set(pod.Labels)) {
				keys = append(keys, controller.KeyOf(w))
			}
		}
		return keys
	}
}

// Claim adopts orphans that the selector matches and releases pods that it no longer does. Pods that have ended or
// are going stay as they are. It returns the workload's pods.
func (p *PodsOf[T]) Claim(ctx context.Context, owner T, selects *metav1.LabelSelector) ([]*corev1.Pod, error) {
	selector, err := WorkloadSelector(selects)
	if err != nil {
		return nil, err
	}
	if owner.GetDeletionTimestamp() != nil {
		return p.By(owner), nil
	}
	for _, pod := range p.By(owner) {
		if controller.PodActive(pod) && !selector.Matches(labels.Set(pod.Labels)) {
			if err := p.change(ctx, pod, func(now *corev1.Pod) {
				now.OwnerReferences = slices.DeleteFunc(now.OwnerReferences, func(ref metav1.OwnerReference) bool { return ref.UID == owner.GetUID() })
			}); err != nil {
				return nil, err
			}
		}
	}
	var orphans []*corev1.Pod
	for _, pod := range p.owned.Orphans(owner.GetNamespace()) {
		if controller.PodActive(pod) && selector.Matches(labels.Set(pod.Labels)) {
			orphans = append(orphans, pod)
		}
	}
	if len(orphans) > 0 {
		if err := p.adopt(ctx, owner, orphans); err != nil {
			return nil, err
		}
	}
	return p.By(owner), nil
}

// adopt asks the server first whether the workload still lives: its deletion may be what orphaned the pods, and a pod that
// it took back would be deleted after it.
func (p *PodsOf[T]) adopt(ctx context.Context, owner T, orphans []*corev1.Pod) error {
	if lives, err := stillThere(ctx, p.client, p.owner, owner); !lives {
		return err
	}
	return controller.SideBySide(len(orphans), func(i int) error {
		return p.change(ctx, orphans[i], func(now *corev1.Pod) {
			if controller.OwnerOf(now) == nil && now.DeletionTimestamp == nil { // or another took it, or it is going
				controller.SetOwner(owner, now, p.owner.Kind())
			}
		})
	})
}

// stillThere asks the server whether an object is neither gone nor going.
func stillThere[T kind.Instance](ctx context.Context, c client.Client, t kind.Type[T], obj T) (bool, error) {
	now, err := client.For(c, t).Get(ctx, obj.GetNamespace(), obj.GetName())
	if err != nil {
		return false, client.IgnoreNotFound(err)
	}
	return now.GetUID() == obj.GetUID() && now.GetDeletionTimestamp() == nil, nil
}

// change writes a pod, if it is still that one, and waits until the informer shows it.
func (p *PodsOf[T]) change(ctx context.Context, pod *corev1.Pod, f func(*corev1.Pod)) error {
	out, err := client.For(p.client, kind.Pod).Mutate(ctx, pod.Namespace, pod.Name, func(now *corev1.Pod) error {
		if now.UID == pod.UID {
			f(now)
		}
		return nil
	})
	if err != nil {
		return client.IgnoreNotFound(err)
	}
	return p.informer.WaitWrite(ctx, out)
}

// Create makes n pods: one, then two, four and so on as long as all of a batch succeed, so that a workload whose pods are
// refused costs one request a try. pod gives the i-th; it becomes the workload's. Where the namespace is going, nothing is made, and that is no
// error: the workload goes too.
func (p *PodsOf[T]) Create(ctx context.Context, owner T, n int, pod func(i int) *corev1.Pod) error {
	done := 0
	for batch := 1; done < n; batch *= 2 {
		size := min(batch, n-done)
		err := controller.SideBySide(size, func(i int) error { return p.createOne(ctx, owner, pod(done+i)) })
		if apierrors.HasStatusCause(err, corev1.NamespaceTerminatingCause) {
			return nil
		}
		if err != nil {
			return err
		}
		done += size
	}
	return nil
}

func (p *PodsOf[T]) createOne(ctx context.Context, owner T, pod *corev1.Pod) error {
	controller.SetOwner(owner, pod, p.owner.Kind())
	out, err := client.For(p.client, kind.Pod).Create(ctx, pod)
	if err != nil {
		if !apierrors.HasStatusCause(err, corev1.NamespaceTerminatingCause) {
			p.recorder.Event(owner, corev1.EventTypeWarning, "FailedCreate", "Creating a pod failed: %v", err)
		}
		return controller.Reported(err)
	}
	p.recorder.Event(owner, corev1.EventTypeNormal, "SuccessfulCreate", "Created pod: %s", out.Name)
	return p.informer.WaitWrite(ctx, out)
}

// Delete deletes pods side by side, and returns when the informer shows that they are going.
func (p *PodsOf[T]) Delete(ctx context.Context, owner T, pods []*corev1.Pod) error {
	return controller.SideBySide(len(pods), func(i int) error {
		pod := pods[i]
		err := client.For(p.client, kind.Pod).Delete(ctx, pod.Namespace, pod.Name, client.IfUID(pod.UID))
		switch {
		case err == nil:
			p.recorder.Event(owner, corev1.EventTypeNormal, "SuccessfulDelete", "Deleted pod: %s", pod.Name)
		case !apierrors.IsNotFound(err) && !apierrors.IsConflict(err): // a conflict says that it is another pod by now
			p.recorder.Event(owner, corev1.EventTypeWarning, "FailedDelete", "Deleting pod %s failed: %v", pod.Name, err)
			return controller.Reported(err)
		}
		ctx, cancel := context.WithTimeout(ctx, controller.ViewTimeout)
		defer cancel()
		_, err = p.informer.WaitFor(ctx, pod.Namespace, pod.Name, func(now *corev1.Pod, exists bool) bool {
			return !exists || now.UID != pod.UID || now.DeletionTimestamp != nil
		})
		return err
	})
}

// WorkloadSelector reads the selector of a workload. One that selects nothing or everything is a [Terminal] error.
func WorkloadSelector(s *metav1.LabelSelector) (labels.Selector, error) {
	selector, err := metav1.LabelSelectorAsSelector(s)
	if err != nil || selector.Empty() {
		return nil, controller.Terminal(errors.Join(errors.New("the selector selects nothing or everything"), err))
	}
	return selector, nil
}
