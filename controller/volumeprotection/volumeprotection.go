package volumeprotection

import (
	"context"
	"errors"
	"slices"

	corev1 "k8s.io/api/core/v1"
	storagev1 "k8s.io/api/storage/v1"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/internal/kubernetes/persistent"
)

// New registers the controllers with a manager.
func New(m *controller.Manager) error {
	if m == nil {
		return errors.New("volumeprotection: the manager is nil")
	}
	claims := &protector[*corev1.PersistentVolumeClaim]{
		objects: controller.InformerFor(m, kind.PersistentVolumeClaim), client: client.For(m.Client(), kind.PersistentVolumeClaim), finalizer: persistent.ClaimFinalizer,
		used: func(ctx context.Context, c *corev1.PersistentVolumeClaim) (bool, error) {
			// The newest pods count, and not what an informer has seen: a pod that was just placed may be about to mount the volume.
			page, err := client.For(m.Client(), kind.Pod).List(ctx, client.InNamespace(c.Namespace))
			return slices.ContainsFunc(page.Items, func(p *corev1.Pod) bool { return holds(p, c) }), err
		},
	}
	volumes := &protector[*corev1.PersistentVolume]{
		objects: controller.InformerFor(m, kind.PersistentVolume), client: client.For(m.Client(), kind.PersistentVolume), finalizer: persistent.VolumeFinalizer,
		used: func(_ context.Context, v *corev1.PersistentVolume) (bool, error) {
			return v.Status.Phase == corev1.VolumeBound, nil
		},
	}
	_, err := controller.New(m, "pvc-protection", claims, controller.Config{}, controller.For(kind.PersistentVolumeClaim), controller.Watches(kind.Pod, claimsOf))
	if err != nil {
		return err
	}
	_, err = controller.New(m, "pv-protection", volumes, controller.Config{}, controller.For(kind.PersistentVolume))
	if err != nil {
		return err
	}
	classes := &protector[*storagev1.VolumeAttributesClass]{
		objects: controller.InformerFor(m, kind.VolumeAttributesClass), client: client.For(m.Client(), kind.VolumeAttributesClass), finalizer: persistent.AttributesClassFinalizer,
		used: func(ctx context.Context, c *storagev1.VolumeAttributesClass) (bool, error) {
			key := controller.KeyOf(c)
			claims, err := client.For(m.Client(), kind.PersistentVolumeClaim).List(ctx)
			if err != nil || slices.ContainsFunc(claims.Items, func(c *corev1.PersistentVolumeClaim) bool { return slices.Contains(classesOfClaim(c), key) }) {
				return true, err
			}
			volumes, err := client.For(m.Client(), kind.PersistentVolume).List(ctx)
			return slices.ContainsFunc(volumes.Items, func(v *corev1.PersistentVolume) bool { return slices.Contains(classesOfVolume(v), key) }), err
		},
	}
	_, err = controller.New(m, "volumeattributesclass-protection", classes, controller.Config{}, controller.For(kind.VolumeAttributesClass),
		controller.Watches(kind.PersistentVolumeClaim, classesOfClaim), controller.Watches(kind.PersistentVolume, classesOfVolume))
	return err
}

// holds reports whether a pod keeps a claim from being deleted. A pod that only finalizers still keep does not hold its
// ephemeral claims: in a foreground deletion, it waits for them.
func holds(p *corev1.Pod, c *corev1.PersistentVolumeClaim) bool {
	shutDown := p.DeletionTimestamp != nil && p.DeletionGracePeriodSeconds != nil && *p.DeletionGracePeriodSeconds == 0
	return p.Spec.NodeName != "" && slices.ContainsFunc(p.Spec.Volumes, func(v corev1.Volume) bool {
		return persistent.ClaimOf(p, &v) == c.Name && (v.Ephemeral == nil || !shutDown)
	})
}

// classesOfClaim are the VolumeAttributesClasses that a claim has, asks for, or is on its way to.
func classesOfClaim(c *corev1.PersistentVolumeClaim) []controller.Key {
	out := append(named(c.Spec.VolumeAttributesClassName), named(c.Status.CurrentVolumeAttributesClassName)...)
	if m := c.Status.ModifyVolumeStatus; m != nil {
		out = append(out, named(&m.TargetVolumeAttributesClassName)...)
	}
	return out
}

func classesOfVolume(v *corev1.PersistentVolume) []controller.Key {
	return named(v.Spec.VolumeAttributesClassName)
}

func named(class *string) []controller.Key {
	if class == nil || *class == "" {
		return nil
	}
	return []controller.Key{{Name: *class}}
}

// claimsOf are the claims that a pod refers to, those that are made for it among them.
func claimsOf(p *corev1.Pod) []controller.Key {
	var out []controller.Key
	for i := range p.Spec.Volumes {
		if name := persistent.ClaimOf(p, &p.Spec.Volumes[i]); name != "" {
			out = append(out, controller.Key{Namespace: p.Namespace, Name: name})
		}
	}
	return out
}

// protector gives objects of one kind their finalizer, and takes it away.
type protector[T kind.Instance] struct {
	objects   *controller.Informer[T]
	client    client.Typed[T]
	finalizer string
	used      func(context.Context, T) (bool, error)
}

// Reconcile implements controller.Reconciler.
func (r *protector[T]) Reconcile(ctx context.Context, key controller.Key) (controller.Result, error) {
	obj, ok := r.objects.Get(key.Namespace, key.Name)
	if !ok {
		return controller.Result{}, nil
	}
	has, goes := slices.Contains(obj.GetFinalizers(), r.finalizer), obj.GetDeletionTimestamp() != nil
	if has != goes { // it is protected, or nothing holds it any more
		return controller.Result{}, nil
	}
	if goes {
		if used, err := r.used(ctx, obj); used || err != nil {
			return controller.Result{}, err
		}
	}
	_, err := r.client.Mutate(ctx, key.Namespace, key.Name, func(now T) error {
		if now.GetUID() != obj.GetUID() || (now.GetDeletionTimestamp() != nil) != goes {
			return nil // that event comes
		}
		others := slices.DeleteFunc(slices.Clone(now.GetFinalizers()), func(f string) bool { return f == r.finalizer })
		if !goes {
			others = append(others, r.finalizer)
		}
		now.SetFinalizers(others)
		return nil
	})
	return controller.Result{}, client.IgnoreNotFound(err)
}
