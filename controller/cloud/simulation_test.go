package cloud

import (
	"cmp"
	"context"
	"maps"
	"slices"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/kubernetes/podrules"
)

// naive is a Simulation that considers CPU, node selectors and taints.
type naive map[string]naiveNode

type naiveNode struct {
	node *corev1.Node
	pods []*corev1.Pod
}

func (s naive) Place(pod *corev1.Pod, on func(string) bool) (after Simulation, node, why string) {
	for name, n := range s {
		if on(name) && slices.ContainsFunc(n.pods, func(p *corev1.Pod) bool { return p.Namespace == pod.Namespace && p.Name == pod.Name }) {
			return s, name, ""
		}
	}
	for _, name := range slices.Sorted(maps.Keys(s)) {
		n := s[name]
		free := n.node.Status.Allocatable.Cpu().DeepCopy()
		for _, p := range append(n.pods[:len(n.pods):len(n.pods)], pod) {
			free.Sub(cpuOf(p))
		}
		tainted := slices.ContainsFunc(n.node.Spec.Taints, func(t corev1.Taint) bool {
			return t.Effect != corev1.TaintEffectPreferNoSchedule && !podrules.Tolerated(pod.Spec.Tolerations, &t)
		})
		switch {
		case !on(name):
		case tainted:
			why = "tainted"
		case !podrules.NodeMatches(&pod.Spec, n.node):
			why = "not selected"
		case free.Sign() < 0:
			why = "too small"
		default:
			return s.With(n.node, append(n.pods[:len(n.pods):len(n.pods)], pod)...), name, ""
		}
	}
	return s, "", cmp.Or(why, "no node")
}

func cpuOf(p *corev1.Pod) resource.Quantity {
	return p.Spec.Containers[0].Resources.Requests.Cpu().DeepCopy()
}

func (s naive) With(node *corev1.Node, pods ...*corev1.Pod) Simulation {
	out := maps.Clone(s)
	out[node.Name] = naiveNode{node, pods}
	return out
}

func (s naive) Without(node string) Simulation {
	out := maps.Clone(s)
	delete(out, node)
	return out
}

// naiveScheduler reads the cluster again for each simulation.
type naiveScheduler struct{ c client.Client }

func (s naiveScheduler) Simulate(ctx context.Context) (Simulation, error) {
	nodes, err := client.For(s.c, kind.Node).List(ctx)
	if err != nil {
		return nil, err
	}
	pods, err := client.For(s.c, kind.Pod).List(ctx)
	if err != nil {
		return nil, err
	}
	out := naive{}
	for _, n := range nodes.Items {
		out[n.Name] = naiveNode{n, slices.DeleteFunc(slices.Clone(pods.Items), func(p *corev1.Pod) bool { return p.Spec.NodeName != n.Name })}
	}
	return out, nil
}

// NaiveScheduler is for tests outside of the package.
func NaiveScheduler(c client.Client) Scheduler { return naiveScheduler{c} }
