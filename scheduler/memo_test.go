package scheduler_test

import (
	"cmp"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	policyv1 "k8s.io/api/policy/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"

	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/tests/testenv"
	"github.com/keelson-dev/keelson/scheduler"
	"github.com/keelson-dev/keelson/scheduler/plugins"
)

// victims holds the pods that have to leave a node, by name, with the criteria that kube-scheduler compares: the first counts most, and
// less is better.
type victims struct {
	names    []string
	criteria [5]int64
}

// plainVictims finds the victims by running every filter on every set of pods that could stay.
func plainVictims(c *scheduler.Cycle, t *scheduler.Target, budgets []*policyv1.PodDisruptionBudget) (victims, bool) {
	important := func(u *scheduler.Unit) bool { return u.Priority() >= c.Unit.Priority() }
	less := slices.DeleteFunc(slices.Clone(t.Units), important)
	start := func(u *scheduler.Unit) int64 {
		if u.Pod.Status.StartTime == nil {
			return 1 << 31
		}
		return u.Pod.Status.StartTime.Unix()
	}
	order := func(a, b *scheduler.Unit) int {
		return cmp.Or(cmp.Compare(b.Priority(), a.Priority()), cmp.Compare(start(a), start(b)), cmp.Compare(a.Key().Name, b.Key().Name))
	}
	slices.SortFunc(less, order)
	exceeding := func(evicted []*scheduler.Unit) map[*scheduler.Unit]bool {
		used, out := make(map[string]int32), make(map[*scheduler.Unit]bool)
		for _, u := range evicted {
			for _, b := range budgets {
				if b.Namespace != u.Pod.Namespace || !labels.SelectorFromSet(b.Spec.Selector.MatchLabels).Matches(labels.Set(u.Pod.Labels)) {
					continue
				}
				if used[b.Name]++; used[b.Name] > b.Status.DisruptionsAllowed {
					out[u] = true
				}
			}
		}
		return out
	}
	guarded := exceeding(less)
	rest := t.Keep(important)
	if len(less) == 0 || c.Fits(rest) != nil {
		return victims{}, false
	}
	var out victims
	var leave []*scheduler.Unit
	for _, turn := range []bool{true, false} {
		for _, u := range less {
			if guarded[u] != turn {
				continue
			}
			if back := rest.With(u); c.Fits(back) == nil {
				rest = back
				continue
			}
			leave = append(leave, u)
			out.criteria[2] += int64(u.Priority()) + 1<<31
		}
	}
	if len(leave) == 0 {
		return out, false
	}
	slices.SortFunc(leave, order)
	out.criteria[0] = int64(len(exceeding(leave)))
	out.criteria[1], out.criteria[3], out.criteria[4] = int64(leave[0].Priority()), int64(len(leave)), -start(leave[0])
	for _, u := range leave {
		out.names = append(out.names, u.Key().Name)
	}
	return out, true
}

// unsearched embeds the plugin, so the scheduler must take its victims as they are.
type unsearched struct{ *plugins.Preemption }

