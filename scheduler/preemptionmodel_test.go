package scheduler_test

import (
	"context"
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	policyv1 "k8s.io/api/policy/v1"
	schedulingv1beta1 "k8s.io/api/scheduling/v1beta1"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller/controllertest"
	"github.com/keelson-dev/keelson/scheduler"
	"github.com/keelson-dev/keelson/scheduler/plugins"
)

var (
	preemptionSeeds = flag.Uint64("preemption-seeds", 20, "number of seeds for TestPreemptionAgainstBruteForce")
	preemptionSeed  = flag.Uint64("preemption-seed", 0, "the first of them")
)

// preemptionCase is a small cluster, and pods that arrive in it.
type preemptionCase struct {
	nodes   map[string]int // CPUs by name, whose first letter is the rack
	running []runningPod
	groups  map[string]runningGroup
	budgets map[string]int // allowed disruptions by app

	arriving, cpu, priority int // more than one pod are a gang
	oneRack                 bool

	restart   bool          // the scheduler starts after the pods have arrived, and again while the victims terminate
	slowRules time.Duration // how long a list of PodGroups takes
}

type runningPod struct {
	name, node, app, group string
	cpu, priority          int
}

type runningGroup struct {
	priority int // 0: that of each pod
	whole    bool
}

func randomPreemptionCase(r *rand.Rand) preemptionCase {
	c := preemptionCase{
		nodes:    map[string]int{},
		groups:   map[string]runningGroup{"g": {r.IntN(5), true}, "h": {r.IntN(5), r.IntN(2) == 0}},
		budgets:  map[string]int{"db": r.IntN(2), "web": r.IntN(3)},
		arriving: 1 + r.IntN(3), cpu: 1 + r.IntN(3), priority: 3 + r.IntN(3), oneRack: r.IntN(2) == 0, restart: r.IntN(2) == 0,
	}
	for i := range 3 + r.IntN(3) {
		node := fmt.Sprint("abc"[i/2:i/2+1], i)
		c.nodes[node] = 2 + r.IntN(3)
		for free := c.nodes[node] - r.IntN(4)/3; free > 0 && len(c.running) < 12; {
			p := runningPod{name: fmt.Sprint("p", len(c.running)), node: node, cpu: 1 + r.IntN(free), priority: 1 + r.IntN(4)}
			p.app, p.group = []string{"", "", "db", "web"}[r.IntN(4)], []string{"", "", "", "g", "h"}[r.IntN(5)]
			c.running = append(c.running, p)
			free -= p.cpu
		}
	}
	return c
}

// judge returns the harm of evicting pods, as a list to compare, or nil if that is not allowed or does not make the new pods fit.
func (c *preemptionCase) judge(victims []string) []int {
	free, taken := maps.Clone(c.nodes), map[string]int{}
	var violations, highest, sum int
	for _, p := range c.running {
		g := c.groups[p.group]
		if !slices.Contains(victims, p.name) {
			free[p.node] -= p.cpu
			if g.whole && slices.ContainsFunc(c.running, func(o runningPod) bool { return o.group == p.group && slices.Contains(victims, o.name) }) {
				return nil
			}
			continue
		}
		if g.priority != 0 {
			p.priority = g.priority
		}
		highest, sum = max(highest, p.priority), sum+p.priority
		if taken[p.app]++; p.app != "" && taken[p.app] > c.budgets[p.app] {
			violations++
		}
	}
	slots := map[string]int{}
	for node, cpus := range free {
		if !c.oneRack {
			node = "any"
		}
		slots[node[:1]] += cpus / c.cpu
	}
	if highest >= c.priority || slices.Max(slices.Collect(maps.Values(slots))) < c.arriving {
		return nil
	}
	return []int{violations, highest, len(victims), sum}
}

// subsets returns the sets of victims among names that make room, the least harmful first.
func (c *preemptionCase) subsets(names []string) (found [][]string) {
	harms := map[string][]int{}
	for mask := range 1 << len(names) {
		victims := []string{}
		for i, name := range names {
			if mask&(1<<i) != 0 {
				victims = append(victims, name)
			}
		}
		if h := c.judge(victims); h != nil {
			found, harms[fmt.Sprint(victims)] = append(found, victims), h
		}
	}
	slices.SortFunc(found, func(a, b []string) int { return slices.Compare(harms[fmt.Sprint(a)], harms[fmt.Sprint(b)]) })
	return found
}

// slowGroups delays reading PodGroups.
type slowGroups struct {
	client.Client
	delay time.Duration
}

