package kubelet

import (
	"context"
	"slices"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/kubernetes/csivolume"
)

// awaitsNode reports whether a claim's volume has been expanded but its file system has not.
func awaitsNode(c *corev1.PersistentVolumeClaim) bool {
	switch c.Status.AllocatedResourceStatuses[corev1.ResourceStorage] {
	case corev1.PersistentVolumeClaimNodeResizePending, corev1.PersistentVolumeClaimNodeResizeInProgress:
		return true
	case "":
		return slices.ContainsFunc(c.Status.Conditions, func(x corev1.PersistentVolumeClaimCondition) bool {
			return x.Type == corev1.PersistentVolumeClaimFileSystemResizePending && x.Status == corev1.ConditionTrue
		})
	}
	return false
}

// expand calls grow if the claim waits for the node to expand its volume; grow returns the resulting size. The pod keeps the volume
// either way, so errors become events, and the next refresh retries.
func (v *volumes) expand(ctx context.Context, pod *corev1.Pod, claim, name string, grow func(size int64) (int64, error)) {
	ask, cancel := context.WithTimeout(ctx, apiTimeout)
	defer cancel()
	claims := client.For(v.client, kind.PersistentVolumeClaim)
	c, err := claims.Get(ask, pod.Namespace, claim)
	if err != nil || !awaitsNode(c) {
		return // it is expanded once the API server is reachable
	}
	pv, err := client.For(v.client, kind.PersistentVolume).Get(ask, "", name)
	if err != nil {
		return
	}
	size := pv.Spec.Capacity[corev1.ResourceStorage]
	has, err := grow(size.Value())
	if ctx.Err() != nil {
		return
	}
	if err == nil && has > size.Value() {
		size = *resource.NewQuantity(has, resource.BinarySI)
	}
	tell, cancel := context.WithTimeout(ctx, apiTimeout)
	defer cancel()
	_, told := claims.MutateStatus(tell, pod.Namespace, claim, func(c *corev1.PersistentVolumeClaim) error {
		if err == nil {
			csivolume.Grown(&c.Status, size)
		} else {
			notGrown(&c.Status, err)
		}
		return nil
	})
	switch {
	case err != nil:
		v.warn(pod, corev1.EventTypeWarning, "VolumeResizeFailed", "Volume %s has not grown: %v", name, err)
	case told != nil:
		v.warn(pod, corev1.EventTypeWarning, "VolumeResizeFailed", "Volume %s was expanded, but updating its claim failed: %v", name, told)
	default:
		v.warn(pod, corev1.EventTypeNormal, "FileSystemResizeSuccessful", "Volume %s has %s now", name, size.String())
	}
}

// notGrown records why a claim does not have its new size. An expansion that the driver rejects permanently is not retried until the
// requested size changes.
func notGrown(st *corev1.PersistentVolumeClaimStatus, err error) {
	if csivolume.IsInfeasible(err) {
		csivolume.SetGrowth(st, corev1.PersistentVolumeClaimNodeResizeInfeasible)
	}
	csivolume.SetCondition(st, corev1.PersistentVolumeClaimNodeResizeError, err.Error())
}
