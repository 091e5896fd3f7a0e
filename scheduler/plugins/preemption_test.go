package plugins_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	policyv1 "k8s.io/api/policy/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/scheduler"
	"github.com/keelson-dev/keelson/scheduler/plugins"
)

func priority(n int32) func(*corev1.Pod) { return func(p *corev1.Pod) { p.Spec.Priority = &n } }

func startedAt(second int64) func(*corev1.Pod) {
	return func(p *corev1.Pod) { at := metav1.Unix(second, 0); p.Status.StartTime = &at }
}

// going marks a pod as preempted and still terminating.
func going(p *corev1.Pod) {
	p.DeletionTimestamp = &metav1.Time{Time: time.Unix(1, 0)}
	p.Status.Conditions = []corev1.PodCondition{{Type: corev1.DisruptionTarget, Status: corev1.ConditionTrue, Reason: corev1.PodReasonPreemptionByScheduler}}
}

func cpu(n string) func(*corev1.Pod) { return requests(n, "0") }

func protects(app string, allowed int32) *policyv1.PodDisruptionBudget {
	return &policyv1.PodDisruptionBudget{
		ObjectMeta: metav1.ObjectMeta{Namespace: "default", Name: app},
		Spec:       policyv1.PodDisruptionBudgetSpec{Selector: &metav1.LabelSelector{MatchLabels: map[string]string{"app": app}}},
		Status:     policyv1.PodDisruptionBudgetStatus{DisruptionsAllowed: allowed},
	}
}

func unitOf(p *corev1.Pod) *scheduler.Unit { return scheduler.NewTarget(node("any"), p).Units[0] }

// begin runs a cycle's PreFilter plugins, and then the filters on each target.
func begin(p *corev1.Pod, targets ...*scheduler.Target) (*scheduler.Cycle, func() map[string]*scheduler.Verdict) {
	c := scheduler.NewCycle(unitOf(p), scheduler.NewSnapshot(targets)).With(plugins.Default()...)
	for _, p := range plugins.Default() {
		if s, ok := p.(scheduler.PreFilter); ok {
			s.PreFilter(c)
		}
	}
	return c, func() map[string]*scheduler.Verdict {
		rejected := make(map[string]*scheduler.Verdict)
		for _, t := range targets {
			rejected[t.Name] = c.Fits(t)
		}
		return rejected
	}
}

