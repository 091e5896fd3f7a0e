package scheduler_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	schedulingv1beta1 "k8s.io/api/scheduling/v1beta1"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller/controllertest"
	"github.com/keelson-dev/keelson/internal/tests/testenv"
	"github.com/keelson-dev/keelson/scheduler"
)

func podGroup(name string, minCount int32, more ...func(*schedulingv1beta1.PodGroup)) *schedulingv1beta1.PodGroup {
	g := kind.PodGroup.New()
	g.Namespace, g.Name = "default", name
	g.Spec.SchedulingPolicy.Gang = &schedulingv1beta1.GangSchedulingPolicy{MinCount: minCount}
	for _, f := range more {
		f(g)
	}
	return g
}

// gangOf returns n pods of a group.
func gangOf(group string, n int, cpu string) []*corev1.Pod {
	out := make([]*corev1.Pod, n)
	for i := range out {
		out[i] = newPod(fmt.Sprintf("%s-%d", group, i), cpu)
		out[i].Spec.SchedulingGroup = &corev1.PodSchedulingGroup{PodGroupName: &group}
	}
	return out
}

func createAll(cp *controllertest.ControlPlane, pods []*corev1.Pod) {
	for _, p := range pods {
		controllertest.Create(cp, kind.Pod, p)
	}
}

// placedOf counts the pods of each group that have a node.
func placedOf(cp *controllertest.ControlPlane) map[string]int {
	out := map[string]int{}
	for _, p := range controllertest.List(cp, kind.Pod, "default") {
		if g := p.Spec.SchedulingGroup; g != nil && bound(p) {
			out[*g.PodGroupName]++
		}
	}
	return out
}

func groupCondition(cp *controllertest.ControlPlane, name string) metav1.Condition {
	if c := meta.FindStatusCondition(controllertest.Get(cp, kind.PodGroup, "default", name).Status.Conditions, schedulingv1beta1.PodGroupInitiallyScheduled); c != nil {
		return *c
	}
	return metav1.Condition{}
}

func TestGangIsPlacedWholeOrNotAtAll(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cp := newControlPlane(t)
		s := run(t, cp, cp.Client, scheduler.Config{})
		addNode(cp, "a", "4")
		createAll(cp, gangOf("train", 2, "2"))
		<-time.After(time.Minute)
		p := get(cp, "train-0")
		require.Equal(t, "waiting for PodGroup train", scheduled(p).Message)

		controllertest.Create(cp, kind.PodGroup, podGroup("train", 3))
		controllertest.Create(cp, kind.PodGroup, podGroup("new", 2))
		<-time.After(time.Minute)
		e, err := s.Explain(gangOf("new", 1, "1")[0]) // which does not exist
		require.NoError(t, err)
		require.Empty(t, e.Chosen)
		require.Equal(t, "gang default/new needs 2 at once, and has 1", e.Message)
		require.Equal(t, "gang default/train needs 3 at once, and has 2", scheduled(get(cp, "train-0")).Message)
		createAll(cp, gangOf("train", 4, "2")[2:])
		<-time.After(time.Minute)
		require.Empty(t, placedOf(cp))
		p = get(cp, "train-1")
		require.Regexp(t, "^gang default/train needs 3 at once, and with the others placed, train-. does not fit: 0/1 nodes are available: 1 Insufficient cpu.$", scheduled(p).Message)
		require.Equal(t, metav1.ConditionFalse, groupCondition(cp, "train").Status)
		require.Equal(t, scheduled(p).Message, groupCondition(cp, "train").Message)
		e, err = s.Explain(p)
		require.NoError(t, err)
		require.Empty(t, e.Chosen)
		require.Equal(t, scheduled(p).Message, e.Message)
		controllertest.Create(cp, kind.Pod, newPod("other", "4")) // nothing is reserved for pods that cannot use it
		controllertest.WaitFor(cp, kind.Pod, "default", "other", bound)

		addNode(cp, "b", "4")
		addNode(cp, "c", "2") // capacity for three, not for four
		<-time.After(time.Minute)
		require.Equal(t, map[string]int{"train": 3}, placedOf(cp))
		require.Equal(t, metav1.ConditionTrue, groupCondition(cp, "train").Status)
		addNode(cp, "d", "2")
		<-time.After(time.Minute)
		require.Equal(t, map[string]int{"train": 4}, placedOf(cp))
	})
}

