package scheduler_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	policyv1 "k8s.io/api/policy/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller/controllertest"
	"github.com/keelson-dev/keelson/scheduler"
	"github.com/keelson-dev/keelson/scheduler/plugins"
)

// tenant is a build of a namespace. Runners are named after their zones.
type tenant struct {
	namespace string
	buildSpec
}

func ours(runner string, slots int64, priority int32) tenant {
	return tenant{"a", buildSpec{Runner: runner, Slots: slots, Priority: priority}}
}

func theirs(runner string, slots int64, priority int32) tenant {
	return tenant{"b", buildSpec{Runner: runner, Slots: slots, Priority: priority}}
}

// contest has placed builds, and waiting ones of the namespace a, which has a quota.
type contest struct {
	runners map[string]int64
	quota   int64
	placed  []tenant
	waiting []buildSpec
}

// play returns the indexes of the placed builds that were evicted, and how many of the waiting ones were bound. An eviction takes a moment.
func (c contest) play(t *testing.T, more ...scheduler.Plugin) (victims []int, bound int) {
	p := newPool(t)
	for name, slots := range c.runners {
		p.addRunner(name, runnerSpec{Slots: slots, Zone: name})
	}
	p.addFor("a", 0, buildSpec{})
	p.addFor("b", 0, buildSpec{})
	var placed, waiting []string
	for _, b := range c.placed {
		placed = append(placed, p.addIn(b.namespace, b.buildSpec))
	}
	for _, spec := range c.waiting {
		waiting = append(waiting, p.addIn("a", spec))
	}

	var mu sync.Mutex
	p.work.Evict = func(ctx context.Context, api client.Client, obj kind.Instance, _ string) error {
		time.Sleep(100 * time.Millisecond)
		mu.Lock()
		victims = append(victims, slices.Index(placed, obj.GetName()))
		mu.Unlock()
		err := client.For(api, p.builds).Delete(ctx, obj.GetNamespace(), obj.GetName())
		return client.IgnoreNotFound(err)
	}
	p.start(append(more, plugins.Quota{"a": slotQuota(c.quota)}.WithPreemption())...)
	time.Sleep(time.Second / 2)
	synctest.Wait()

	for _, name := range waiting {
		if controllertest.Get(p.cp, p.builds, "a", name).Spec.Runner != "" {
			bound++
		}
	}
	time.Sleep(time.Minute)
	p.stop()
	slices.Sort(victims)
	return slices.Compact(victims), bound
}

func TestQuotaPreemption(t *testing.T) {
	high, pinned := buildSpec{Slots: 1, Priority: 9}, buildSpec{Slots: 1, Priority: 9, Zone: "x"}
	pair := buildSpec{Slots: 1, Priority: 9, Gang: "g/2"}
	two, ample := map[string]int64{"x": 2, "y": 2}, map[string]int64{"x": 99, "y": 99}
	for name, tc := range map[string]struct {
		contest
		victims []int
		bound   int
	}{
		"the lowest": {contest{two, 2, []tenant{ours("x", 1, 2), ours("y", 1, 1)}, []buildSpec{high}}, []int{1}, 1},
		"on another runner": {
			contest{two, 1, []tenant{ours("y", 1, 1), theirs("x", 1, 0)}, []buildSpec{pinned}}, []int{0}, 1,
		},
		"no equal or foreign one": {contest{two, 1, []tenant{ours("x", 1, 9), theirs("x", 1, 0)}, []buildSpec{high}}, nil, 0},
		"not if too few are lower": {
			contest{ample, 2, []tenant{ours("x", 1, 9), ours("x", 1, 0)}, []buildSpec{{Slots: 2, Priority: 9}}}, nil, 0,
		},
		"not if it fits nowhere": {contest{two, 1, []tenant{ours("y", 1, 0), theirs("x", 2, 9)}, []buildSpec{pinned}}, nil, 0},
		"one that frees both": {
			contest{two, 2, []tenant{ours("y", 1, 1), theirs("x", 1, 0), ours("x", 1, 1)}, []buildSpec{pinned}}, []int{2}, 1,
		},
		"one for each": {
			contest{two, 1, []tenant{ours("y", 1, 1), theirs("x", 1, 0), theirs("x", 1, 1)}, []buildSpec{pinned}}, []int{0, 1}, 1,
		},
		"one large for two small": {
			contest{ample, 4, []tenant{ours("x", 1, 0), ours("x", 1, 0), ours("y", 2, 0)}, []buildSpec{{Slots: 2, Priority: 9}}},
			[]int{2}, 1,
		},
		"not one that frees nothing": {contest{two, 1, []tenant{ours("x", 0, 0), ours("y", 1, 1)}, []buildSpec{high}}, []int{1}, 1},
		"before the first victim is reported": {
			contest{two, 3, []tenant{ours("x", 1, 3), theirs("x", 1, 9), ours("y", 1, 1), ours("y", 1, 2)}, []buildSpec{pinned, high}},
			[]int{0, 2}, 2,
		},
		"a gang": {contest{two, 3, []tenant{ours("x", 1, 1), ours("y", 1, 2), ours("y", 1, 3)}, []buildSpec{pair, pair}}, []int{0, 1}, 2},
		"a gang whose first member is not held": {
			contest{two, 2, []tenant{ours("x", 1, 1), theirs("x", 1, 0), theirs("y", 2, 9)}, []buildSpec{pair, pair}}, []int{0, 1}, 2,
		},
		"not for half a gang": {contest{two, 2, []tenant{ours("x", 1, 0), ours("y", 1, 9)}, []buildSpec{pair, pair}}, nil, 0},
		"too many to combine": {
			contest{
				map[string]int64{"x": 18, "y": 18}, 18,
				slices.Concat([]tenant{ours("x", 1, 1)}, slices.Repeat([]tenant{ours("y", 1, 1), theirs("x", 1, 0)}, 17)),
				[]buildSpec{pinned},
			},
			[]int{0}, 1,
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				victims, bound := tc.play(t)
				require.Equal(t, tc.victims, victims)
				require.Equal(t, tc.bound, bound)
			})
		})
	}
}

