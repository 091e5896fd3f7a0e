package podrules

import (
	"slices"

	"github.com/go-logr/logr"
	corev1 "k8s.io/api/core/v1"

	"github.com/keelson-dev/keelson/internal/kubernetes/nodeselector"
)

// NodeMatches reports whether a pod's nodeSelector and required node affinity allow a node.
//
// It does not call k8s.io/component-helpers, which parses and validates a selector before it can match it. The scheduler matches each
// pod against each node, and compat/placement shows that this would take tens of times as long. It also compares the results.
func NodeMatches(spec *corev1.PodSpec, node *corev1.Node) bool {
	for key, want := range spec.NodeSelector {
		if have, ok := node.Labels[key]; !ok || have != want {
			return false
		}
	}
	a := spec.Affinity
	if a == nil || a.NodeAffinity == nil || a.NodeAffinity.RequiredDuringSchedulingIgnoredDuringExecution == nil {
		return true
	}
	terms := a.NodeAffinity.RequiredDuringSchedulingIgnoredDuringExecution.NodeSelectorTerms
	return slices.ContainsFunc(terms, func(term corev1.NodeSelectorTerm) bool { return nodeselector.Matches(&term, node) })
}

// Tolerated reports whether any toleration matches a taint. Source: core/v1 Toleration.
func Tolerated(tolerations []corev1.Toleration, taint *corev1.Taint) bool {
	return slices.ContainsFunc(tolerations, func(t corev1.Toleration) bool { return Tolerates(&t, taint) })
}

// Tolerates reports whether a toleration matches a taint.
func Tolerates(t *corev1.Toleration, taint *corev1.Taint) bool {
	if t.Key == "" && (t.Operator == "" || t.Operator == corev1.TolerationOpEqual) {
		return false // It is invalid, and would match every taint with its value.
	}
	return t.ToleratesTaint(logr.Discard(), taint, true)
}
