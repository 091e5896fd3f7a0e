package problems

import (
	"fmt"
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/plane/adminapi"
)

// judgeDeletion reports an object that only its finalizers keep. stopping returns the pods and units that it may be waiting for.
func judgeDeletion(object adminapi.ProblemObject, obj kind.Instance, stopping func() *stoppingUnits, now time.Time) []finding {
	deleted, finalizers := obj.GetDeletionTimestamp(), slices.Clone(obj.GetFinalizers())
	if deleted == nil || hasGrace(obj) {
		return nil
	}
	var details []string
	if namespace, isNamespace := obj.(*corev1.Namespace); isNamespace {
		for _, name := range namespace.Spec.Finalizers {
			finalizers = append(finalizers, string(name))
		}
		for _, c := range namespace.Status.Conditions {
			if c.Status == corev1.ConditionTrue {
				details = append(details, "; ", c.Message)
			}
		}
	}
	if len(finalizers) == 0 {
		return nil
	}
	why := strings.Join(finalizers, ", ") + strings.Join(details, "")
	f := found(DeletionStuck, object, fmt.Sprintf("it was deleted at %s, and still waits for finalizers: %s", timestamp(deleted.Time), why))
	f = f.listed("objects whose deletion waits for finalizers", fmt.Sprintf("%s (%s)", describe(object), why))
	f.observed, f.redundant = true, true // the error of a cleanup is more informative

	// Those that were deleted much later do not count, or a busy namespace would hide every stuck deletion.
	due := deleted.Add(stallTime)
	if now.Before(due) || stopping().anyBegan(due) {
		return []finding{f.after(never)}
	}
	return []finding{f.after(settleTime)}
}

// withDeletions adds judgeDeletion to the judge of a source.
func (s *sources) withDeletions(added *source) *source {
	judge := added.judge
	added.judge = func(obj kind.Instance, now time.Time) (all []finding) {
		if judge != nil {
			all = judge(obj, now)
		}
		if obj.GetDeletionTimestamp() == nil {
			return all
		}
		namespace := obj.GetNamespace()
		if added.kind.Is(kind.Namespace.Kind()) {
			namespace = obj.GetName()
		}
		stopping := func() *stoppingUnits { return s.stoppingIn(namespace, now) }
		return append(all, judgeDeletion(refer(added.kind, obj), obj, stopping, now)...)
	}
	return added
}