// TestRememberedRoomIsAsAskedAnew fills small clusters. For pods that fit nowhere, it compares the scheduler's results, which use cached
// results of other pods, with those of all plugins on all nodes.
func TestRememberedRoomIsAsAskedAnew(t *testing.T) {
	testenv.Long(t)
	cp := newControlPlane(t)
	var preempted, nowhere, remembered, again int
	for seed := range uint64(150) {
		r := rand.New(rand.NewPCG(seed, 2))
		var budgets []*policyv1.PodDisruptionBudget
		all := slices.DeleteFunc(plugins.Default(), func(p scheduler.Plugin) bool { return p.Name() == (&plugins.Preemption{}).Name() })
		all = append(all, even{}, unsearched{&plugins.Preemption{Budgets: func() []*policyv1.PodDisruptionBudget { return budgets }}})
		s, err := scheduler.New(cp.Client, all, scheduler.Config{})
		require.NoError(t, err)
		w := world{r: r}
		nodes := map[string]bool{}
		for i := range 4 + r.IntN(6) {
			n := w.node(i)
			nodes[n.Name] = true
			s.ReportNode(n)
		}
		for range 2 + r.IntN(2) {
			template := w.template()
			if w.one(2) {
				template.Spec.Affinity, template.Spec.TopologySpreadConstraints = nil, nil
			}
			if seed%2 == 0 { // more of them are equivalent for the filters
				template.Spec.Containers[0].Resources.Requests[corev1.ResourceCPU] = resource.MustParse("700m")
				template.Spec.Tolerations, template.Spec.NodeSelector, template.Spec.Containers[0].Ports = nil, nil, nil
			}
			w.templates = append(w.templates, template)
		}
		pods, waiting := map[string]*corev1.Pod{}, map[string]*corev1.Pod{}
		place := func(p *corev1.Pod, node string) {
			delete(waiting, p.Name)
			if s.Assume(p, node); r.IntN(4) > 0 {
				p = p.DeepCopy()
				p.Spec.NodeName = node
				p.Status.StartTime = pickOne(r, nil, &metav1.Time{}, new(metav1.Unix(5, 0)), new(metav1.Unix(6, 0)))
				s.ReportPod(p)
			}
			pods[p.Name] = p
		}
		for step := range 80 {
			switch r.IntN(12) {
			case 0:
				n := w.node(r.IntN(10))
				nodes[n.Name] = true
				s.ReportNode(n)
			case 1:
				if name := fmt.Sprintf("n%d", r.IntN(10)); nodes[name] && len(nodes) > 2 {
					delete(nodes, name)
					s.ReportNodeGone(name)
				}
			case 2:
				if len(pods) > 0 {
					name := slices.Sorted(maps.Keys(pods))[r.IntN(len(pods))]
					s.ReportPodGone(pods[name])
					delete(pods, name)
				}
			case 3:
				budgets = nil
				for i := range r.IntN(3) {
					b := &policyv1.PodDisruptionBudget{ObjectMeta: metav1.ObjectMeta{Namespace: "x", Name: fmt.Sprint(i)}}
					b.Spec.Selector = &metav1.LabelSelector{MatchLabels: pickOne(r, map[string]string{"app": "web"}, map[string]string{"tier": "1"})}
					b.Status.DisruptionsAllowed = int32(r.IntN(2))
					budgets = append(budgets, b)
				}
			}
			p := w.pod(step)
			p.Spec.Priority = pickOne(r, nil, new(int32(-1)), new(int32(5)), new(int32(9)), new(int32(9)))
			if len(waiting) > 0 && w.one(3) {
				p = waiting[slices.Sorted(maps.Keys(waiting))[r.IntN(len(waiting))]]
				again++
			}
			at := fmt.Sprintf("seed %d, step %d", seed, step)
			node, n, why, recalled := s.Room(p)
			c, d := s.AskAll(p)
			require.Nil(t, d.Failed, at)
			if d.Target != nil {
				require.Equal(t, d.Target.Name, node, at)
				place(p, node)
				continue
			}
			require.Empty(t, node, at)
			require.Contains(t, why, d.Sentence(len(c.Snapshot.Targets)), at)
			if recalled {
				remembered++
			}
			var least [5]int64
			want := make(map[string]victims)
			for _, target := range c.Snapshot.Targets {
				if d.Rejected[target.Name].Code != scheduler.Unschedulable {
					continue
				}
				if v, ok := plainVictims(c, target, budgets); ok {
					if len(want) == 0 || slices.Compare(v.criteria[:], least[:]) < 0 {
						least = v.criteria
					}
					want[target.Name] = v
				}
			}
			require.Len(t, n.Options, len(want), at)
			for name, option := range n.Options {
				var names []string
				for _, u := range option.Units {
					names = append(names, u.Key().Name)
				}
				require.Equal(t, want[name].names, names, "%s: %s", at, name)
				require.EqualValues(t, want[name].criteria[0], option.Violations, "%s: %s", at, name)
			}
			if len(want) == 0 {
				require.Empty(t, n.Target, at)
				nowhere++
				continue
			}
			preempted++
			require.Equal(t, least, want[n.Target].criteria, at)
			s.KeepRoom(p, n.Target)
			waiting[p.Name] = p
			for _, name := range want[n.Target].names {
				if r.IntN(3) > 0 { // the others take their time
					s.ReportPodGone(pods[name])
					delete(pods, name)
				}
			}
		}
	}
	t.Logf("%d preempted, %d could not, %d of them remembered, %d tried again", preempted, nowhere, remembered, again)
	require.Greater(t, preempted, 1000)
	require.Greater(t, nowhere, 500)
	require.Greater(t, remembered, 1000)
}

