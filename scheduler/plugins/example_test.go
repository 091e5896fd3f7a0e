package plugins_test

import (
	"fmt"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/scheduler"
	"github.com/keelson-dev/keelson/scheduler/plugins"
)

// filter asks one stage about a pod on each node, as a cycle of the scheduler does.
func filter(stage scheduler.Filter, pod *corev1.Pod, targets ...*scheduler.Target) {
	unit := scheduler.NewTarget(targets[0].Node, pod).Units[0]
	cycle := scheduler.NewCycle(unit, scheduler.NewSnapshot(targets))
	if s, ok := stage.(scheduler.PreFilter); ok {
		if v := s.PreFilter(cycle); v != nil {
			fmt.Println(v.Reason)
			return
		}
	}
	for _, t := range targets {
		if v := stage.Filter(cycle, t); v != nil {
			fmt.Printf("%s: %s: %s\n", t.Name, v.Code, v.Reason)
			continue
		}
		fmt.Printf("%s: fits\n", t.Name)
	}
}

func ExampleResources() {
	filter(plugins.Resources{}, pod("big", requests("3", "1Gi")),
		scheduler.NewTarget(node("empty")),
		scheduler.NewTarget(node("busy"), pod("other", requests("2", "1Gi"))))
	// Output:
	// empty: fits
	// busy: Unschedulable: Insufficient cpu
}

func ExampleDeclaredFeatures() {
	filter(plugins.DeclaredFeatures{}, pod("web", restartsAll),
		scheduler.NewTarget(node("new", agent("v1.37.0", "RestartAllContainersOnContainerExits"))),
		scheduler.NewTarget(node("old", agent("v1.34.3"))))
	// Output:
	// new: fits
	// old: Unresolvable: node(s) didn't declare the feature RestartAllContainersOnContainerExits
}

func ExamplePorts() {
	filter(plugins.Ports{}, pod("web", hostPort(80, "")),
		scheduler.NewTarget(node("free")),
		scheduler.NewTarget(node("taken"), pod("other", hostPort(80, "192.0.2.1"))))
	// Output:
	// free: fits
	// taken: Unschedulable: node(s) didn't have free ports for the requested pod ports
}

func ExampleNodeName() {
	filter(plugins.NodeName{}, pod("static", func(p *corev1.Pod) { p.Spec.NodeName = "a" }),
		scheduler.NewTarget(node("a")), scheduler.NewTarget(node("b")))
	// Output:
	// a: fits
	// b: Unresolvable: node(s) didn't match the requested node name
}

func ExampleUnschedulable() {
	filter(plugins.Unschedulable{}, pod("web"),
		scheduler.NewTarget(node("open")),
		scheduler.NewTarget(node("cordoned", func(n *corev1.Node) { n.Spec.Unschedulable = true })))
	// Output:
	// open: fits
	// cordoned: Unresolvable: node(s) were unschedulable
}

func ExampleTaints() {
	filter(plugins.Taints{}, pod("web"),
		scheduler.NewTarget(node("plain")),
		scheduler.NewTarget(node("gpu", taint("gpu", "yes", corev1.TaintEffectNoSchedule))))
	// Output:
	// plain: fits
	// gpu: Unresolvable: node(s) had untolerated taint {gpu: yes}
}

func ExampleNodeAffinity() {
	filter(plugins.NodeAffinity{}, pod("web", func(p *corev1.Pod) { p.Spec.NodeSelector = map[string]string{"zone": "east"} }),
		scheduler.NewTarget(node("a", zone("east"))), scheduler.NewTarget(node("b", zone("west"))))
	// Output:
	// a: fits
	// b: Unresolvable: node(s) didn't match Pod's node affinity/selector
}

func ExampleSpread() {
	web := labelled("app", "web")
	filter(plugins.Spread{}, pod("web-3", web, spread("zone", 1)),
		scheduler.NewTarget(node("a", zone("east")), pod("web-1", web)),
		scheduler.NewTarget(node("b", zone("west"))))
	// Output:
	// a: Unschedulable: node(s) didn't match pod topology spread constraints
	// b: fits
}

func ExamplePodAffinity() {
	filter(plugins.PodAffinity{}, pod("web-2", antiAffinity("zone", map[string]string{"app": "web"})),
		scheduler.NewTarget(node("a", zone("east")), pod("web-1", labelled("app", "web"))),
		scheduler.NewTarget(node("b", zone("west"))))
	// Output:
	// a: Unschedulable: node(s) didn't match pod anti-affinity rules
	// b: fits
}

