package persistent

import (
	"context"
	"errors"
	"slices"

	corev1 "k8s.io/api/core/v1"

	"github.com/keelson-dev/keelson/apiserver/client"
)

// ErrVolumeStays is returned by the remove function of [EndVolume] when the volume's data cannot be deleted yet and
// another event will trigger the retry. EndVolume then keeps the finalizer and returns nil.
var ErrVolumeStays = errors.New("the volume's data can't be removed yet")

// volumeEnds reports whether the PersistentVolume object of a dynamically provisioned volume should be deleted (ends),
// and whether its data should be deleted too (data).
func volumeEnds(v *corev1.PersistentVolume) (ends, data bool) {
	deleted := v.Spec.PersistentVolumeReclaimPolicy == corev1.PersistentVolumeReclaimDelete
	switch {
	case v.Status.Phase == corev1.VolumeBound:
		return false, false
	case v.DeletionTimestamp != nil:
		return true, deleted
	}
	released := v.Status.Phase == corev1.VolumeReleased && v.Spec.ClaimRef != nil // otherwise a client is making it available
	return released && deleted, released && deleted
}

// EndVolume reclaims a volume that is no longer claimed, if [VolumeEnds] reports that it should be deleted. It deletes the
// PersistentVolume, calls remove if the data is to be deleted too, and then removes the provisioner's finalizer. The object is deleted
// first, on the condition that it has not changed since the decision, so that no claim can bind to a volume whose data
// is about to be deleted.
func EndVolume(ctx context.Context, volumes client.Typed[*corev1.PersistentVolume], claims client.Typed[*corev1.PersistentVolumeClaim], v *corev1.PersistentVolume,
	finalizer string, remove func(context.Context) error,
) error {
	if ends, _ := volumeEnds(v); !ends {
		return nil
	}
	now, err := volumes.Get(ctx, "", v.Name)
	if err != nil || now.UID != v.UID {
		return client.IgnoreNotFound(err)
	}
	ends, data := volumeEnds(now)
	if ref := now.Spec.ClaimRef; ends && ref != nil { // its phase may refer to the previous claim
		c, err := claims.Get(ctx, ref.Namespace, ref.Name)
		if client.IgnoreNotFound(err) != nil {
			return err
		}
		claimed := err == nil && VolumeIsFor(now, c) && (c.Spec.VolumeName == "" || c.Spec.VolumeName == now.Name)
		if claimed {
			if _, bound := c.Annotations[BindCompleted]; bound || now.DeletionTimestamp == nil {
				return nil // the binder will soon bind it; it never binds a volume that is being deleted
			}
		}
	}
	if !ends {
		return nil
	}
	if now.DeletionTimestamp == nil {
		if err := volumes.Delete(ctx, "", now.Name, client.IfUID(now.UID), client.IfVersion(now.ResourceVersion)); err != nil {
			return client.IgnoreNotFound(err)
		}
	}
	if data {
		if err := remove(ctx); errors.Is(err, ErrVolumeStays) {
			return nil
		} else if err != nil {
			return err
		}
	}
	_, err = volumes.Mutate(ctx, "", now.Name, func(now *corev1.PersistentVolume) error {
		if now.UID == v.UID {
			now.Finalizers = slices.DeleteFunc(now.Finalizers, func(f string) bool { return f == finalizer })
		}
		return nil
	})
	return client.IgnoreNotFound(err)
}