// failing makes some PreBind calls fail.
type failing struct{ left *atomic.Int32 }

func (failing) Name() string { return "Failing" }
func (f failing) PreBind(_ context.Context, _ *scheduler.Cycle, _ *scheduler.Target) *scheduler.Verdict {
	time.Sleep(time.Duration(rand.IntN(1000)) * time.Millisecond) // virtual time, as for provisioning a volume
	if f.left.Add(-1) == 0 {
		return scheduler.Fail(errors.New("no disk"))
	}
	return nil
}

func TestGangIsBoundOnceAllCanBe(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cp := newControlPlane(t)
		f := failing{new(atomic.Int32)}
		f.left.Store(3)
		run(t, cp, cp.Client, scheduler.Config{InitialBackoff: 5 * time.Second}, f)
		addNode(cp, "a", "4")
		controllertest.Create(cp, kind.PodGroup, podGroup("train", 4))
		createAll(cp, gangOf("train", 4, "1"))
		<-time.After(3 * time.Second)
		require.Negative(t, f.left.Load()) // all were called, and one of them failed
		require.Empty(t, placedOf(cp))
		<-time.After(time.Minute)
		require.Equal(t, map[string]int{"train": 4}, placedOf(cp))
	})
}

func TestGangsMakeRoomOnlyIfItHelps(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cp := withAgents(t)
		run(t, cp, cp.Client, scheduler.Config{})
		for i := range 3 {
			addNode(cp, fmt.Sprintf("n%d", i), "2")
			place(cp, withPriority(newPod(fmt.Sprintf("low-%d", i), "2"), int32(1+10*(i/2)))) // 1, 1 and 11
		}
		synctest.Wait()
		controllertest.Create(cp, kind.PodGroup, podGroup("train", 3))
		gang := gangOf("train", 3, "2")
		for _, p := range gang {
			withPriority(p, 10)
		}
		createAll(cp, gang)
		<-time.After(time.Minute)
		require.Empty(t, preempted(cp), "two nodes are of no use")
		require.Empty(t, placedOf(cp))
		for _, p := range gang {
			require.Empty(t, get(cp, p.Name).Status.NominatedNodeName)
		}

		addNode(cp, "n3", "2")
		<-time.After(2 * time.Minute)
		require.Len(t, preempted(cp), 2)
		require.Equal(t, map[string]int{"train": 3}, placedOf(cp))
		require.Equal(t, "n2", get(cp, "low-2").Spec.NodeName)
	})
}

func TestGangStaysInOneDomain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cp := newControlPlane(t)
		run(t, cp, cp.Client, scheduler.Config{})
		for _, n := range []string{"a1", "a2", "b1", "b2", "b3"} {
			addNode(cp, n, "2")
			controllertest.Mutate(cp, kind.Node, "", n, func(now *corev1.Node) { now.Labels["rack"] = n[:1] })
		}
		synctest.Wait()
		near := func(g *schedulingv1beta1.PodGroup) {
			g.Spec.SchedulingConstraints = &schedulingv1beta1.PodGroupSchedulingConstraints{Topology: []schedulingv1beta1.TopologyConstraint{{Key: "rack"}}}
		}
		controllertest.Create(cp, kind.PodGroup, podGroup("big", 3, near))
		createAll(cp, gangOf("big", 3, "2"))
		controllertest.Create(cp, kind.PodGroup, podGroup("small", 1, near))
		createAll(cp, gangOf("small", 3, "1"))
		<-time.After(time.Minute)
		require.Equal(t, map[string]int{"big": 3, "small": 3}, placedOf(cp))
		for _, p := range controllertest.List(cp, kind.Pod, "default") {
			require.Equal(t, map[string]string{"big": "b", "small": "a"}[*p.Spec.SchedulingGroup.PodGroupName], p.Spec.NodeName[:1], p.Name)
		}
		createAll(cp, gangOf("small", 5, "1")[3:])
		<-time.After(time.Minute)
		require.Equal(t, map[string]int{"big": 3, "small": 4}, placedOf(cp))
		require.Contains(t, scheduled(get(cp, "small-4")).Message, "3 node(s) were not in rack a with the others of default/small")
	})
}

