package runpolicy

import (
	"cmp"
	"slices"

	batchv1 "k8s.io/api/batch/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// Admit reports whether the run with a name may start while others are active, and which of those it replaces.
func Admit[R metav1.Object](policy batchv1.ConcurrencyPolicy, name string, active []R) (replaced []R, starts bool) {
	switch policy {
	case batchv1.ForbidConcurrent:
		return nil, len(active) == 0
	case batchv1.ReplaceConcurrent:
		return slices.DeleteFunc(slices.Clone(active), func(run R) bool { return run.GetName() == name }), true
	}
	return nil, true
}

// Surplus returns the oldest of the runs that count toward a limit, as far as they exceed it. A nil limit keeps all.
func Surplus[R metav1.Object](runs []R, limit *int32, counts func(R) bool, oldestFirst func(a, b R) int) []R {
	if limit == nil {
		return nil
	}
	counted := slices.DeleteFunc(slices.Clone(runs), func(run R) bool { return !counts(run) || run.GetDeletionTimestamp() != nil })
	slices.SortFunc(counted, func(a, b R) int { return cmp.Or(oldestFirst(a, b), cmp.Compare(a.GetName(), b.GetName())) })
	return counted[:max(0, len(counted)-int(*limit))]
}