// TestRoomBesideAntiAffinity has two pods that differ only in a label, which the anti-affinity of a pod nominated to the same node
// excludes.
func TestRoomBesideAntiAffinity(t *testing.T) {
	s, err := scheduler.New(newControlPlane(t).Client, plugins.Default(), scheduler.Config{})
	require.NoError(t, err)
	s.ReportNode(roomyNode(0))
	low := newPod("low", "32")
	low.Spec.NodeName = roomyNode(0).Name
	s.ReportPod(low)
	first := withPriority(newPod("first", "1"), 100)
	first.Spec.Affinity = &corev1.Affinity{PodAntiAffinity: &corev1.PodAntiAffinity{RequiredDuringSchedulingIgnoredDuringExecution: []corev1.PodAffinityTerm{{
		TopologyKey: corev1.LabelHostname, LabelSelector: &metav1.LabelSelector{MatchLabels: map[string]string{"app": "db"}},
	}}}}
	s.KeepRoom(first, roomyNode(0).Name)
	for _, app := range []string{"db", "web", "db"} {
		p := withPriority(newPod(app, "1"), 100)
		p.Labels = map[string]string{"app": app}
		_, n, why, remembered := s.Room(p)
		require.True(t, remembered)
		require.Equal(t, app == "web", n.Target != "", why)
	}
}

// tidy is a Preemptor that counts the entries of its input, and clears it.
type tidy struct{ told *[]int }

func (tidy) Name() string { return "Tidy" }
func (p tidy) Preempt(_ *scheduler.Cycle, rejected map[string]*scheduler.Verdict) *scheduler.Nomination {
	*p.told = append(*p.told, len(rejected))
	clear(rejected)
	return nil
}

// TestPreemptorsHaveTheirOwnMap decides two equivalent pods: a plugin's changes to its input for the first must not show in its input for
// the second.
func TestPreemptorsHaveTheirOwnMap(t *testing.T) {
	var told []int
	s, err := scheduler.New(newControlPlane(t).Client, append(plugins.Default(), tidy{&told}), scheduler.Config{})
	require.NoError(t, err)
	s.ReportNode(roomyNode(0))
	for _, name := range []string{"first", "second"} {
		_, _, _, remembered := s.Room(newPod(name, "1000"))
		require.True(t, remembered)
	}
	require.Equal(t, []int{1, 1}, told)
}

func roomyNode(i int) *corev1.Node {
	n := kind.Node.New()
	n.Name = fmt.Sprintf("node-%05d", i)
	n.Labels = map[string]string{corev1.LabelHostname: n.Name, corev1.LabelTopologyZone: fmt.Sprintf("zone-%d", i%3)}
	n.Status.Allocatable = corev1.ResourceList{
		corev1.ResourceCPU: resource.MustParse("32"), corev1.ResourceMemory: resource.MustParse("128Gi"), corev1.ResourcePods: resource.MustParse("110"),
	}
	return n
}