func TestGangLeavesWhole(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cp := withAgents(t)
		run(t, cp, cp.Client, scheduler.Config{})
		addNode(cp, "a", "2")
		addNode(cp, "b", "2")
		controllertest.Create(cp, kind.PodGroup, podGroup("train", 2, func(g *schedulingv1beta1.PodGroup) {
			g.Spec.DisruptionMode = &schedulingv1beta1.DisruptionMode{All: &schedulingv1beta1.AllDisruptionMode{}}
		}))
		createAll(cp, gangOf("train", 2, "2"))
		<-time.After(time.Minute)
		require.Equal(t, map[string]int{"train": 2}, placedOf(cp))
		controllertest.Create(cp, kind.Pod, withPriority(newPod("important", "1"), 5))
		controllertest.WaitFor(cp, kind.Pod, "default", "important", bound)
		<-time.After(time.Minute)
		require.Len(t, preempted(cp), 2)
		require.Empty(t, placedOf(cp))
	})
}

// A gang's own priority applies, regardless of its pods' priorities.
func TestGangPriority(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cp := withAgents(t)
		run(t, cp, cp.Client, scheduler.Config{})
		addNode(cp, "a", "2")
		place(cp, withPriority(newPod("low", "2"), 5))
		cp.Apply("{apiVersion: scheduling.k8s.io/v1, kind: PriorityClass, metadata: {name: high}, value: 10}")
		controllertest.Create(cp, kind.PodGroup, podGroup("train", 2, func(g *schedulingv1beta1.PodGroup) {
			g.Spec.PriorityClassName, g.Spec.Priority = "high", new(int32(10))
		}))
		createAll(cp, gangOf("train", 2, "1"))
		<-time.After(2 * time.Minute)
		require.Equal(t, map[string]int{"train": 2}, placedOf(cp))
		controllertest.Create(cp, kind.Pod, withPriority(newPod("between", "1"), 7))
		<-time.After(time.Minute)
		require.Equal(t, map[string]int{"train": 2}, placedOf(cp))
		require.False(t, bound(get(cp, "between")))
	})
}

// TestGangsNeverHoldHalf submits gangs of random sizes in random order to nodes that cannot fit them all, while some of them finish.
func TestGangsNeverHoldHalf(t *testing.T) {
	testenv.Long(t)
	for seed := range uint64(3) {
		synctest.Test(t, func(t *testing.T) {
			cp := newControlPlane(t)
			random := rand.New(rand.NewPCG(seed, 1))
			run(t, cp, cp.Client, scheduler.Config{})
			for i := range 4 {
				addNode(cp, fmt.Sprintf("n%d", i), "5")
			}
			least := map[string]int{}
			var waiting []*corev1.Pod
			for i := range 12 {
				name, n := fmt.Sprintf("g%02d", i), 2+random.IntN(8)
				least[name] = 1 + random.IntN(n)
				controllertest.Create(cp, kind.PodGroup, podGroup(name, int32(least[name])))
				waiting = append(waiting, gangOf(name, n, "1")...)
			}
			random.Shuffle(len(waiting), func(i, j int) { waiting[i], waiting[j] = waiting[j], waiting[i] })
			ended := map[string]bool{}
			for step := 0; len(ended) < len(least); step++ {
				require.Less(t, step, 1000, "seed %d: %v wait for ever", seed, placedOf(cp))
				if n := min(len(waiting), random.IntN(10)); n > 0 {
					createAll(cp, waiting[:n])
					waiting = waiting[n:]
				}
				<-time.After(time.Duration(random.IntN(20)) * time.Second)
				synctest.Wait()
				for name, n := range placedOf(cp) {
					require.GreaterOrEqual(t, n, least[name], "seed %d: %s", seed, name)
					if len(waiting) == 0 && random.IntN(3) == 0 {
						ended[name] = true
						for _, p := range controllertest.List(cp, kind.Pod, "default") {
							if *p.Spec.SchedulingGroup.PodGroupName == name {
								require.NoError(t, client.For(cp.Client, kind.Pod).Delete(cp.Context(), "default", p.Name, client.GracePeriod(0)))
							}
						}
					}
				}
			}
		})
	}
}
