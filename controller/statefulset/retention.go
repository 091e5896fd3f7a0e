package statefulset

import (
	"context"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/equality"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
)

// setClaimOwners gives the PVCs of a pod the owner references that the set's retention policy calls for.
func (r *reconciler) setClaimOwners(ctx context.Context, set *appsv1.StatefulSet, pod *corev1.Pod) error {
	if ordinalOf(set, pod) < 0 {
		return nil
	}
	for _, c := range claims(set, pod.Name) {
		// A PVC that is missing from the cache may exist, and must have its owner before a surplus pod is deleted.
		cached, ok := r.claims.Get(c.Namespace, c.Name)
		upToDate := ok && equality.Semantic.DeepEqual(cached.OwnerReferences, claimOwners(cached, set, pod))
		if (!ok && !scaledDown(set, pod)) || upToDate {
			continue
		}
		written, err := client.For(r.client, kind.PersistentVolumeClaim).Mutate(ctx, c.Namespace, c.Name, func(now *corev1.PersistentVolumeClaim) error {
			now.OwnerReferences = claimOwners(now, set, pod)
			return nil
		})
		if err == nil {
			err = r.claims.WaitWrite(ctx, written)
		}
		if client.IgnoreNotFound(err) != nil {
			return err
		}
	}
	return nil
}

// claimOwners returns the owner references that a PVC of a pod should have. References to other objects stay, in their order.
// A PVC that has another controller is left to it, and one that refers to an earlier set or pod of the same name to the
// garbage collector.
func claimOwners(pvc *corev1.PersistentVolumeClaim, set *appsv1.StatefulSet, pod *corev1.Pod) []metav1.OwnerReference {
	setRef := *metav1.NewControllerRef(set, kind.StatefulSet.Kind().GroupVersionKind())
	podRef := *metav1.NewControllerRef(pod, kind.Pod.Kind().GroupVersionKind())
	var others []metav1.OwnerReference
	controlled := false
	for _, ref := range pvc.OwnerReferences {
		switch {
		case ref.UID == set.UID, ref.UID == pod.UID:
		case sameName(ref, setRef), sameName(ref, podRef):
			return pvc.OwnerReferences
		default:
			others = append(others, ref)
			controlled = controlled || (ref.Controller != nil && *ref.Controller)
		}
	}
	var owner metav1.OwnerReference
	switch policy := set.Spec.PersistentVolumeClaimRetentionPolicy; {
	case policy == nil, controlled:
		return others
	case policy.WhenScaled == appsv1.DeletePersistentVolumeClaimRetentionPolicyType && scaledDown(set, pod):
		owner = podRef
	case policy.WhenDeleted == appsv1.DeletePersistentVolumeClaimRetentionPolicyType:
		owner = setRef
	default:
		return others
	}
	if current := metav1.GetControllerOfNoCopy(pvc); current != nil && current.UID == owner.UID && len(pvc.OwnerReferences) == len(others)+1 {
		return pvc.OwnerReferences
	}
	return append(others, owner)
}

func sameName(a, b metav1.OwnerReference) bool {
	return a.APIVersion == b.APIVersion && a.Kind == b.Kind && a.Name == b.Name
}

// scaledDown reports whether a pod's ordinal is outside the set's range.
func scaledDown(set *appsv1.StatefulSet, pod *corev1.Pod) bool {
	start, replicas := ordinalRange(set)
	n := ordinalOf(set, pod)
	return n < start || n-start >= replicas
}
