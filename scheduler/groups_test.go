package scheduler_test

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/keelson-dev/keelson/internal/tests/testenv"
	"github.com/keelson-dev/keelson/scheduler"
	"github.com/keelson-dev/keelson/scheduler/plugins"
)

// even is an application's plugin that declares its inputs: pods prefer nodes with as many of their tier as possible, but not three.
type even struct{}

func (even) Name() string { return "Even" }

func (even) Group(u *scheduler.Unit) (scheduler.Grouping, bool) {
	return scheduler.Grouping{Unit: u.Pod.Labels["tier"]}, true
}

func (even) same(c *scheduler.Cycle, t *scheduler.Target) (n int64) {
	for _, u := range t.Units {
		if u.Pod.Labels["tier"] == c.Unit.Pod.Labels["tier"] {
			n++
		}
	}
	return n
}

func (e even) Filter(c *scheduler.Cycle, t *scheduler.Target) *scheduler.Verdict {
	if e.same(c, t) == 3 {
		return scheduler.Reject("node(s) had three of the tier")
	}
	return nil
}

func (e even) Score(c *scheduler.Cycle, t *scheduler.Target) int64 { return min(e.same(c, t), 10) * 3 }

// TestGroupsDecideAsAllNodes simulates small clusters, and compares each decision on groups of nodes with the decision for which every
// plugin evaluates every node.
func TestGroupsDecideAsAllNodes(t *testing.T) {
	testenv.Long(t)
	cp := newControlPlane(t)
	var placed, nowhere, ungrouped, beside int
	for seed := range uint64(150) {
		r := rand.New(rand.NewPCG(seed, 1))
		s, err := scheduler.New(cp.Client, append(plugins.Default(), even{}), scheduler.Config{Weights: map[string]int64{"Even": int64(r.IntN(3)), "NodeAffinity": 2}})
		require.NoError(t, err)
		if seed%3 == 0 {
			s.ForgetSoon()
		}
		w := world{r: r}
		nodes, pods := map[string]bool{}, map[string]*corev1.Pod{}
		for i := range 4 + r.IntN(8) {
			n := w.node(i)
			nodes[n.Name] = true
			s.ReportNode(n)
		}
		for range 3 + r.IntN(4) {
			w.templates = append(w.templates, w.template())
		}
		var kept *corev1.Pod
		for step := range 60 {
			switch r.IntN(13) {
			case 12:
				s.ReportNamespace(pickOne(r, "x", "y"), map[string]string{"team": pickOne(r, "a", "b")})
			case 0:
				n := w.node(r.IntN(12))
				nodes[n.Name] = true
				s.ReportNode(n)
			case 1:
				if name := fmt.Sprintf("n%d", r.IntN(12)); nodes[name] && len(nodes) > 2 {
					delete(nodes, name)
					s.ReportNodeGone(name)
				}
			case 2, 3:
				if len(pods) > 0 {
					name := slices.Sorted(maps.Keys(pods))[r.IntN(len(pods))]
					s.ReportPodGone(pods[name])
					delete(pods, name)
				}
			case 4:
				switch {
				case kept != nil:
					s.KeepRoom(kept, "")
					kept = nil
				case r.IntN(2) == 0:
					kept = w.pod(1000 + step)
					kept.Spec.Priority = pickOne(r, nil, new(int32(1)))
					s.KeepRoom(kept, fmt.Sprintf("n%d", r.IntN(4)))
				}
			}
			p := w.pod(step)
			p.Spec.Priority = pickOne(r, nil, nil, new(int32(1)), new(int32(2)))
			if onAll, onOne, grouped := s.Decide(pinTo(p, fmt.Sprintf("n%d", step%6))); grouped {
				require.Equal(t, onAll, onOne, "seed %d, step %d, pinned: %v", seed, step, p)
			}
			onAll, onGroups, grouped := s.Decide(p)
			if !grouped {
				require.NotNil(t, p.Spec.Volumes, "seed %d, step %d: not grouped", seed, step)
				ungrouped++
			} else {
				require.Equal(t, onAll, onGroups, "seed %d, step %d: %v", seed, step, p)
				if kept != nil {
					beside++
				}
			}
			if onAll == "" {
				nowhere++
				continue
			}
			placed++
			s.Assume(p, onAll)
			if r.IntN(4) > 0 { // the report arrives at once or never
				p = p.DeepCopy()
				p.Spec.NodeName = onAll
				if r.IntN(8) == 0 {
					p.DeletionTimestamp = &metav1.Time{}
				}
				s.ReportPod(p)
			}
			pods[p.Name] = p
		}
	}
	t.Logf("%d placed, %d fit nowhere, %d not by groups", placed, nowhere, ungrouped)
	require.Greater(t, placed, 3000)
	require.Greater(t, nowhere, 1000)
	require.Less(t, ungrouped, placed/10)
	require.Greater(t, beside, 1000)
}

// world generates nodes and pods to which every rule applies now and then.
type world struct {
	r         *rand.Rand
	templates []*corev1.Pod
}

