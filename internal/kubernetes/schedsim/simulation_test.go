package schedsim

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/controller/cloud"
	"github.com/keelson-dev/keelson/scheduler"
	"github.com/keelson-dev/keelson/scheduler/plugins"
)

func simulatedNode(name string) *corev1.Node {
	return &corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: name}, Status: corev1.NodeStatus{Allocatable: corev1.ResourceList{
		corev1.ResourceCPU: resource.MustParse("4"), corev1.ResourceMemory: resource.MustParse("8Gi"), corev1.ResourcePods: resource.MustParse("110"),
	}}}
}

func simulatedPod(name, cpu string) *corev1.Pod {
	return &corev1.Pod{ObjectMeta: metav1.ObjectMeta{Namespace: "default", Name: name}, Spec: corev1.PodSpec{Containers: []corev1.Container{{
		Name: "c", Resources: corev1.ResourceRequirements{Requests: corev1.ResourceList{corev1.ResourceCPU: resource.MustParse(cpu)}},
	}}}}
}

// confused is an application's scheduler plugin that panics.
type confused struct{}

func (confused) Name() string                                  { return "Confused" }
func (confused) PreFilter(*scheduler.Cycle) *scheduler.Verdict { panic("lost") }

func TestSimulation(t *testing.T) {
	anywhere := func(string) bool { return true }
	place := func(s cloud.Simulation, pod *corev1.Pod) string {
		_, node, why := s.Place(pod, anywhere)
		return node + why
	}
	just := simulatedPod("just", "3")
	old := simulatedNode("a")
	old.Spec.Unschedulable = true
	snapshot := scheduler.NewSnapshot([]*scheduler.Target{scheduler.NewTarget(old, just), scheduler.NewTarget(simulatedNode("gone"))})
	stages := []scheduler.Plugin{plugins.NodeName{}, plugins.Unschedulable{}, plugins.Resources{}}
	first := New(snapshot, []*corev1.Node{simulatedNode("a"), simulatedNode("b")}, stages)

	require.Equal(t, "a", place(first, simulatedPod("small", "1")), "the node is as it is now")
	require.Equal(t, "b", place(first, simulatedPod("large", "2")))
	require.Equal(t, "a", place(first, just), "it has its place, and does not count twice")
	require.Equal(t, "Insufficient cpu", place(first, simulatedPod("huge", "5")))

	full, node, _ := first.Place(simulatedPod("large", "2"), anywhere)
	require.Equal(t, "b", node)
	require.Equal(t, "Insufficient cpu", place(full, simulatedPod("larger", "3")))
	require.Equal(t, "b", place(first, simulatedPod("larger", "3")), "what was asked changed nothing")
	require.Equal(t, "c", place(full.With(simulatedNode("c")), simulatedPod("larger", "3")))
	require.Equal(t, "b", place(first.Without("a"), just))
	require.Equal(t, "there is no node", place(first.Without("a").Without("b").Without("c"), just))

	require.Equal(t, "plugin Confused: PreFilter panicked: lost", place(New(snapshot, []*corev1.Node{old}, append(stages, confused{})), simulatedPod("small", "1")))
}

// BenchmarkSimulation asks about a pod that fits none of a thousand nodes with twenty pods each.
func BenchmarkSimulation(b *testing.B) {
	var targets []*scheduler.Target
	var nodes []*corev1.Node
	for i := range 1000 {
		var pods []*corev1.Pod
		for j := range 20 {
			pods = append(pods, simulatedPod(fmt.Sprintf("%d-%d", i, j), "100m"))
		}
		nodes = append(nodes, simulatedNode(fmt.Sprintf("node-%04d", i)))
		targets = append(targets, scheduler.NewTarget(nodes[i], pods...))
	}
	s := New(scheduler.NewSnapshot(targets), nodes, plugins.Default())
	pod := simulatedPod("pod", "3")
	for b.Loop() {
		_, node, _ := s.Place(pod, func(string) bool { return true })
		if node != "" {
			b.Fatal(node)
		}
	}
}