func (s slowGroups) Do(ctx context.Context, req *client.Request) (*client.Response, error) {
	if req.Kind == kind.PodGroup.Kind() && req.Verb == client.List {
		select {
		case <-time.After(s.delay):
		case <-ctx.Done():
		}
	}
	return s.Client.Do(ctx, req)
}

func (c *preemptionCase) populate(cp *controllertest.ControlPlane) {
	for name, cpus := range c.nodes {
		addNode(cp, name, fmt.Sprint(cpus))
		controllertest.Mutate(cp, kind.Node, "", name, func(n *corev1.Node) { n.Labels["rack"] = name[:1] })
	}
	for name, rules := range c.groups {
		g := podGroup(name, 1)
		if rules.priority != 0 {
			g.Spec.PriorityClassName, g.Spec.Priority = name, new(int32(rules.priority))
			cp.Apply(fmt.Sprintf("{apiVersion: scheduling.k8s.io/v1, kind: PriorityClass, metadata: {name: %s}, value: %d}", name, rules.priority))
		}
		if rules.whole {
			g.Spec.DisruptionMode = &schedulingv1beta1.DisruptionMode{All: &schedulingv1beta1.AllDisruptionMode{}}
		}
		controllertest.Create(cp, kind.PodGroup, g)
	}
	for app, allowed := range c.budgets {
		cp.Apply(fmt.Sprintf("{apiVersion: policy/v1, kind: PodDisruptionBudget, metadata: {name: %s}, spec: {selector: {matchLabels: {app: %[1]s}}}}", app))
		controllertest.MutateStatus(cp, kind.PodDisruptionBudget, "default", app, func(b *policyv1.PodDisruptionBudget) {
			b.Status.DisruptionsAllowed = int32(allowed)
		})
	}
	for _, p := range c.running {
		pod := withPriority(newPod(p.name, fmt.Sprint(p.cpu)), int32(p.priority))
		pod.Spec.NodeName, pod.Labels = p.node, map[string]string{"app": p.app}
		if p.group != "" {
			pod.Spec.SchedulingGroup = &corev1.PodSchedulingGroup{PodGroupName: &p.group}
		}
		create(cp, pod)
	}
}

// play returns the pods that the scheduler evicts, and how many of the new ones it binds.
func (c *preemptionCase) play(t *testing.T) (victims []string, placed int) {
	cp := newControlPlane(t)
	c.populate(cp)
	stop := func() {}
	restart := func() {
		stop()
		var api client.Client = cp.Client
		if c.slowRules > 0 {
			api = slowGroups{api, c.slowRules}
		}
		s, err := scheduler.New(api, plugins.Default(), scheduler.Config{})
		require.NoError(t, err)
		ctx, cancel := context.WithCancel(t.Context())
		done := make(chan error, 1)
		go func() { done <- s.Run(ctx) }()
		stop = func() {
			cancel()
			require.NoError(t, <-done)
		}
	}
	defer func() { stop() }()
	pods := gangOf("new", c.arriving, fmt.Sprint(c.cpu))
	g := podGroup("new", int32(c.arriving))
	if c.oneRack {
		g.Spec.SchedulingConstraints = &schedulingv1beta1.PodGroupSchedulingConstraints{Topology: []schedulingv1beta1.TopologyConstraint{{Key: "rack"}}}
	}
	controllertest.Create(cp, kind.PodGroup, g)
	if !c.restart {
		restart()
		<-time.After(15 * time.Second)
	}
	for _, p := range pods {
		if c.single() {
			p.Spec.SchedulingGroup = nil
		}
		create(cp, withPriority(p, int32(c.priority)))
	}
	if c.restart {
		restart()
		<-time.After(time.Minute)
		restart()
	}
	for range len(c.running) + 1 { // victims finish terminating one by one, and each has the new pods tried again
		<-time.After(time.Minute)
		all := controllertest.List(cp, kind.Pod, "default")
		i := slices.IndexFunc(all, func(p *corev1.Pod) bool { return p.DeletionTimestamp != nil })
		if i < 0 {
			break
		}
		victims = append(victims, all[i].Name)
		require.NoError(t, client.For(cp.Client, kind.Pod).Delete(t.Context(), "default", all[i].Name, client.GracePeriod(0)))
	}
	for _, p := range pods {
		if bound(get(cp, p.Name)) {
			placed++
		}
	}
	return victims, placed
}

func (c *preemptionCase) single() bool { return c.arriving == 1 && !c.oneRack }

