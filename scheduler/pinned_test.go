package scheduler_test

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/scheduler"
	"github.com/keelson-dev/keelson/scheduler/plugins"
)

// pinTo returns a copy of a pod that requires one of the nodes by name.
func pinTo(p *corev1.Pod, nodes ...string) *corev1.Pod {
	required := &corev1.NodeSelector{}
	for _, node := range nodes {
		name := []corev1.NodeSelectorRequirement{{Key: metav1.ObjectNameField, Operator: corev1.NodeSelectorOpIn, Values: []string{node}}}
		required.NodeSelectorTerms = append(required.NodeSelectorTerms, corev1.NodeSelectorTerm{MatchFields: name})
	}
	if p = p.DeepCopy(); p.Spec.Affinity == nil {
		p.Spec.Affinity = &corev1.Affinity{}
	}
	p.Spec.Affinity.NodeAffinity = &corev1.NodeAffinity{RequiredDuringSchedulingIgnoredDuringExecution: required}
	return p
}

// visitedNodes is a filter that records the nodes that it is asked about.
type visitedNodes map[string]bool

func (visitedNodes) Name() string { return "Visited" }

func (visitedNodes) Group(*scheduler.Unit) (scheduler.Grouping, bool) {
	return scheduler.Grouping{}, true
}

func (v visitedNodes) Filter(_ *scheduler.Cycle, t *scheduler.Target) *scheduler.Verdict {
	v[t.Name] = true
	return nil
}

func TestPinnedPodVisitsOnlyItsNode(t *testing.T) {
	cp := newControlPlane(t)
	for name, test := range map[string]struct {
		plugins []scheduler.Plugin
		nodes   []string
		visits  int
	}{
		"one node":             {plugins.Default(), []string{"n3"}, 1},
		"either of two":        {plugins.Default(), []string{"n3", "n4"}, 10},
		"without NodeAffinity": {nil, []string{"n3"}, 10},
	} {
		visited := visitedNodes{}
		s, err := scheduler.New(cp.Client, append([]scheduler.Plugin{visited}, test.plugins...), scheduler.Config{})
		require.NoError(t, err)
		for i := range 10 {
			status := corev1.NodeStatus{Allocatable: corev1.ResourceList{corev1.ResourcePods: resource.MustParse("1")}}
			s.ReportNode(&corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: fmt.Sprint("n", i)}, Status: status})
		}
		owners := []metav1.OwnerReference{{Kind: "DaemonSet", Name: "d", UID: "d", Controller: new(true)}}
		p := pinTo(&corev1.Pod{ObjectMeta: metav1.ObjectMeta{Namespace: "x", Name: "p", OwnerReferences: owners}}, test.nodes...)
		require.NotEmpty(t, s.DecideAndAssume(p), name)
		require.Len(t, visited, test.visits, name)
	}
}