func (w *world) one(in int) bool { return w.r.IntN(in) == 0 }

func pickOne[T any](r *rand.Rand, of ...T) T { return of[r.IntN(len(of))] }

func (w *world) node(i int) *corev1.Node {
	n := &corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: fmt.Sprintf("n%d", i), Labels: map[string]string{}}}
	if !w.one(10) {
		n.Labels[corev1.LabelHostname] = n.Name
	}
	if !w.one(8) {
		n.Labels[corev1.LabelTopologyZone] = pickOne(w.r, "a", "b", "c")
	}
	n.Labels["disk"] = pickOne(w.r, "ssd", "hdd")
	n.Spec.Unschedulable = w.one(10)
	if w.one(4) {
		n.Spec.Taints = append(n.Spec.Taints, corev1.Taint{Key: "soft", Effect: corev1.TaintEffectPreferNoSchedule})
	}
	if w.one(6) {
		n.Spec.Taints = append(n.Spec.Taints, corev1.Taint{Key: "hard", Effect: corev1.TaintEffectNoSchedule})
	}
	if w.one(3) {
		n.Status.Images = []corev1.ContainerImage{{Names: []string{"web:1"}, SizeBytes: pickOne(w.r, int64(400<<20), 900<<20)}}
	}
	n.Status.Allocatable = corev1.ResourceList{
		corev1.ResourceCPU: *resource.NewQuantity(int64(2+w.r.IntN(3)), resource.DecimalSI), corev1.ResourceMemory: resource.MustParse("8Gi"),
		corev1.ResourcePods: *resource.NewQuantity(int64(3+w.r.IntN(10)), resource.DecimalSI),
	}
	return n
}

// pod returns a pod of one of the templates.
func (w *world) pod(i int) *corev1.Pod {
	p := pickOne(w.r, w.templates...).DeepCopy()
	p.Name = fmt.Sprintf("p%d", i)
	p.UID = types.UID(p.Name)
	p.Labels["name"] = p.Name
	return p
}

func (w *world) template() *corev1.Pod {
	p := &corev1.Pod{ObjectMeta: metav1.ObjectMeta{Namespace: pickOne(w.r, "x", "x", "y"), Labels: map[string]string{
		"app": pickOne(w.r, "web", "db"), "tier": pickOne(w.r, "1", "2", "3", "4"),
	}}}
	c := corev1.Container{Name: "c", Image: pickOne(w.r, "web:1", "db:1"), Resources: corev1.ResourceRequirements{Requests: corev1.ResourceList{
		corev1.ResourceCPU: *resource.NewMilliQuantity(int64(w.r.IntN(1000)), resource.DecimalSI),
	}}}
	if w.one(8) {
		c.Ports = []corev1.ContainerPort{{HostPort: 80, ContainerPort: 80}}
	}
	p.Spec.Containers = []corev1.Container{c}
	if w.one(2) {
		p.OwnerReferences = []metav1.OwnerReference{{Name: "rs", UID: types.UID(pickOne(w.r, "rs1", "rs2")), Controller: new(true)}}
	}
	if w.one(3) {
		p.Spec.Tolerations = []corev1.Toleration{{Key: pickOne(w.r, "soft", "hard"), Operator: corev1.TolerationOpExists}}
	}
	if w.one(8) {
		p.Spec.Tolerations = []corev1.Toleration{{Operator: corev1.TolerationOpExists}}
	}
	if w.one(6) {
		p.Spec.NodeSelector = map[string]string{"disk": "ssd"}
	}
	if w.one(40) {
		p.Spec.Volumes = []corev1.Volume{{Name: "v", VolumeSource: corev1.VolumeSource{PersistentVolumeClaim: &corev1.PersistentVolumeClaimVolumeSource{ClaimName: "v"}}}}
	}
	for range w.r.IntN(3) {
		p.Spec.TopologySpreadConstraints = append(p.Spec.TopologySpreadConstraints, w.constraint())
	}
	a := &corev1.Affinity{}
	if w.one(4) {
		a.NodeAffinity = &corev1.NodeAffinity{PreferredDuringSchedulingIgnoredDuringExecution: []corev1.PreferredSchedulingTerm{{
			Weight: 10, Preference: corev1.NodeSelectorTerm{MatchExpressions: []corev1.NodeSelectorRequirement{{Key: "disk", Operator: corev1.NodeSelectorOpIn, Values: []string{"hdd"}}}},
		}}}
		p.Spec.Affinity = a
	}
	if w.one(4) {
		a.PodAffinity = &corev1.PodAffinity{}
		if w.one(2) {
			a.PodAffinity.RequiredDuringSchedulingIgnoredDuringExecution = []corev1.PodAffinityTerm{w.term()}
			if w.one(2) {
				a.PodAffinity.RequiredDuringSchedulingIgnoredDuringExecution = append(a.PodAffinity.RequiredDuringSchedulingIgnoredDuringExecution, w.term())
			}
		} else {
			a.PodAffinity.PreferredDuringSchedulingIgnoredDuringExecution = []corev1.WeightedPodAffinityTerm{{Weight: 7, PodAffinityTerm: w.term()}}
		}
		p.Spec.Affinity = a
	}
	if w.one(4) {
		a.PodAntiAffinity = &corev1.PodAntiAffinity{}
		if w.one(2) {
			a.PodAntiAffinity.RequiredDuringSchedulingIgnoredDuringExecution = []corev1.PodAffinityTerm{w.term()}
		} else {
			a.PodAntiAffinity.PreferredDuringSchedulingIgnoredDuringExecution = []corev1.WeightedPodAffinityTerm{{Weight: 5, PodAffinityTerm: w.term()}}
		}
		p.Spec.Affinity = a
	}
	return p
}

