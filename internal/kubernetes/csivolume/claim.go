package csivolume

import (
	"slices"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// IsInfeasible reports whether the same call will fail again, however often it is retried.
func IsInfeasible(err error) bool {
	switch status.Code(err) {
	case codes.InvalidArgument, codes.OutOfRange, codes.NotFound:
		return true
	}
	return false
}

// Grown records a claim's new size.
func Grown(s *corev1.PersistentVolumeClaimStatus, size resource.Quantity) {
	EndGrowth(s)
	delete(s.AllocatedResourceStatuses, corev1.ResourceStorage)
	if s.Capacity == nil {
		s.Capacity = corev1.ResourceList{}
	}
	s.Capacity[corev1.ResourceStorage] = size
}

// EndGrowth removes the status of an expansion in progress from a claim.
func EndGrowth(s *corev1.PersistentVolumeClaimStatus) {
	DropConditions(s, corev1.PersistentVolumeClaimResizing, corev1.PersistentVolumeClaimFileSystemResizePending, corev1.PersistentVolumeClaimControllerResizeError,
		corev1.PersistentVolumeClaimNodeResizeError)
}

// SetGrowth records the progress of a claim's expansion.
func SetGrowth(s *corev1.PersistentVolumeClaimStatus, state corev1.ClaimResourceStatus) {
	if s.AllocatedResourceStatuses == nil {
		s.AllocatedResourceStatuses = map[corev1.ResourceName]corev1.ClaimResourceStatus{}
	}
	s.AllocatedResourceStatuses[corev1.ResourceStorage] = state
}

// SetCondition sets a condition to true, and keeps the time at which it became true.
func SetCondition(s *corev1.PersistentVolumeClaimStatus, t corev1.PersistentVolumeClaimConditionType, message string) {
	i := slices.IndexFunc(s.Conditions, func(c corev1.PersistentVolumeClaimCondition) bool { return c.Type == t })
	if i < 0 {
		i = len(s.Conditions)
		s.Conditions = append(s.Conditions, corev1.PersistentVolumeClaimCondition{Type: t, LastTransitionTime: metav1.Now()})
	}
	s.Conditions[i].Status, s.Conditions[i].Message = corev1.ConditionTrue, message
}

// DropConditions removes the conditions of the given types.
func DropConditions(s *corev1.PersistentVolumeClaimStatus, types ...corev1.PersistentVolumeClaimConditionType) {
	s.Conditions = slices.DeleteFunc(s.Conditions, func(c corev1.PersistentVolumeClaimCondition) bool { return slices.Contains(types, c.Type) })
}