func TestPreemption(t *testing.T) {
	web, db := labelled("app", "web"), labelled("app", "db")
	on := func(name string, pods ...*corev1.Pod) *scheduler.Target {
		return scheduler.NewTarget(node(name, zone(name)), pods...)
	}
	tainted := scheduler.NewTarget(node("tainted", taint("k", "v", corev1.TaintEffectNoSchedule)), pod("low", cpu("4")))
	important := priority(10)
	for _, tc := range []struct {
		name      string
		pod       *corev1.Pod
		targets   []*scheduler.Target
		budgets   []*policyv1.PodDisruptionBudget
		nominated string                   // the pod's nominated target
		kept      map[string][]*corev1.Pod // other nominated pods, by target
		want      string                   // target: victims, in order
		notes     map[string]string        // why other targets are rejected
		violates  int
	}{
		{name: "as few as needed, the more important stay", pod: pod("p", important, cpu("2")), targets: []*scheduler.Target{
			on("a", pod("v0", cpu("1")), pod("v5", priority(5), cpu("1")), pod("v3", priority(3), cpu("2"))),
		}, want: "a: v3"},
		{name: "of equals those stay that have run for longer", pod: pod("p", important, cpu("1")), targets: []*scheduler.Target{
			on("a", pod("old", cpu("2"), startedAt(1)), pod("young", cpu("1"), startedAt(2)), pod("new", cpu("1"))),
		}, want: "a: new"},
		{name: "never its equals, and not where it does not help", pod: pod("p", important, cpu("4")), targets: []*scheduler.Target{
			on("equal", pod("x", important, cpu("1"))), on("partly", pod("x", important, cpu("1")), pod("y", cpu("3"))), tainted,
		}, want: ": ", notes: map[string]string{
			"equal": "No preemption victims found for incoming pod", "partly": "Insufficient cpu", "tainted": "Preemption is not helpful for scheduling",
		}},
		{name: "more than the whole node has", pod: pod("p", important, cpu("5")), targets: []*scheduler.Target{on("a", pod("x", cpu("4")))},
			want: ": ", notes: map[string]string{"a": "Preemption is not helpful for scheduling"}},
		{name: "protected ones stay if others will do", pod: pod("p", important, cpu("2")), targets: []*scheduler.Target{
			on("a", pod("guarded", web, cpu("2")), pod("free", priority(5), cpu("2"))),
		}, budgets: []*policyv1.PodDisruptionBudget{protects("web", 0)}, want: "a: free"},
		{name: "a budget is used up", pod: pod("p", important, cpu("4")), targets: []*scheduler.Target{
			on("a", pod("w1", web, cpu("2")), pod("w2", web, cpu("2"))),
		}, budgets: []*policyv1.PodDisruptionBudget{protects("web", 1)}, want: "a: w1 w2", violates: 1},
		{name: "fewest violations decide first", pod: pod("p", important, cpu("4")), targets: []*scheduler.Target{
			on("a", pod("guarded", web, cpu("4"))), on("b", pod("free", priority(9), cpu("4"))),
		}, budgets: []*policyv1.PodDisruptionBudget{protects("web", 0), protects("db", 0)}, want: "b: free"},
		{name: "then the lowest of the highest priorities", pod: pod("p", important, cpu("4")), targets: []*scheduler.Target{
			on("a", pod("a2", priority(2), cpu("4"))), on("b", pod("b1", priority(1), cpu("2")), pod("b2", priority(1), cpu("2"))),
		}, want: "b: b1 b2"},
		{name: "then the lowest sum", pod: pod("p", important, cpu("4")), targets: []*scheduler.Target{
			on("a", pod("a1", priority(2), cpu("2")), pod("a2", priority(2), cpu("2"))), on("b", pod("b1", priority(2), cpu("2")), pod("b2", priority(1), cpu("2"))),
		}, want: "b: b1 b2"},
		{name: "of which fewer negative ones are less", pod: pod("p", important, cpu("4")), targets: []*scheduler.Target{
			on("a", pod("a1", priority(-2), cpu("2")), pod("a2", priority(-2), cpu("2"))), on("b", pod("b1", priority(-2), cpu("4"))),
		}, want: "b: b1"},
		{name: "then those that have run for the shortest time", pod: pod("p", important, cpu("4")), targets: []*scheduler.Target{
			on("a", pod("a1", startedAt(5), cpu("4"))), on("b", pod("b1", startedAt(9), cpu("4"))), on("c", pod("c1", startedAt(7), cpu("4"))),
		}, want: "b: b1"},
		{name: "a port", pod: pod("p", important, hostPort(80, "")), targets: []*scheduler.Target{
			on("a", pod("other", hostPort(81, "")), pod("same", priority(1), hostPort(80, ""))),
		}, want: "a: same"},
		{name: "anti-affinity", pod: pod("p", important, antiAffinity("zone", map[string]string{"app": "web"})), targets: []*scheduler.Target{
			on("a", pod("w", web), pod("d", db)),
		}, want: "a: w"},
		{name: "anti-affinity of others", pod: pod("p", important, web), targets: []*scheduler.Target{
			on("a", pod("x", antiAffinity("zone", map[string]string{"app": "web"})), pod("d", db)),
		}, want: "a: x"},
		{name: "anti-affinity to another node's pod", pod: pod("p", important, antiAffinity("region", map[string]string{"app": "web"})), targets: []*scheduler.Target{
			scheduler.NewTarget(node("a", func(n *corev1.Node) { n.Labels["region"] = "r" }), pod("w1", web)),
			scheduler.NewTarget(node("b", func(n *corev1.Node) { n.Labels["region"] = "r" }), pod("w2", web)),
		}, want: ": ", notes: map[string]string{"a": "node(s) didn't match pod anti-affinity rules", "b": "node(s) didn't match pod anti-affinity rules"}},
		{name: "spread", pod: pod("p", important, spread("zone", 1)), targets: []*scheduler.Target{
			on("a", pod("w1", web), pod("d", db)), on("b", pod("full", important, cpu("4")), pod("full2", important), pod("full3", important)),
		}, want: "a: w1"},
		{name: "preemptionPolicy", pod: pod("p", important, cpu("4"), func(p *corev1.Pod) { p.Spec.PreemptionPolicy = new(corev1.PreemptNever) }), targets: []*scheduler.Target{
			on("a", pod("x", cpu("4"))),
		}, want: "not eligible due to preemptionPolicy=Never."},
		{name: "not again while the first are going", pod: pod("p", important, cpu("4")), nominated: "a", targets: []*scheduler.Target{
			on("a", pod("x", cpu("4"), going)), on("b", pod("y", cpu("4"))),
		}, want: "not eligible due to a terminating pod on the nominated node."},
		{name: "again when somebody deletes another", pod: pod("p", important, cpu("4")), nominated: "a", targets: []*scheduler.Target{
			on("a", pod("x", priority(1), cpu("4"), func(p *corev1.Pod) { going(p); p.Status.Conditions = nil })), on("b", pod("y", cpu("4"))),
		}, want: "b: y"},
		{name: "again when the room there is of no use", pod: pod("p", important, cpu("4")), nominated: "tainted", targets: []*scheduler.Target{
			on("b", pod("y", cpu("4"))), scheduler.NewTarget(tainted.Node, pod("x", cpu("4"), going)),
		}, want: "b: y"},
		{name: "beside what is kept for its equal", pod: pod("p", important, cpu("2")), targets: []*scheduler.Target{
			on("a", pod("v1", priority(1), cpu("2")), pod("v2", cpu("2"))),
		}, kept: map[string][]*corev1.Pod{"a": {pod("equal", important, cpu("2"))}}, want: "a: v1 v2"},
		{name: "instead of what is kept for less", pod: pod("p", important, cpu("2")), targets: []*scheduler.Target{
			on("a", pod("v1", priority(1), cpu("2")), pod("v2", cpu("2"))),
		}, kept: map[string][]*corev1.Pod{"a": {pod("less", priority(9), cpu("2"))}}, want: "a: v2"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			c, ask := begin(tc.pod, tc.targets...)
			c.Nominated = tc.nominated
			c.Snapshot.Nominated = map[string][]*scheduler.Unit{}
			for at, pods := range tc.kept {
				for _, p := range pods {
					c.Snapshot.Nominated[at] = append(c.Snapshot.Nominated[at], unitOf(p))
				}
			}
			n := (&plugins.Preemption{Budgets: func() []*policyv1.PodDisruptionBudget { return tc.budgets }}).Preempt(c, ask())
			if n.Refused != "" {
				require.Equal(t, tc.want, n.Refused)
				return
			}
			var names []string
			for _, u := range n.Options[n.Target].Units {
				names = append(names, u.Key().Name)
			}
			require.Equal(t, tc.want, n.Target+": "+strings.Join(names, " "))
			require.Equal(t, tc.violates, n.Options[n.Target].Violations)
			for at, why := range tc.notes {
				require.Equal(t, why, n.Rejected[at].Reason, at)
			}
		})
	}
}

