package nodeselector

import (
	"slices"
	"strconv"

	corev1 "k8s.io/api/core/v1"
)

// Matches ands a term's expressions; a term without any matches nothing. Source: core/v1 NodeSelectorTerm.
func Matches(term *corev1.NodeSelectorTerm, node *corev1.Node) bool {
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
		return (r.Operator == corev1.NodeSelectorOpGt && have > limit) || (r.Operator == corev1.NodeSelectorOpLt && have < limit)
	}
	return false
}
