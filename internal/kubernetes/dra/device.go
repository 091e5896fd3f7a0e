package dra

import (
	"fmt"
	"slices"

	corev1 "k8s.io/api/core/v1"
	resourcev1 "k8s.io/api/resource/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/utils/ptr"
)

// ResourceClaimOf returns the name of the ResourceClaim for an entry of the pod's spec.resourceClaims. The name is
// empty if the entry needs no claim. The result ok is false if the claim has not yet been created from its template.
func ResourceClaimOf(pod *corev1.Pod, c *corev1.PodResourceClaim) (name string, ok bool) {
	if c.ResourceClaimName != nil {
		return *c.ResourceClaimName, true
	}
	for _, s := range pod.Status.ResourceClaimStatuses {
		if s.Name == c.Name {
			return ptr.Deref(s.ResourceClaimName, ""), true
		}
	}
	return "", false
}

// ResourceClaimIsFor returns an error if claim cannot be used for the pod's entry c. A claim generated from a template
// must be controlled by the pod.
func ResourceClaimIsFor(pod *corev1.Pod, c *corev1.PodResourceClaim, claim *resourcev1.ResourceClaim) error {
	if c.ResourceClaimName == nil && !metav1.IsControlledBy(claim, pod) {
		return fmt.Errorf("ResourceClaim %s/%s was not created for pod %s/%s (pod is not owner)", claim.Namespace, claim.Name, pod.Namespace, pod.Name)
	}
	return nil
}

// ReservedForPod reports whether the pod is listed in the claim's status.reservedFor and may therefore use its devices.
func ReservedForPod(claim *resourcev1.ResourceClaim, pod *corev1.Pod) bool {
	return slices.ContainsFunc(claim.Status.ReservedFor, func(r resourcev1.ResourceClaimConsumerReference) bool { return r.UID == pod.UID })
}

// DeviceTaints returns the taints of a device: those in its ResourceSlice, and those added by matching
// DeviceTaintRules.
func DeviceTaints(driver, pool string, d *resourcev1.Device, rules []*resourcev1.DeviceTaintRule) []resourcev1.DeviceTaint {
	taints := slices.Clip(d.Taints)
	for _, r := range rules {
		if DeviceTaintRuleSelects(r, driver, pool, d.Name) {
			taints = append(taints, r.Spec.Taint)
		}
	}
	return taints
}

// DeviceTaintRuleSelects reports whether a DeviceTaintRule applies to a device. A rule without a selector applies to no
// devices.
func DeviceTaintRuleSelects(r *resourcev1.DeviceTaintRule, driver, pool, device string) bool {
	fits := func(want *string, is string) bool { return want == nil || *want == is }
	s := r.Spec.DeviceSelector
	return s != nil && fits(s.Driver, driver) && fits(s.Pool, pool) && fits(s.Device, device)
}

// DeviceTolerated reports whether t tolerates the device taint.
func DeviceTolerated(t *resourcev1.DeviceToleration, taint *resourcev1.DeviceTaint) bool {
	switch {
	case t.Effect != "" && t.Effect != taint.Effect, t.Key != "" && t.Key != taint.Key:
		return false
	case t.Operator == resourcev1.DeviceTolerationOpExists:
		return true
	}
	return (t.Operator == "" || t.Operator == resourcev1.DeviceTolerationOpEqual) && t.Value == taint.Value
}
