package plugins_test

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/scheduler"
	"github.com/keelson-dev/keelson/scheduler/plugins"
)

func affinity(key string, match map[string]string) func(*corev1.Pod) {
	return func(p *corev1.Pod) {
		p.Spec.Affinity = &corev1.Affinity{PodAffinity: &corev1.PodAffinity{
			RequiredDuringSchedulingIgnoredDuringExecution: []corev1.PodAffinityTerm{{TopologyKey: key, LabelSelector: &metav1.LabelSelector{MatchLabels: match}}},
		}}
	}
}

// near adds a required term to a pod's affinity.
func near(key string, match map[string]string) func(*corev1.Pod) {
	return func(p *corev1.Pod) {
		a := p.Spec.Affinity.PodAffinity
		a.RequiredDuringSchedulingIgnoredDuringExecution = append(a.RequiredDuringSchedulingIgnoredDuringExecution,
			corev1.PodAffinityTerm{TopologyKey: key, LabelSelector: &metav1.LabelSelector{MatchLabels: match}})
	}
}

// prefers is a preferred term, of affinity or, with a weight below 0, of anti-affinity.
func prefers(weight int32, match map[string]string) func(*corev1.Pod) {
	return func(p *corev1.Pod) {
		term := corev1.PodAffinityTerm{TopologyKey: "zone", LabelSelector: &metav1.LabelSelector{MatchLabels: match}}
		p.Spec.Affinity = &corev1.Affinity{PodAffinity: &corev1.PodAffinity{PreferredDuringSchedulingIgnoredDuringExecution: []corev1.WeightedPodAffinityTerm{{Weight: weight, PodAffinityTerm: term}}}}
		if weight < 0 {
			p.Spec.Affinity = &corev1.Affinity{PodAntiAffinity: &corev1.PodAntiAffinity{PreferredDuringSchedulingIgnoredDuringExecution: []corev1.WeightedPodAffinityTerm{{Weight: -weight, PodAffinityTerm: term}}}}
		}
	}
}

// image is one that a node has, of so many MiB.
func image(name string, size int64) func(*corev1.Node) {
	return func(n *corev1.Node) {
		n.Status.Images = append(n.Status.Images, corev1.ContainerImage{Names: []string{name}, SizeBytes: size << 20})
	}
}

func inNamespace(namespace string) func(*corev1.Pod) {
	return func(p *corev1.Pod) { p.Namespace = namespace }
}

// sidecar has the pod's ports in an init container that goes on running.
func sidecar(p *corev1.Pod) {
	p.Spec.InitContainers = []corev1.Container{{Name: "s", RestartPolicy: new(corev1.ContainerRestartPolicyAlways), Ports: p.Spec.Containers[0].Ports}}
	p.Spec.Containers[0].Ports = nil
}

func required(e ...corev1.NodeSelectorRequirement) func(*corev1.Pod) {
	return func(p *corev1.Pod) {
		p.Spec.Affinity = &corev1.Affinity{NodeAffinity: &corev1.NodeAffinity{RequiredDuringSchedulingIgnoredDuringExecution: &corev1.NodeSelector{
			NodeSelectorTerms: []corev1.NodeSelectorTerm{{MatchExpressions: e}},
		}}}
	}
}

func tolerates(t corev1.Toleration) func(*corev1.Pod) {
	return func(p *corev1.Pod) { p.Spec.Tolerations = append(p.Spec.Tolerations, t) }
}

