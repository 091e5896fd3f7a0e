package problems

import (
	"fmt"
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/adminapi"
)

// judgeDeletion reports an object that only its finalizers keep. stopping returns the pods and units that it may be waiting for.
func judgeDeletion(object adminapi.ProblemObject, obj kind.Instance, stopping func() []kind.Instance, now time.Time) []finding {
	deleted, finalizers, details := obj.GetDeletionTimestamp(), slices.Clone(obj.GetFinalizers()), ""
	if deleted == nil || hasGrace(obj) {
		return nil
	}
	if namespace, isNamespace := obj.(*corev1.Namespace); isNamespace {
		for _, name := range namespace.Spec.Finalizers {
			finalizers = append(finalizers, string(name))
		}
		for _, c := range namespace.Status.Conditions {
			if c.Status == corev1.ConditionTrue {
				details += "; " + c.Message
			}
		}
	}
	if len(finalizers) == 0 {
		return nil
	}
	why := strings.Join(finalizers, ", ") + details
	f := found(DeletionStuck, object, fmt.Sprintf("it was deleted at %s, and still waits for finalizers: %s", timestamp(deleted.Time), why))
	f = f.listed("objects whose deletion waits for finalizers", fmt.Sprintf("%s (%s)", describe(object), why))
	f.observed, f.redundant = true, true // the error of a cleanup is more informative

	// Those that were deleted much later do not count, or a busy namespace would hide every stuck deletion.
	due := deleted.Add(stallTime)
	if now.Before(due) || slices.ContainsFunc(stopping(), func(unit kind.Instance) bool { return stopBegan(unit).Before(due) }) {
		return []finding{f.after(never)}
	}
	return []finding{f.after(settleTime)}
}

// hasGrace reports whether a deleted pod or unit has yet to stop.
func hasGrace(obj kind.Instance) bool {
	seconds := obj.GetDeletionGracePeriodSeconds()
	return obj.GetDeletionTimestamp() != nil && seconds != nil && *seconds > 0
}

// stopBegan returns when an object that hasGrace was deleted. Its deletion timestamp is the end of the grace period.
func stopBegan(obj kind.Instance) time.Time {
	return obj.GetDeletionTimestamp().Add(-time.Duration(*obj.GetDeletionGracePeriodSeconds()) * time.Second)
}

// stoppingKeys returns the values of the index byStopping. It omits the many pods with the default grace period, which is shorter than any
// patience.
func stoppingKeys(obj kind.Instance) []string {
	if !hasGrace(obj) || obj.GetDeletionTimestamp().Sub(stopBegan(obj)) < settleTime {
		return nil
	}
	return slices.Compact([]string{"", obj.GetNamespace()})
}

// stoppingIn returns the pods and units that are within a long grace period, in a namespace or, if that is empty, in all.
func (s *sources) stoppingIn(namespace string, now time.Time) (all []kind.Instance) {
	for _, each := range s.all {
		if each.indexes[byStopping] != nil {
			all = append(all, each.table.ByIndex(byStopping, namespace)...)
		}
	}
	return slices.DeleteFunc(all, func(obj kind.Instance) bool { return now.After(obj.GetDeletionTimestamp().Time) })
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
		stopping := func() []kind.Instance { return s.stoppingIn(namespace, now) }
		return append(all, judgeDeletion(refer(added.kind, obj), obj, stopping, now)...)
	}
	return added
}
