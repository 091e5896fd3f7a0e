package controller

import (
	"slices"
	"strconv"

	"github.com/go-logr/logr"
	corev1 "k8s.io/api/core/v1"
)

// NodeMatches reports whether a pod's nodeSelector and required node affinity allow a node.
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
	return slices.ContainsFunc(terms, func(term corev1.NodeSelectorTerm) bool { return NodeTermMatches(&term, node) })
}

// NodeTermMatches ands a term's expressions; a term without any matches nothing. Source: core/v1 NodeSelectorTerm.
func NodeTermMatches(term *corev1.NodeSelectorTerm, node *corev1.Node) bool {
	if len(term.MatchExpressions) == 0 && len(term.MatchFields) == 0 {
		return false
	}
	for i := range term.MatchExpressions {
		value, ok := node.Labels[term.MatchExpressions[i].Key]
		if !requirementMatches(&term.MatchExpressions[i], value, ok) {
			return false
		}
	}
	for i := range term.MatchFields {
		ok := term.MatchFields[i].Key == "metadata.name"
		if !ok || !requirementMatches(&term.MatchFields[i], node.Name, true) {
			return false
		}
	}
	return true
}

func requirementMatches(r *corev1.NodeSelectorRequirement, value string, present bool) bool {
	switch r.Operator {
	case corev1.NodeSelectorOpIn:
		return present && slices.Contains(r.Values, value)
	case corev1.NodeSelectorOpNotIn:
		return !present || !slices.Contains(r.Values, value)
	case corev1.NodeSelectorOpExists:
		return present
	case corev1.NodeSelectorOpDoesNotExist:
		return !present
	case corev1.NodeSelectorOpGt, corev1.NodeSelectorOpLt:
		if !present || len(r.Values) != 1 {
			return false
		}
		have, err := strconv.ParseInt(value, 10, 64)
		if err != nil {
			return false
		}
		limit, err := strconv.ParseInt(r.Values[0], 10, 64)
		if err != nil {
			return false
		}
		return r.Operator == corev1.NodeSelectorOpGt && have > limit || r.Operator == corev1.NodeSelectorOpLt && have < limit
	}
	return false
}

// Tolerated says whether any toleration matches a taint. Source: core/v1 Toleration.
func Tolerated(tolerations []corev1.Toleration, taint *corev1.Taint) bool {
	return slices.ContainsFunc(tolerations, func(t corev1.Toleration) bool { return Tolerates(&t, taint) })
}

// Tolerates says whether a toleration matches a taint.
func Tolerates(t *corev1.Toleration, taint *corev1.Taint) bool {
	if t.Key == "" && (t.Operator == "" || t.Operator == corev1.TolerationOpEqual) {
		return false // It is invalid, and would match every taint with its value.
	}
	return t.ToleratesTaint(logr.Discard(), taint, true)
}