func TestFilters(t *testing.T) {
	in := func(op corev1.NodeSelectorOperator, values ...string) corev1.NodeSelectorRequirement {
		return corev1.NodeSelectorRequirement{Key: "zone", Operator: op, Values: values}
	}
	web := labelled("app", "web")
	for _, tc := range []struct {
		name   string
		plugin interface {
			scheduler.Plugin
			scheduler.Filter
		}
		pod     *corev1.Pod
		targets []*scheduler.Target
		want    []string // the reason on each target; empty means that it fits
	}{
		{"node name", plugins.NodeName{}, pod("p", func(p *corev1.Pod) { p.Spec.NodeName = "b" }), []*scheduler.Target{
			scheduler.NewTarget(node("a")), scheduler.NewTarget(node("b")),
		}, []string{"node(s) didn't match the requested node name", ""}},
		{"cordoned", plugins.Unschedulable{}, pod("p"), []*scheduler.Target{
			scheduler.NewTarget(node("a", func(n *corev1.Node) { n.Spec.Unschedulable = true })), scheduler.NewTarget(node("b")),
		}, []string{"node(s) were unschedulable", ""}},
		{"cordoned but tolerated", plugins.Unschedulable{}, pod("p", tolerates(corev1.Toleration{Key: corev1.TaintNodeUnschedulable, Operator: corev1.TolerationOpExists})), []*scheduler.Target{
			scheduler.NewTarget(node("a", func(n *corev1.Node) { n.Spec.Unschedulable = true })),
		}, []string{""}},
		{"taints", plugins.Taints{}, pod("p", tolerates(corev1.Toleration{Key: "k", Operator: corev1.TolerationOpEqual, Value: "v"})), []*scheduler.Target{
			scheduler.NewTarget(node("a", taint("k", "v", corev1.TaintEffectNoSchedule))),
			scheduler.NewTarget(node("b", taint("k", "other", corev1.TaintEffectNoExecute))),
			scheduler.NewTarget(node("c", taint("x", "", corev1.TaintEffectPreferNoSchedule))),
		}, []string{"", "node(s) had untolerated taint {k: other}", ""}},
		{"resources", plugins.Resources{}, pod("p", requests("3", "6Gi")), []*scheduler.Target{
			scheduler.NewTarget(node("a")),
			scheduler.NewTarget(node("b"), pod("x", requests("1500m", "1Gi"))),
			scheduler.NewTarget(node("c"), pod("x", requests("2", "4Gi"))),
			scheduler.NewTarget(node("d"), pod("x"), pod("y"), pod("z")),
		}, []string{"", "Insufficient cpu", "Insufficient cpu, Insufficient memory", "Too many pods"}},
		{"declared features", plugins.DeclaredFeatures{}, pod("p", restartsAll), []*scheduler.Target{
			scheduler.NewTarget(node("a", agent("v1.37.0", "RestartAllContainersOnContainerExits"))), scheduler.NewTarget(node("b", agent("v1.34.3"))),
			scheduler.NewTarget(node("c", agent("v1.37.0+keelson"))), scheduler.NewTarget(node("d")),
		}, []string{"", "node(s) didn't declare the feature RestartAllContainersOnContainerExits", "", ""}},
		{"no declared feature is needed", plugins.DeclaredFeatures{}, pod("p"), []*scheduler.Target{scheduler.NewTarget(node("a", agent("v1.34.3")))}, []string{""}},
		{"ports", plugins.Ports{}, pod("p", hostPort(80, "")), []*scheduler.Target{
			scheduler.NewTarget(node("a"), pod("x", hostPort(80, "10.0.0.1"))), scheduler.NewTarget(node("b"), pod("x", hostPort(81, ""))),
		}, []string{"node(s) didn't have free ports for the requested pod ports", ""}},
		{"ports on different addresses", plugins.Ports{}, pod("p", hostPort(80, "10.0.0.2")), []*scheduler.Target{
			scheduler.NewTarget(node("a"), pod("x", hostPort(80, "10.0.0.1"))),
		}, []string{""}},
		{"ports of sidecars", plugins.Ports{}, pod("p", hostPort(80, ""), sidecar), []*scheduler.Target{
			scheduler.NewTarget(node("a"), pod("x", hostPort(80, ""))), scheduler.NewTarget(node("b"), pod("x", hostPort(80, ""), sidecar)), scheduler.NewTarget(node("c"), pod("x")),
		}, []string{"node(s) didn't have free ports for the requested pod ports", "node(s) didn't have free ports for the requested pod ports", ""}},
		{"selector", plugins.NodeAffinity{}, pod("p", func(p *corev1.Pod) { p.Spec.NodeSelector = map[string]string{"zone": "z1"} }), []*scheduler.Target{
			scheduler.NewTarget(node("a", zone("z1"))), scheduler.NewTarget(node("b")),
		}, []string{"", "node(s) didn't match Pod's node affinity/selector"}},
		{"not in", plugins.NodeAffinity{}, pod("p", required(in(corev1.NodeSelectorOpNotIn, "z1"))), []*scheduler.Target{
			scheduler.NewTarget(node("a", zone("z1"))), scheduler.NewTarget(node("b")),
		}, []string{"node(s) didn't match Pod's node affinity/selector", ""}},
		{"greater", plugins.NodeAffinity{}, pod("p", required(in(corev1.NodeSelectorOpGt, "5"))), []*scheduler.Target{
			scheduler.NewTarget(node("a", zone("6"))), scheduler.NewTarget(node("b", zone("5"))), scheduler.NewTarget(node("c", zone("x"))),
		}, []string{"", "node(s) didn't match Pod's node affinity/selector", "node(s) didn't match Pod's node affinity/selector"}},
		{"empty term matches nothing", plugins.NodeAffinity{}, pod("p", required()), []*scheduler.Target{
			scheduler.NewTarget(node("a")),
		}, []string{"node(s) didn't match Pod's node affinity/selector"}},
		{"spread with an empty selector", plugins.Spread{}, pod("p", spread("zone", 1), func(p *corev1.Pod) {
			p.Spec.TopologySpreadConstraints[0].LabelSelector = &metav1.LabelSelector{}
		}), []*scheduler.Target{
			scheduler.NewTarget(node("a", zone("z1")), pod("x", web)), scheduler.NewTarget(node("b", zone("z2"))),
		}, []string{"", ""}},
		{"spread", plugins.Spread{}, pod("p", spread("zone", 1)), []*scheduler.Target{
			scheduler.NewTarget(node("a", zone("z1")), pod("x", web)), scheduler.NewTarget(node("b", zone("z2"))), scheduler.NewTarget(node("c")),
		}, []string{"node(s) didn't match pod topology spread constraints", "", "node(s) didn't match pod topology spread constraints (missing required label)"}},
		{"anti-affinity", plugins.PodAffinity{}, pod("p", antiAffinity("zone", map[string]string{"app": "web"})), []*scheduler.Target{
			scheduler.NewTarget(node("a", zone("z1")), pod("x", web)), scheduler.NewTarget(node("b", zone("z1"))), scheduler.NewTarget(node("c", zone("z2"))),
		}, []string{"node(s) didn't match pod anti-affinity rules", "node(s) didn't match pod anti-affinity rules", ""}},
		{"anti-affinity of a placed pod", plugins.PodAffinity{}, pod("p", web), []*scheduler.Target{
			scheduler.NewTarget(node("a", zone("z1")), pod("x", antiAffinity("zone", map[string]string{"app": "web"}))), scheduler.NewTarget(node("b", zone("z2"))),
		}, []string{"node(s) didn't satisfy existing pods anti-affinity rules", ""}},
		{"affinity", plugins.PodAffinity{}, pod("p", affinity("zone", map[string]string{"app": "web"})), []*scheduler.Target{
			scheduler.NewTarget(node("a", zone("z1")), pod("x", web)), scheduler.NewTarget(node("b", zone("z2"))),
		}, []string{"", "node(s) didn't match pod affinity rules"}},
		{"affinity: one pod has to match all terms", plugins.PodAffinity{}, pod("p", affinity("zone", map[string]string{"app": "web"}), near("zone", map[string]string{"tier": "1"})), []*scheduler.Target{
			scheduler.NewTarget(node("a", zone("z1")), pod("x", web), pod("y", labelled("tier", "1"))), scheduler.NewTarget(node("b", zone("z2")), pod("x", labelled("app", "web", "tier", "1"))),
		}, []string{"node(s) didn't match pod affinity rules", ""}},
		{"anti-affinity in all namespaces", plugins.PodAffinity{}, pod("p", antiAffinity("zone", map[string]string{"app": "web"}), func(p *corev1.Pod) {
			p.Spec.Affinity.PodAntiAffinity.RequiredDuringSchedulingIgnoredDuringExecution[0].NamespaceSelector = &metav1.LabelSelector{}
		}), []*scheduler.Target{
			scheduler.NewTarget(node("a", zone("z1")), pod("x", web, inNamespace("other"))), scheduler.NewTarget(node("b", zone("z2"))),
		}, []string{"node(s) didn't match pod anti-affinity rules", ""}},
		{"affinity to itself, the first of its group", plugins.PodAffinity{}, pod("p", web, affinity("zone", map[string]string{"app": "web"})), []*scheduler.Target{
			scheduler.NewTarget(node("a", zone("z1"))),
		}, []string{""}},
	} {
		t.Run(tc.name, func(t *testing.T) {
			c := scheduler.NewCycle(scheduler.NewTarget(node("scratch"), tc.pod).Units[0], scheduler.NewSnapshot(tc.targets))
			if p, ok := tc.plugin.(scheduler.PreFilter); ok {
				require.Nil(t, p.PreFilter(c))
			}
			for i, target := range tc.targets {
				v := tc.plugin.Filter(c, target)
				got := ""
				if v != nil {
					got = v.Reason
				}
				require.Equal(t, tc.want[i], got, "on %s", target.Name)
			}
		})
	}
}