func (w *world) selector() *metav1.LabelSelector {
	if w.one(4) {
		return pickOne(w.r, nil, &metav1.LabelSelector{},
			&metav1.LabelSelector{MatchExpressions: []metav1.LabelSelectorRequirement{{Key: "tier", Operator: metav1.LabelSelectorOpIn, Values: []string{"1", "2"}}}},
			&metav1.LabelSelector{MatchExpressions: []metav1.LabelSelectorRequirement{{Key: "app", Operator: metav1.LabelSelectorOpNotIn, Values: []string{"web"}}}})
	}
	return &metav1.LabelSelector{MatchLabels: pickOne(w.r, map[string]string{"app": "web"}, map[string]string{"tier": "1"}, map[string]string{"app": "db"})}
}

func (w *world) key() string {
	return pickOne(w.r, corev1.LabelHostname, corev1.LabelTopologyZone, "disk")
}

func (w *world) term() corev1.PodAffinityTerm {
	t := corev1.PodAffinityTerm{TopologyKey: w.key(), LabelSelector: w.selector()}
	if w.one(3) {
		t.NamespaceSelector = pickOne(w.r, &metav1.LabelSelector{}, &metav1.LabelSelector{MatchLabels: map[string]string{"team": "a"}})
	}
	return t
}

func (w *world) constraint() corev1.TopologySpreadConstraint {
	tsc := corev1.TopologySpreadConstraint{
		MaxSkew: int32(1 + w.r.IntN(2)), TopologyKey: w.key(), LabelSelector: w.selector(),
		WhenUnsatisfiable: pickOne(w.r, corev1.DoNotSchedule, corev1.ScheduleAnyway),
	}
	if w.one(4) {
		tsc.MinDomains = new(int32(1 + w.r.IntN(6)))
	}
	if w.one(4) {
		tsc.MatchLabelKeys = []string{"tier"}
	}
	if w.one(4) {
		tsc.NodeAffinityPolicy = new(corev1.NodeInclusionPolicyIgnore)
	}
	if w.one(4) {
		tsc.NodeTaintsPolicy = new(corev1.NodeInclusionPolicyHonor)
	}
	return tsc
}

// TestEqualNodesAreChosenEquallyOften removes each pod at once, so that all nodes stay equal, and repeats that for several kinds of pods.
func TestEqualNodesAreChosenEquallyOften(t *testing.T) {
	s, err := scheduler.New(newControlPlane(t).Client, plugins.Default(), scheduler.Config{})
	require.NoError(t, err)
	const nodes, each = 200, 50
	for i := range nodes {
		n := &corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: fmt.Sprintf("n%d", i), Labels: map[string]string{
			corev1.LabelHostname: fmt.Sprintf("n%d", i), corev1.LabelTopologyZone: fmt.Sprintf("z%d", i%3), "half": fmt.Sprint(i % 2),
		}}}
		n.Status.Allocatable = corev1.ResourceList{corev1.ResourceCPU: resource.MustParse("4"), corev1.ResourcePods: resource.MustParse("10")}
		s.ReportNode(n)
	}
	for _, tc := range []struct {
		name  string
		among int
		shape func(p *corev1.Pod)
	}{
		{"all", nodes, func(*corev1.Pod) {}},
		{"every other", nodes / 2, func(p *corev1.Pod) { p.Spec.NodeSelector = map[string]string{"half": "1"} }},
		{"in three zones", nodes, func(p *corev1.Pod) { p.OwnerReferences = []metav1.OwnerReference{{UID: "job", Controller: new(true)}} }},
	} {
		times := make(map[string]int)
		for i := range tc.among * each {
			p := &corev1.Pod{ObjectMeta: metav1.ObjectMeta{Name: fmt.Sprintf("p%d", i), Namespace: "x"}}
			tc.shape(p)
			times[s.DecideAndAssume(p)]++
			s.ReportPodGone(p)
		}
		require.Len(t, times, tc.among, tc.name)
		for node, n := range times {
			require.InDelta(t, each, n, 5*7.1, "%s: %s was chosen %d times: want 50, give or take five standard deviations", tc.name, node, n)
		}
	}
}
