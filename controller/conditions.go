package controller

import (
	"slices"
	"strings"

	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/apiserver/kind"
)

// maxConditionMessage is the length that the schema of metav1.Condition allows.
const maxConditionMessage = 32768

// SetCondition adds or replaces the condition of c's type, and reports whether that changed anything. observed is the object
// that was reconciled, whose generation becomes ObservedGeneration. LastTransitionTime changes only with the status, and a
// message that is too long is truncated. Use it with [Define] or MutateStatus, which write nothing if nothing changed.
func SetCondition(conditions *[]metav1.Condition, observed kind.Instance, c metav1.Condition) bool {
	c.ObservedGeneration = observed.GetGeneration()
	if c.LastTransitionTime.IsZero() {
		c.LastTransitionTime = metav1.Now().Rfc3339Copy()
	}
	c.Message = strings.ToValidUTF8(c.Message[:min(len(c.Message), maxConditionMessage)], "")
	return meta.SetStatusCondition(conditions, c)
}

// JobEnded returns the JobComplete or JobFailed condition of a finished Job, or nil if the Job has not finished.
func JobEnded(s *batchv1.JobStatus) *batchv1.JobCondition {
	for i := range s.Conditions {
		c := &s.Conditions[i]
		if (c.Type == batchv1.JobComplete || c.Type == batchv1.JobFailed) && c.Status == corev1.ConditionTrue {
			return c
		}
	}
	return nil
}

// NodeReady reports whether the node's Ready condition is True.
func NodeReady(n *corev1.Node) bool {
	return slices.ContainsFunc(n.Status.Conditions, func(c corev1.NodeCondition) bool {
		return c.Type == corev1.NodeReady && c.Status == corev1.ConditionTrue
	})
}