// suffices reports whether the first waiting build has quota and a runner without some placed builds.
func (c contest) suffices(victims []int) bool {
	u := c.waiting[0]
	quota, used := c.quota, map[string]int64{}
	for i, b := range c.placed {
		if slices.Contains(victims, i) {
			continue
		}
		if used[b.Runner] += b.Slots; b.namespace == "a" {
			quota -= b.Slots
		}
	}
	for name, slots := range c.runners {
		if (u.Zone == "" || u.Zone == name) && u.Slots <= min(quota, slots-used[name]) {
			return true
		}
	}
	return false
}

func TestQuotaPreemptionEvictsOnlyWhatIsNeeded(t *testing.T) {
	preemptions := 0
	for seed := range uint64(40) {
		r := rand.New(rand.NewPCG(seed, 0))
		c := contest{runners: map[string]int64{"x": 0, "y": 0, "z": 0}}
		c.waiting = []buildSpec{{Slots: 1 + r.Int64N(5), Priority: 2, Zone: []string{"", "x"}[r.IntN(2)]}}
		var lower []int
		for i := range 3 + r.IntN(60) {
			b := tenant{[]string{"a", "b"}[r.IntN(2)], buildSpec{Runner: []string{"x", "y", "z"}[i%3], Slots: 1 + r.Int64N(3)}}
			if b.Priority = r.Int32N(4); b.Priority < 2 {
				lower = append(lower, i)
			}
			if c.runners[b.Runner] += b.Slots + r.Int64N(8)/7; b.namespace == "a" {
				c.quota += b.Slots
			}
			c.placed = append(c.placed, b)
		}

		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				victims, bound := c.play(t)
				require.Equal(t, c.suffices(lower), bound == 1)
				require.Equal(t, bound == 1, len(victims) > 0)
				require.Subset(t, lower, victims)
				for i, victim := range victims {
					require.False(t, c.suffices(slices.Delete(slices.Clone(victims), i, i+1)), "%d of %v is not needed", victim, victims)
				}
				preemptions += bound
			})
		})
	}
	require.Greater(t, preemptions, 20)
}

type secondQuota struct{ plugins.Quota }

func (secondQuota) Name() string { return "Second" }

// vetoesRunner rejects one runner, whatever is on it.
type vetoesRunner string

func (vetoesRunner) Name() string { return "VetoesRunner" }
func (v vetoesRunner) FilterAll(*scheduler.Cycle, []*scheduler.Target) (map[string]*scheduler.Verdict, *scheduler.Verdict) {
	return map[string]*scheduler.Verdict{string(v): scheduler.Reject("vetoed")}, nil
}