// TestFiltersAllowForChanges runs each filter on targets that are not in the snapshot, and compares with the result in a snapshot that has
// them.
func TestFiltersAllowForChanges(t *testing.T) {
	for seed := range uint64(2000) {
		r := rand.New(rand.NewPCG(seed, 0))
		random := func(name string) *corev1.Pod {
			p := pod(name, labelled("app", []string{"web", "db"}[r.IntN(2)]))
			match := map[string]string{"app": []string{"web", "db"}[r.IntN(2)]}
			switch key := []string{"zone", corev1.LabelHostname}[r.IntN(2)]; r.IntN(5) {
			case 0:
				antiAffinity(key, match)(p)
			case 1:
				affinity(key, match)(p)
			case 2:
				app := p.Labels
				spread(key, 1)(p)
				p.Labels = app
				if r.IntN(3) == 0 {
					p.Spec.TopologySpreadConstraints[0].MinDomains = new(int32(3))
				}
			}
			return p
		}
		var targets []*scheduler.Target
		for i := range 1 + r.IntN(4) {
			target := scheduler.NewTarget(node(fmt.Sprint("n", i), zone(fmt.Sprint("z", r.IntN(2)))))
			for j := range r.IntN(4) {
				target = target.With(unitOf(random(fmt.Sprintf("p%d-%d", i, j))))
			}
			targets = append(targets, target)
		}
		i := r.IntN(len(targets))
		changed := targets[i].Keep(func(*scheduler.Unit) bool { return r.IntN(2) == 0 })
		if r.IntN(2) == 0 {
			changed = changed.With(unitOf(random("more")))
		}
		p := random("p")
		before, _ := begin(p, targets...)
		after, _ := begin(p, slices.Concat(targets[:i], []*scheduler.Target{changed}, targets[i+1:])...)
		require.Equal(t, after.Fits(changed), before.Fits(changed), "seed %d", seed)
	}
}

// BenchmarkPreemption measures the filters and the choice of victims for a pod that fits none of 5,000 full nodes.
func BenchmarkPreemption(b *testing.B) {
	for _, spreads := range []bool{false, true} {
		b.Run(fmt.Sprintf("spread=%t", spreads), func(b *testing.B) {
			targets := make([]*scheduler.Target, 5000)
			for i := range targets {
				name := fmt.Sprintf("n%04d", i)
				targets[i] = scheduler.NewTarget(node(name, zone(fmt.Sprint(i%3)), func(n *corev1.Node) {
					n.Status.Allocatable[corev1.ResourcePods] = resource.MustParse("110")
				}))
				for j := range 20 {
					targets[i] = targets[i].With(unitOf(pod(fmt.Sprintf("%s-%d", name, j), priority(int32(j%3)), cpu("200m"), labelled("app", "web"))))
				}
			}
			p := pod("p", priority(10), cpu("1"))
			if spreads {
				spread(corev1.LabelHostname, 100)(p)
			}
			for b.Loop() {
				c, ask := begin(p, targets...)
				if n := (&plugins.Preemption{}).Preempt(c, ask()); len(n.Options[n.Target].Units) != 5 {
					b.Fatal(n)
				}
			}
		})
	}
}
