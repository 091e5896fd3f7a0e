package placement_test

import (
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/component-helpers/scheduling/corev1/nodeaffinity"

	"github.com/keelson-dev/keelson/internal/kubernetes/podrules"
)

type requirements = []corev1.NodeSelectorRequirement

// terms returns a term for each requirement that validation accepts for pods, and an empty one.
func terms() []corev1.NodeSelectorTerm {
	out := []corev1.NodeSelectorTerm{{}}
	for operator, lists := range map[corev1.NodeSelectorOperator][][]string{
		corev1.NodeSelectorOpIn:           {{""}, {"5"}, {"x", "5"}},
		corev1.NodeSelectorOpNotIn:        {{""}, {"5"}, {"x", "5"}},
		corev1.NodeSelectorOpExists:       {nil},
		corev1.NodeSelectorOpDoesNotExist: {nil},
		corev1.NodeSelectorOpGt:           {{"4"}, {"05"}, {"x"}},
		corev1.NodeSelectorOpLt:           {{"6"}, {"05"}, {"x"}},
	} {
		for _, values := range lists {
			out = append(out, corev1.NodeSelectorTerm{MatchExpressions: requirements{{Key: "a", Operator: operator, Values: values}}})
		}
	}
	for _, operator := range []corev1.NodeSelectorOperator{corev1.NodeSelectorOpIn, corev1.NodeSelectorOpNotIn} {
		for _, name := range []string{"node", "other"} {
			fields := requirements{{Key: "metadata.name", Operator: operator, Values: []string{name}}}
			out = append(out, corev1.NodeSelectorTerm{MatchFields: fields})
		}
	}
	return out
}

func requiring(terms ...corev1.NodeSelectorTerm) *corev1.Affinity {
	required := &corev1.NodeSelector{NodeSelectorTerms: terms}
	return &corev1.Affinity{NodeAffinity: &corev1.NodeAffinity{RequiredDuringSchedulingIgnoredDuringExecution: required}}
}

func upstream(spec *corev1.PodSpec, node *corev1.Node) bool {
	matches, _ := nodeaffinity.NewRequiredNodeAffinity(spec.NodeSelector, spec.Affinity).Match(node) // Its callers ignore the error too.
	return matches
}

func TestNodeMatches(t *testing.T) {
	affinities := []*corev1.Affinity{nil, {}, {NodeAffinity: &corev1.NodeAffinity{}}, requiring()}
	for _, a := range terms() {
		for _, b := range terms() {
			both := a.DeepCopy()
			both.MatchExpressions = append(both.MatchExpressions, b.MatchExpressions...)
			both.MatchFields = append(both.MatchFields, b.MatchFields...)
			affinities = append(affinities, requiring(a, b), requiring(*both))
		}
	}
	labels := []map[string]string{nil, {"a": ""}, {"a": "5"}, {"a": "06"}, {"a": "x"}, {"a": "5", "b": "5"}}
	for _, has := range labels {
		node := &corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: "node", Labels: has}}
		for _, selector := range labels {
			for _, affinity := range affinities {
				spec := &corev1.PodSpec{NodeSelector: selector, Affinity: affinity}
				require.Equal(t, upstream(spec, node), podrules.NodeMatches(spec, node), "%v, %v, %v", has, selector, affinity)
			}
		}
	}
}

func BenchmarkNodeMatches(b *testing.B) {
	zone := requirements{{Key: corev1.LabelTopologyZone, Operator: corev1.NodeSelectorOpIn, Values: []string{"east", "west"}}}
	spec := &corev1.PodSpec{Affinity: requiring(corev1.NodeSelectorTerm{MatchExpressions: zone})}
	node := &corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: "node", Labels: map[string]string{corev1.LabelTopologyZone: "west"}}}
	both := map[string]func(*corev1.PodSpec, *corev1.Node) bool{"keelson": podrules.NodeMatches, "upstream": upstream}
	for name, matches := range both {
		b.Run(name, func(b *testing.B) {
			b.ReportAllocs()
			for b.Loop() {
				matches(spec, node)
			}
		})
	}
}

// Numbers that are not in canonical form match nothing in Kubernetes.
func TestToleratesComparesCanonicalNumbers(t *testing.T) {
	above := &corev1.Toleration{Key: "a", Operator: corev1.TolerationOpGt, Value: "4"}
	for value, want := range map[string]bool{"5": true, "4": false, "05": false, "x": false} {
		require.Equal(t, want, podrules.Tolerates(above, &corev1.Taint{Key: "a", Value: value}), value)
	}
}
