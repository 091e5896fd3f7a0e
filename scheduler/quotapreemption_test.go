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

	"github.com/stretchr/testify/assert"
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
	pair, pinnedPair := buildSpec{Slots: 1, Priority: 9, Gang: "g/2"}, buildSpec{Slots: 1, Priority: 9, Gang: "g/2", Zone: "x"}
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
		"before the victim of a unit that is not held is reported": {
			contest{two, 4, []tenant{ours("x", 2, 3), ours("y", 1, 1)}, []buildSpec{pinned, high}}, []int{0}, 2,
		},
		"before the victim of a gang that is not held is reported": {
			contest{two, 5, []tenant{ours("x", 2, 3), ours("y", 1, 1)}, []buildSpec{pinnedPair, pinnedPair, high}}, []int{0}, 3,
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

// interruption is a Holder that holds no unit, and calls a function instead.
type interruption func()

func (interruption) Name() string { return "Interruption" }
func (f interruption) Hold(*scheduler.Unit, scheduler.Resources) *scheduler.Verdict {
	f()
	return nil
}

func TestQuotaPreemptionCountsAUnitThatLeavesDuringTheAttempt(t *testing.T) {
	for call := range 3 {
		synctest.Test(t, func(t *testing.T) {
			cp := newControlPlane(t) // no kubelet confirms that a pod has stopped
			pods, calls := client.For(cp.Client, kind.Pod), 0
			leave := interruption(func() {
				if calls++; calls == call+1 {
					assert.NoError(t, pods.Delete(t.Context(), "default", "stopping", client.GracePeriod(0)))
					time.Sleep(time.Second)
				}
			})
			run(t, cp, cp.Client, scheduler.Config{}, leave, twoCPUs.WithPreemption())
			addNode(cp, "n", "8")
			for _, name := range []string{"stopping", "running"} {
				p := newPod(name, "1")
				p.Spec.NodeName = "n"
				create(cp, p)
			}
			require.NoError(t, pods.Delete(t.Context(), "default", "stopping"))
			time.Sleep(time.Second)

			create(cp, withPriority(newPod("high", "1"), 10))
			time.Sleep(time.Minute)
			require.True(t, bound(get(cp, "high")))
			require.Nil(t, get(cp, "running").DeletionTimestamp, "it has left during call %d", call)
		})
	}
}

func TestQuotaPreemptionDoesNotWaitForAnUnreachableNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cp := newControlPlane(t) // no kubelet confirms that a pod has stopped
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

// slowDeletes delays each deletion by two seconds.
type slowDeletes struct{ client.Client }

func (c slowDeletes) Do(ctx context.Context, req *client.Request) (*client.Response, error) {
	if req.Verb == client.Delete {
		time.Sleep(2 * time.Second)
	}
	return c.Client.Do(ctx, req)
}

// A pod gets the condition DisruptionTarget before it is deleted.
func TestQuotaPreemptionCountsAPodThatIsMarkedButNotDeleted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cp := newControlPlane(t)
		quota := plugins.Quota{"default": {corev1.ResourceCPU: resource.MustParse("4")}}
		run(t, cp, slowDeletes{cp.Client}, scheduler.Config{}, quota.WithPreemption())
		for i, name := range []string{"spared", "marked"} {
			addNode(cp, name, "2")
			p := withPriority(newPod(name, "2"), int32(i))
			p.Spec.NodeName = name
			create(cp, p)
		}
		controllertest.Mutate(cp, kind.Node, "", "marked", func(n *corev1.Node) { n.Labels = map[string]string{"zone": "x"} })
		time.Sleep(time.Second)

		pinned := withPriority(newPod("pinned", "1"), 10)
		pinned.Spec.NodeSelector = map[string]string{"zone": "x"}
		create(cp, pinned)
		time.Sleep(time.Second)
		create(cp, withPriority(newPod("high", "1"), 10))
		time.Sleep(20 * time.Minute)
		require.NotNil(t, get(cp, "marked").DeletionTimestamp)
		require.Nil(t, get(cp, "spared").DeletionTimestamp)
	})
}

func TestQuotaPreemptionWaitsForSlowVictims(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newPool(t)
		p.addFor("b", 0, buildSpec{})
		p.addRunner("x", runnerSpec{Slots: 2})
		p.addRunner("y", runnerSpec{Slots: 2})
		p.addIn("b", buildSpec{Runner: "y", Slots: 2})
		slow := p.add(buildSpec{Runner: "x", Slots: 2, Priority: 9})
		controllertest.Mutate(p.cp, p.builds, "default", slow, func(b *build) { b.Finalizers = []string{"example.com/slow"} })
		p.end(slow)
		p.work.Evict = func(_ context.Context, _ client.Client, obj kind.Instance, _ string) error {
			t.Errorf("%s is evicted", obj.GetName())
			return nil
		}
		gang := p.addGang(2, buildSpec{Slots: 1, Priority: 9})
		p.start(plugins.Quota{"default": slotQuota(2)}.WithPreemption())
		time.Sleep(20 * time.Minute)
		require.Len(t, p.scheduler.Snapshot().Nominated["x"], 2)

		controllertest.Mutate(p.cp, p.builds, "default", slow, func(b *build) { b.Finalizers = nil })
		time.Sleep(time.Second)
		require.Equal(t, gang, p.running())
	})
}

func TestQuotaPreemptionBeginsWhenAnotherNamespaceFreesTheTarget(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newPool(t)
		p.addFor("b", 0, buildSpec{})
		p.addRunner("x", runnerSpec{Slots: 1, Zone: "x"})
		p.addRunner("y", runnerSpec{Slots: 1})
		foreign := p.addIn("b", buildSpec{Runner: "x", Slots: 1, Priority: 9})
		low := p.add(buildSpec{Runner: "y", Slots: 1})
		pinned := p.add(buildSpec{Slots: 1, Priority: 9, Zone: "x"})
		p.work.Evict = func(ctx context.Context, api client.Client, obj kind.Instance, _ string) error {
			return client.For(api, p.builds).Delete(ctx, obj.GetNamespace(), obj.GetName())
		}
		p.start(plugins.Quota{"default": slotQuota(1)}.WithPreemption())
		time.Sleep(time.Minute)
		require.Equal(t, []string{low}, p.running())

		controllertest.Delete(p.cp, p.builds, "b", foreign)
		time.Sleep(time.Second)
		require.Equal(t, []string{pinned}, p.running())
	})
}