// TestPreemptionAgainstBruteForce expects the least harm for a gang. A single pod is spared victims in kube-scheduler's order, so for it
// the test expects the fewest violations, no needless victim and, unless a budget interferes with that order, the lowest priority.
func TestPreemptionAgainstBruteForce(t *testing.T) {
	for seed := *preemptionSeed; seed < *preemptionSeed+*preemptionSeeds; seed++ {
		synctest.Test(t, func(t *testing.T) {
			c := randomPreemptionCase(rand.New(rand.NewPCG(seed, 0)))
			victims, placed := c.play(t)
			var names []string
			for _, p := range c.running {
				names = append(names, p.name)
			}
			about := fmt.Sprintf("-preemption-seed %d: evicted %v in %+v", seed, victims, c)
			possible := c.subsets(names)
			if len(possible) == 0 {
				require.Empty(t, victims, about)
				require.Zero(t, placed, about)
				return
			}
			require.Equal(t, c.arriving, placed, about)
			want, got := c.judge(possible[0]), c.judge(victims)
			require.NotNil(t, got, about)
			require.Len(t, c.subsets(victims), 1, "fewer are enough; %s", about)
			compared := len(want)
			if c.single() {
				compared = 1
				if c.budgets["db"]+c.budgets["web"] == 0 {
					compared = 2
				}
			}
			require.Equal(t, want[:compared], got[:compared], "%v do less harm; %s", possible[0], about)
		})
	}
}

func TestGangPreemption(t *testing.T) {
	two := map[string]int{"a0": 2, "a1": 2}
	gang := []runningPod{{name: "g0", node: "a0", group: "g", cpu: 2}, {name: "g1", node: "a1", group: "g", cpu: 2}}
	important := map[string]runningGroup{"g": {1000, true}}
	// Too many possible victims for a search: 22 nodes of a gang, and 18 with a pod each that looks cheaper.
	large := preemptionCase{nodes: map[string]int{}, groups: map[string]runningGroup{"g": {1, true}}, arriving: 20, cpu: 2, priority: 5}
	var largeGang []string
	for i := range 40 {
		p := runningPod{name: fmt.Sprintf("p%02d", i), node: fmt.Sprint("a", i), cpu: 2, priority: 1}
		if i < 22 {
			p.group, largeGang = "g", append(largeGang, p.name)
		}
		large.nodes[p.node], large.running = 2, append(large.running, p)
	}
	for name, tc := range map[string]struct {
		preemptionCase
		want []string
	}{
		"a restart keeps the group's priority": {preemptionCase{
			nodes: two, running: gang, groups: important, arriving: 1, cpu: 2, priority: 500, restart: true,
		}, nil},
		"also if its rules are late": {preemptionCase{
			nodes: two, running: gang, groups: important, arriving: 1, cpu: 2, priority: 500, restart: true, slowRules: 20 * time.Second,
		}, nil},
		"late rules delay a preemption, which takes the whole gang": {preemptionCase{
			nodes: two, running: gang, groups: important, arriving: 1, cpu: 2, priority: 2000, restart: true, slowRules: 20 * time.Second,
		}, []string{"g0", "g1"}},
		"a whole gang has the priority of its most important pod": {preemptionCase{
			nodes: two, running: []runningPod{gang[0], {name: "g1", node: "a1", group: "g", cpu: 2, priority: 9}},
			groups: map[string]runningGroup{"g": {whole: true}}, arriving: 1, cpu: 2, priority: 5,
		}, nil},
		"the domain with the least harm": {preemptionCase{
			nodes: map[string]int{"a0": 2, "a1": 2, "b0": 2, "b1": 2}, budgets: map[string]int{"db": 0},
			running: []runningPod{
				{name: "db0", node: "a0", app: "db", cpu: 2, priority: 500}, {name: "db1", node: "a1", app: "db", cpu: 2, priority: 500},
				{name: "low", node: "b0", cpu: 2, priority: 1},
			},
			arriving: 2, cpu: 2, priority: 1000, oneRack: true,
		}, []string{"low"}},
		"a whole gang frees all its nodes": {preemptionCase{
			nodes: map[string]int{"a0": 2, "a1": 2, "a2": 2}, running: append(gang[:2:2], runningPod{name: "single", node: "a2", cpu: 2}),
			groups: map[string]runningGroup{"g": {whole: true}}, arriving: 2, cpu: 2, priority: 5,
		}, []string{"g0", "g1"}},
		"also in a larger cluster": {large, largeGang},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				victims, placed := tc.play(t)
				require.Equal(t, tc.want, victims)
				require.Equal(t, tc.want != nil, placed == tc.arriving)
			})
		})
	}
}