// TestScores has the scores that kube-scheduler gives, computed by hand from its formulas.
func TestScores(t *testing.T) {
	web := map[string]string{"app": "web"}
	owned := func(p *corev1.Pod) {
		p.OwnerReferences = []metav1.OwnerReference{{Kind: "ReplicaSet", Name: "rs", UID: "rs", Controller: new(true)}}
	}
	zoned := func(z string) func(*corev1.Node) {
		return func(n *corev1.Node) { n.Labels[corev1.LabelTopologyZone] = z }
	}
	softly := func(p *corev1.Pod) { p.Spec.TopologySpreadConstraints[0].WhenUnsatisfiable = corev1.ScheduleAnyway }
	for _, tc := range []struct {
		name    string
		plugin  scheduler.Score
		pod     *corev1.Pod
		targets []*scheduler.Target
		want    []int64
	}{
		{"free and balanced", plugins.Resources{}, pod("p", requests("1", "2Gi")), []*scheduler.Target{
			scheduler.NewTarget(node("a")),                                 // a quarter of both is used, as evenly as before: 75 and 75
			scheduler.NewTarget(node("b"), pod("x", requests("2", "4Gi"))), // three quarters of both: 25 and 75
			scheduler.NewTarget(node("c"), pod("x", requests("2", "2Gi"))), // 3/4 and 2/4, uneven as before: 37.5 and 75
		}, []int64{75, 50, 56}},
		{"pods without requests count, too", plugins.Resources{}, pod("p"), []*scheduler.Target{
			scheduler.NewTarget(node("a")), scheduler.NewTarget(node("b"), pod("x"), pod("y")),
		}, []int64{48, 46}},
		{"siblings are apart by node and zone", plugins.Spread{}, pod("p", owned), []*scheduler.Target{
			scheduler.NewTarget(node("a", zoned("z1")), pod("x", owned)), // ln 5 + ln 4 + 6 = 9
			scheduler.NewTarget(node("b", zoned("z1"))),                  // ln 4 + 6 = 7
			scheduler.NewTarget(node("c", zoned("z2"))),                  // 6
		}, []int64{66, 88, 100}},
		{"preferred spreading", plugins.Spread{}, pod("p", spread("zone", 1), softly), []*scheduler.Target{
			scheduler.NewTarget(node("a", zone("z1")), pod("x", labelled("app", "web"))), scheduler.NewTarget(node("b", zone("z2"))), scheduler.NewTarget(node("c")),
		}, []int64{0, 100, 0}},
		{"required spreading is no preference", plugins.Spread{}, pod("p", spread("zone", 5)), []*scheduler.Target{
			scheduler.NewTarget(node("a", zone("z1")), pod("x", labelled("app", "web"))), scheduler.NewTarget(node("b", zone("z2"))),
		}, []int64{100, 100}},
		{"images that are there", plugins.ImageLocality{}, pod("p", func(p *corev1.Pod) { p.Spec.Containers[0].Image = "example.com:5000/web" }), []*scheduler.Target{
			scheduler.NewTarget(node("a", image("example.com:5000/web:latest", 1000))), scheduler.NewTarget(node("b", image("example.com:5000/web:latest", 500))),
			scheduler.NewTarget(node("c", image("example.com:5000/web:old", 1000))), scheduler.NewTarget(node("d")),
		}, []int64{48, 23, 0, 0}}, // half of the nodes have it: (500 - 23) of (1000 - 23), and (250 - 23)
		{"what placed pods prefer", plugins.PodAffinity{}, pod("p", labelled("app", "web")), []*scheduler.Target{
			scheduler.NewTarget(node("a", zone("z1")), pod("x", prefers(-10, web))),
			scheduler.NewTarget(node("b", zone("z2")), pod("x", prefers(30, web))),
			scheduler.NewTarget(node("c", zone("z3"))),
			scheduler.NewTarget(node("d", zone("z4")), pod("x", affinity("zone", web)), pod("y", affinity("zone", web))), // 1 each
		}, []int64{0, 100, 25, 30}},
	} {
		t.Run(tc.name, func(t *testing.T) {
			c := scheduler.NewCycle(unitOf(tc.pod), scheduler.NewSnapshot(tc.targets))
			if p, ok := tc.plugin.(scheduler.PreFilter); ok {
				require.Nil(t, p.PreFilter(c))
			}
			if p, ok := tc.plugin.(scheduler.PreScore); ok {
				require.Nil(t, p.PreScore(c, tc.targets))
			}
			var got []int64
			for _, target := range tc.targets {
				got = append(got, tc.plugin.Score(c, target))
			}
			if p, ok := tc.plugin.(scheduler.Normalizer); ok {
				p.Normalize(c, got)
			}
			require.Equal(t, tc.want, got)
		})
	}
}

// TestWeights has those of kube-scheduler, whose NodeResourcesFit and NodeResourcesBalancedAllocation are one here.
func TestWeights(t *testing.T) {
	got := map[string]int64{}
	for _, p := range plugins.Default() {
		if w, ok := p.(scheduler.Weigher); ok {
			got[p.Name()] = w.Weight()
		}
	}
	require.Equal(t, map[string]int64{"TaintToleration": 3, "NodeAffinity": 2, "NodeResourcesFit": 2, "PodTopologySpread": 2, "InterPodAffinity": 2}, got)
}

func ExampleDefault() {
	for _, p := range plugins.Default() {
		fmt.Println(p.Name())
	}
	// Output:
	// NodeName
	// NodeUnschedulable
	// TaintToleration
	// NodeAffinity
	// NodeDeclaredFeatures
	// NodePorts
	// NodeResourcesFit
	// PodTopologySpread
	// InterPodAffinity
	// ImageLocality
	// PodSecurity
	// VolumeRestrictions
	// NodeVolumeLimits
	// VolumeZone
	// VolumeBinding
	// DynamicResources
	// GangScheduling
	// Coscheduling
	// DefaultPreemption
}
