package ephemeralvolume

import (
	"context"
	"errors"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/internal/kubernetes/persistent"
)

type reconciler struct {
	client   client.Typed[*corev1.PersistentVolumeClaim]
	pods     *controller.Informer[*corev1.Pod]
	claims   *controller.Informer[*corev1.PersistentVolumeClaim]
	recorder *controller.Recorder
}

// New registers the ephemeral volume controller with m.
func New(m *controller.Manager) error {
	if m == nil {
		return errors.New("ephemeralvolume: the manager is nil")
	}
	r := &reconciler{
		client: client.For(m.Client(), kind.PersistentVolumeClaim), pods: controller.InformerFor(m, kind.Pod),
		claims: controller.InformerFor(m, kind.PersistentVolumeClaim), recorder: m.Recorder("ephemeral_volume"),
	}
	_, err := controller.New(m, "ephemeral-volume", r, controller.Config{Workers: 2},
		controller.For(kind.Pod, controller.Where(func(old, now *corev1.Pod) bool { return now != nil && (old == nil || old.UID != now.UID) && uses(now) })),
		controller.Owns(kind.PersistentVolumeClaim, kind.Pod, controller.Where(func(_, now *corev1.PersistentVolumeClaim) bool { return now == nil })))
	return err
}

func uses(p *corev1.Pod) bool {
	for i := range p.Spec.Volumes {
		if p.Spec.Volumes[i].Ephemeral != nil {
			return true
		}
	}
	return false
}

// Reconcile implements controller.Reconciler for a pod.
func (r *reconciler) Reconcile(ctx context.Context, key controller.Key) (controller.Result, error) {
	pod, ok := r.pods.Get(key.Namespace, key.Name)
	if !ok || pod.DeletionTimestamp != nil || controller.PodEnded(pod) {
		return controller.Result{}, nil
	}
	var errs []error
	for i := range pod.Spec.Volumes {
		v := &pod.Spec.Volumes[i]
		if v.Ephemeral == nil || v.Ephemeral.VolumeClaimTemplate == nil {
			continue
		}
		if err := r.ensure(ctx, pod, v); err != nil {
			r.recorder.Event(pod, corev1.EventTypeWarning, "FailedBinding", "ephemeral volume %s: %v", v.Name, err)
			errs = append(errs, err)
		}
	}
	return controller.Result{}, errors.Join(errs...)
}

// ensure creates a volume's claim if it does not exist.
func (r *reconciler) ensure(ctx context.Context, pod *corev1.Pod, v *corev1.Volume) error {
	name := persistent.ClaimOf(pod, v)
	if has, ok := r.claims.Get(pod.Namespace, name); ok {
		return persistent.ClaimIsFor(pod, v, has)
	}
	t := v.Ephemeral.VolumeClaimTemplate.DeepCopy()
	c := &corev1.PersistentVolumeClaim{
		ObjectMeta: metav1.ObjectMeta{Namespace: pod.Namespace, Name: name, Labels: t.Labels, Annotations: t.Annotations},
		Spec:       t.Spec,
	}
	controller.SetOwner(pod, c, kind.Pod.Kind())
	_, err := r.client.Create(ctx, c)
	if apierrors.IsAlreadyExists(err) {
		has, err := r.client.Get(ctx, pod.Namespace, name)
		if err != nil {
			return err
		}
		return persistent.ClaimIsFor(pod, v, has)
	}
	return err
}