func ExamplePreemption() {
	priority := func(n int32) func(*corev1.Pod) { return func(p *corev1.Pod) { p.Spec.Priority = &n } }
	busy := scheduler.NewTarget(node("a"), pod("batch", requests("3", "1Gi")), pod("web", requests("1", "1Gi"), priority(5)))
	urgent := scheduler.NewTarget(busy.Node, pod("urgent", requests("2", "1Gi"), priority(100))).Units[0]
	cycle := scheduler.NewCycle(urgent, scheduler.NewSnapshot([]*scheduler.Target{busy})).With(plugins.Resources{})
	room := (&plugins.Preemption{}).Preempt(cycle, map[string]*scheduler.Verdict{"a": cycle.Fits(busy)})
	for _, victim := range room.Options[room.Target].Units {
		fmt.Println(room.Target, "without", victim.Key())
	}
	fmt.Println(room)
	// Output:
	// a without default/batch
	// preemption: making room on node a, preempting 1 victim(s).
}

func node(name string, change ...func(*corev1.Node)) *corev1.Node {
	n := &corev1.Node{Name: name, Labels: map[string]string{corev1.LabelHostname: name}}
	n.Status.Allocatable = corev1.ResourceList{
		corev1.ResourceCPU:    resource.MustParse("4"),
		corev1.ResourceMemory: resource.MustParse("8Gi"),
		corev1.ResourcePods:   resource.MustParse("3"),
	}
	for _, c := range change {
		c(n)
	}
	return n
}

func zone(z string) func(*corev1.Node) { return func(n *corev1.Node) { n.Labels["zone"] = z } }

func taint(key, value string, effect corev1.TaintEffect) func(*corev1.Node) {
	return func(n *corev1.Node) {
		n.Spec.Taints = append(n.Spec.Taints, corev1.Taint{Key: key, Value: value, Effect: effect})
	}
}

func agent(version string, features ...string) func(*corev1.Node) {
	return func(n *corev1.Node) {
		n.Status.NodeInfo.KubeletVersion, n.Status.DeclaredFeatures = version, features
	}
}

func pod(name string, change ...func(*corev1.Pod)) *corev1.Pod {
	p := &corev1.Pod{Name: name, Namespace: "default", UID: "uid-1"}
	p.Spec.Containers = []corev1.Container{{Name: "c"}}
	for _, c := range change {
		c(p)
	}
	return p
}

func requests(cpu, memory string) func(*corev1.Pod) {
	return func(p *corev1.Pod) {
		p.Spec.Containers[0].Resources.Requests = corev1.ResourceList{
			corev1.ResourceCPU: resource.MustParse(cpu), corev1.ResourceMemory: resource.MustParse(memory),
		}
	}
}

func labelled(kv ...string) func(*corev1.Pod) {
	return func(p *corev1.Pod) {
		p.Labels = map[string]string{}
		for i := 0; i < len(kv); i += 2 {
			p.Labels[kv[i]] = kv[i+1]
		}
	}
}

func hostPort(port int32, ip string) func(*corev1.Pod) {
	return func(p *corev1.Pod) {
		p.Spec.Containers[0].Ports = []corev1.ContainerPort{{HostPort: port, HostIP: ip, Protocol: corev1.ProtocolTCP}}
	}
}

func antiAffinity(key string, match map[string]string) func(*corev1.Pod) {
	return func(p *corev1.Pod) {
		p.Spec.Affinity = &corev1.Affinity{PodAntiAffinity: &corev1.PodAntiAffinity{
			RequiredDuringSchedulingIgnoredDuringExecution: []corev1.PodAffinityTerm{
				{TopologyKey: key, LabelSelector: &metav1.LabelSelector{MatchLabels: match}},
			},
		}}
	}
}

func spread(key string, skew int32) func(*corev1.Pod) {
	return func(p *corev1.Pod) {
		labelled("app", "web")(p)
		p.Spec.TopologySpreadConstraints = []corev1.TopologySpreadConstraint{{
			MaxSkew: skew, TopologyKey: key, WhenUnsatisfiable: corev1.DoNotSchedule,
			LabelSelector: &metav1.LabelSelector{MatchLabels: map[string]string{"app": "web"}},
		}}
	}
}

func restartsAll(p *corev1.Pod) {
	p.Spec.InitContainers = []corev1.Container{{Name: "s", RestartPolicyRules: []corev1.ContainerRestartRule{
		{Action: corev1.ContainerRestartRuleActionRestartAllContainers},
	}}}
}