func TestQuotaPreemptionRespectsOtherPlugins(t *testing.T) {
	c := contest{map[string]int64{"x": 1, "y": 1}, 2, []tenant{ours("x", 1, 0), ours("y", 1, 1)}, []buildSpec{{Slots: 1, Priority: 9}}}
	synctest.Test(t, func(t *testing.T) {
		victims, _ := c.play(t, secondQuota{plugins.Quota{"a": slotQuota(2)}})
		require.Empty(t, victims)
	})
	synctest.Test(t, func(t *testing.T) {
		victims, _ := c.play(t, vetoesRunner("x"))
		require.Equal(t, []int{1}, victims)
	})
}

type ownPreemptor struct{ *plugins.Preemption }

func TestQuotaPreemptionNeedsTheBuiltInPreemptor(t *testing.T) {
	quota := plugins.Quota{"a": slotQuota(1)}.WithPreemption()
	require.NoError(t, scheduler.Config{}.Validate([]scheduler.Plugin{quota, &plugins.Preemption{}}))
	for _, all := range [][]scheduler.Plugin{{quota}, {quota, ownPreemptor{&plugins.Preemption{}}}} {
		require.ErrorContains(t, scheduler.Config{}.Validate(all), "needs plugins.Preemption as the only Preemptor")
	}
	negative := plugins.Quota{"a": slotQuota(-1)}.WithPreemption()
	require.ErrorContains(t, scheduler.Config{}.Validate([]scheduler.Plugin{negative, &plugins.Preemption{}}), "want 0 or more")
}

var twoCPUs = plugins.Quota{"default": {corev1.ResourceCPU: resource.MustParse("2")}}

func TestQuotaPreemptionOfPods(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cp := withAgents(t)
		s := run(t, cp, cp.Client, scheduler.Config{}, twoCPUs.WithPreemption())
		addNode(cp, "n", "8")
		protected := newPod("protected", "1")
		protected.Labels = map[string]string{"app": "db"}
		place(cp, protected)
		place(cp, withPriority(newPod("low", "1"), 1))
		budget := &policyv1.PodDisruptionBudget{ObjectMeta: metav1.ObjectMeta{Namespace: "default", Name: "db"}}
		budget.Spec.Selector = &metav1.LabelSelector{MatchLabels: protected.Labels}
		controllertest.Create(cp, kind.PodDisruptionBudget, budget)
		cp.Idle()

		e, err := s.Explain(withPriority(newPod("high", "1"), 10))
		require.NoError(t, err)
		const why = "namespace default would exceed its quota of 2 cpu. preemption: making room on node n, preempting 1 victim(s)."
		require.Equal(t, why, e.Message)
		require.Equal(t, []string{"default/low"}, e.Targets[0].Victims)

		polite := withPriority(newPod("polite", "1"), 5)
		polite.Spec.PreemptionPolicy = new(corev1.PreemptNever)
		create(cp, polite)
		time.Sleep(time.Minute)
		require.Empty(t, preempted(cp))

		create(cp, withPriority(newPod("high0", "1"), 10))
		create(cp, withPriority(newPod("high1", "1"), 10))
		time.Sleep(10 * time.Minute)
		require.True(t, bound(get(cp, "high0")))
		require.False(t, bound(get(cp, "high1")), "the budget is not exceeded")
		require.Len(t, preempted(cp), 1)
	})
}

func TestQuotaPreemptionDoesNotWaitForAnUnreachableNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cp := controllertest.New(t) // no kubelet confirms that a pod has stopped
		run(t, cp, cp.Client, scheduler.Config{}, twoCPUs.WithPreemption())
		for i, name := range []string{"lost", "sound"} {
			addNode(cp, name, "8")
			p := withPriority(newPod(name, "1"), int32(i))
			p.Spec.NodeName = name
			create(cp, p)
		}
		time.Sleep(time.Second)
		create(cp, withPriority(newPod("high", "1"), 10))
		time.Sleep(time.Minute)
		require.NotNil(t, get(cp, "lost").DeletionTimestamp)
		require.Nil(t, get(cp, "sound").DeletionTimestamp)

		controllertest.Mutate(cp, kind.Node, "", "lost", func(n *corev1.Node) {
			n.Spec.Taints = append(n.Spec.Taints, corev1.Taint{Key: corev1.TaintNodeUnreachable, Effect: corev1.TaintEffectNoSchedule})
		})
		time.Sleep(time.Minute)
		require.NotNil(t, get(cp, "sound").DeletionTimestamp)
	})
}
