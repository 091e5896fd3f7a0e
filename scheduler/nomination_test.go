package scheduler_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/resource"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/controller/controllertest"
	"github.com/keelson-dev/keelson/scheduler"
	"github.com/keelson-dev/keelson/scheduler/plugins"
)

func withPriority(p *corev1.Pod, n int32) *corev1.Pod {
	p.Spec.Priority = &n
	return p
}

// withAgents starts a control plane whose pods take their whole grace period to terminate.
func withAgents(t *testing.T) *controllertest.ControlPlane {
	cp := newControlPlane(t)
	controllertest.AddNodeAgent(cp, controllertest.NodeAgent{Gone: func(p *corev1.Pod) bool { return !time.Now().Before(p.DeletionTimestamp.Time) }})
	cp.Start()
	return cp
}

func create(cp *controllertest.ControlPlane, p *corev1.Pod) *corev1.Pod {
	return controllertest.Create(cp, kind.Pod, p)
}

func place(cp *controllertest.ControlPlane, p *corev1.Pod) {
	create(cp, p)
	controllertest.WaitFor(cp, kind.Pod, "default", p.Name, func(p *corev1.Pod) bool { return bound(p) && p.Status.Phase == corev1.PodRunning })
}

func nominated(p *corev1.Pod) bool { return p.Status.NominatedNodeName != "" }

func get(cp *controllertest.ControlPlane, name string) *corev1.Pod {
	return controllertest.Get(cp, kind.Pod, "default", name)
}

// preempted returns the event messages of preempted pods, by pod.
func preempted(cp *controllertest.ControlPlane) map[string]string {
	out := map[string]string{}
	for _, e := range controllertest.List(cp, kind.Event, "default") {
		if e.Reason == "Preempted" {
			out[e.InvolvedObject.Name] += e.Message
		}
	}
	return out
}

func TestPreemptionMakesRoomAndKeepsIt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cp := withAgents(t)
		s := run(t, cp, cp.Client, scheduler.Config{})
		addNode(cp, "n", "4")
		place(cp, withPriority(newPod("web", "2"), 5))
		place(cp, newPod("batch", "2"))

		urgent := withPriority(newPod("urgent", "2"), 100)
		why, err := s.Explain(urgent)
		require.NoError(t, err)
		require.Equal(t, "n", why.Nominated)
		require.Equal(t, []string{"default/batch"}, why.Targets[0].Victims)
		require.Contains(t, why.String(), "would fit without default/batch")
		require.Nil(t, get(cp, "batch").DeletionTimestamp, "an explanation changes nothing")

		start := time.Now()
		urgent = create(cp, urgent)
		p := controllertest.WaitFor(cp, kind.Pod, "default", "urgent", nominated)
		require.Equal(t, "n", p.Status.NominatedNodeName)
		require.Equal(t, "0/1 nodes are available: 1 Insufficient cpu. preemption: making room on node n, preempting 1 victim(s).", scheduled(p).Message)
		synctest.Wait()
		victim := get(cp, "batch")
		require.NotNil(t, victim.DeletionTimestamp)
		require.Equal(t, int64(30), *victim.DeletionGracePeriodSeconds)
		i := slices.IndexFunc(victim.Status.Conditions, func(c corev1.PodCondition) bool { return c.Type == corev1.DisruptionTarget })
		require.GreaterOrEqual(t, i, 0)
		reason := victim.Status.Conditions[i]
		require.Equal(t, corev1.PodReasonPreemptionByScheduler, reason.Reason)
		require.Equal(t, int64(1), reason.ObservedGeneration)

		create(cp, withPriority(newPod("equal", "2"), 100)) // takes web's capacity, not the reserved capacity
		create(cp, newPod("greedy", "1"))
		controllertest.WaitFor(cp, kind.Pod, "default", "urgent", bound)
		require.InDelta(t, 30, time.Since(start).Seconds(), 2)
		controllertest.WaitFor(cp, kind.Pod, "default", "equal", bound)
		<-time.After(time.Minute)
		require.Empty(t, get(cp, "urgent").Status.NominatedNodeName)
		require.False(t, bound(get(cp, "greedy")))
		require.Equal(t, "Preempted by pod "+string(urgent.UID)+" on node n", preempted(cp)["batch"])
		require.Len(t, preempted(cp), 2)
	})
}

// TestRoomIsTakenAtOnce has other pods terminate meanwhile, each of which causes a retry of the pod.
func TestRoomIsTakenAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cp := withAgents(t)
		run(t, cp, cp.Client, scheduler.Config{InitialBackoff: time.Minute})
		addNode(cp, "n", "2")
		addNode(cp, "small", "1")
		for _, name := range []string{"short", "shorter"} {
			p := newPod(name, "500m")
			p.Spec.TerminationGracePeriodSeconds = new(int64(1))
			p.Spec.NodeName = "small"
			place(cp, p)
		}
		place(cp, newPod("low", "2"))
		start := time.Now()
		create(cp, withPriority(newPod("high", "2"), 100))
		controllertest.WaitFor(cp, kind.Pod, "default", "high", nominated)
		for _, name := range []string{"short", "shorter"} {
			<-time.After(5 * time.Second)
			controllertest.Delete(cp, kind.Pod, "default", name)
		}
		controllertest.WaitFor(cp, kind.Pod, "default", "high", bound)
		require.InDelta(t, 30, time.Since(start).Seconds(), 2, "as long as the victim takes to end")
	})
}

func TestNominatedPodGoesElsewhere(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cp := withAgents(t)
		run(t, cp, cp.Client, scheduler.Config{})
		addNode(cp, "n", "4")
		place(cp, newPod("batch", "3"))
		create(cp, withPriority(newPod("urgent", "3"), 100))
		controllertest.WaitFor(cp, kind.Pod, "default", "urgent", nominated)
		waits := newPod("waits", "1")
		waits.Spec.Containers[0].Resources.Requests[corev1.ResourceMemory] = resource.MustParse("1Gi")
		create(cp, waits)
		<-time.After(5 * time.Second)
		require.False(t, bound(get(cp, "waits")), "what is free is for the urgent one")
		n := kind.Node.New()
		n.Name = "new"
		controllertest.Create(cp, kind.Node, n)
		controllertest.MutateStatus(cp, kind.Node, "", "new", func(n *corev1.Node) {
			n.Status.Allocatable = corev1.ResourceList{corev1.ResourceCPU: resource.MustParse("3"), corev1.ResourcePods: resource.MustParse("9")}
		})
		require.Equal(t, "new", controllertest.WaitFor(cp, kind.Pod, "default", "urgent", bound).Spec.NodeName)
		controllertest.WaitFor(cp, kind.Pod, "default", "waits", bound)
		require.True(t, controllertest.Exists(cp, kind.Pod, "default", "batch"), "the room was free before the victim left")
	})
}

// TestEachPreemptorHasItsVictims has many pods preempt at the same time, and checks that no more victims leave than necessary.
func TestEachPreemptorHasItsVictims(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cp := withAgents(t)
		run(t, cp, cp.Client, scheduler.Config{})
		for i := range 5 {
			addNode(cp, fmt.Sprint("n", i), "2")
		}
		for i := range 10 {
			place(cp, newPod(fmt.Sprint("low", i), "1"))
		}
		for i := range 7 {
			create(cp, withPriority(newPod(fmt.Sprint("high", i), "1"), 100))
		}
		for i := range 7 {
			controllertest.WaitFor(cp, kind.Pod, "default", fmt.Sprint("high", i), bound)
		}
		synctest.Wait()
		require.Len(t, preempted(cp), 7)
	})
}

func TestMoreImportantPodTakesTheRoom(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cp := withAgents(t)
		run(t, cp, cp.Client, scheduler.Config{})
		addNode(cp, "n", "2")
		place(cp, newPod("low", "2"))
		create(cp, withPriority(newPod("middle", "2"), 50))
		controllertest.WaitFor(cp, kind.Pod, "default", "middle", nominated)
		create(cp, withPriority(newPod("high", "2"), 100))
		controllertest.WaitFor(cp, kind.Pod, "default", "middle", func(p *corev1.Pod) bool { return !nominated(p) })
		require.False(t, bound(get(cp, "high")), "told at once")
		controllertest.WaitFor(cp, kind.Pod, "default", "high", bound)
		controllertest.WaitFor(cp, kind.Pod, "default", "middle", func(p *corev1.Pod) bool {
			return strings.Contains(scheduled(p).Message, "No preemption victims found for incoming pod")
		})
		require.Len(t, preempted(cp), 1)
	})
}

// TestNominationSurvivesARestart stops one scheduler while the victims leave, and checks that the next knows the preemptor.
func TestNominationSurvivesARestart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cp := withAgents(t)
		ctx, stop := context.WithCancel(cp.Context())
		first, err := scheduler.New(cp.Client, plugins.Default(), scheduler.Config{})
		require.NoError(t, err)
		ended := make(chan error)
		go func() { ended <- first.Run(ctx) }()
		addNode(cp, "n", "2")
		place(cp, newPod("low", "2"))
		create(cp, withPriority(newPod("high", "2"), 100))
		controllertest.WaitFor(cp, kind.Pod, "default", "high", nominated)
		synctest.Wait()
		stop()
		require.NoError(t, <-ended)
		s := run(t, cp, cp.Client, scheduler.Config{})
		require.NoError(t, s.Ready(cp.Context()))
		require.Len(t, s.Snapshot().Nominated["n"], 1)
		controllertest.WaitFor(cp, kind.Pod, "default", "high", bound)
	})
}

// during calls a function while the named unit is decided for the first time.
type during struct {
	unit string
	do   func()
	once *sync.Once
}

func (during) Name() string { return "During" }
func (d during) PreFilter(c *scheduler.Cycle) *scheduler.Verdict {
	if c.Unit.Key().Name == d.unit {
		d.once.Do(d.do)
	}
	return nil
}

// TestPodThatGoesDuringItsCycleHoldsNothing deletes a pod while the scheduler is finding a node or victims for it.
func TestPodThatGoesDuringItsCycleHoldsNothing(t *testing.T) {
	for _, full := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			cp := withAgents(t)
			s := run(t, cp, cp.Client, scheduler.Config{}, during{"short", func() {
				controllertest.Delete(cp, kind.Pod, "default", "short")
				<-time.After(time.Second) // for the scheduler to notice
			}, new(sync.Once)})
			addNode(cp, "n", "2")
			if full {
				place(cp, newPod("low", "2"))
			}
			create(cp, withPriority(newPod("short", "2"), 100))
			<-time.After(time.Minute)
			require.False(t, controllertest.Exists(cp, kind.Pod, "default", "short"))
			require.Empty(t, s.Snapshot().Nominated)
			require.Equal(t, full, len(s.Snapshot().Targets[0].Units) == 1)
			require.Empty(t, preempted(cp))
		})
	}
}

func TestEvictionThatFailsIsTriedAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cp := withAgents(t)
		refused := cp.Faults.Inject(controllertest.Fault{Verb: client.Delete, Kind: kind.Pod.Kind(), Count: 2, Err: apierrors.NewInternalError(errors.New("injected"))})
		run(t, cp, cp.Faults.Wrap(cp.Client), scheduler.Config{})
		addNode(cp, "n", "2")
		place(cp, newPod("low", "2"))
		create(cp, withPriority(newPod("high", "2"), 100))
		controllertest.WaitFor(cp, kind.Pod, "default", "high", bound)
		require.Equal(t, 2, refused.Hits())
	})
}

func TestPodThatWaitsForAPermitIsSentBack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cp := withAgents(t)
		g := gate{make(chan string, 100), make(chan string, 100)}
		s := run(t, cp, cp.Client, scheduler.Config{}, g)
		addNode(cp, "n", "2")
		create(cp, newPod("low", "2"))
		require.Equal(t, "low", <-g.reserved)
		high := create(cp, withPriority(newPod("high", "2"), 100))
		require.Equal(t, "low", <-g.undone)
		require.Equal(t, "high", <-g.reserved)
		synctest.Wait()
		require.True(t, s.Allow(controller.KeyOf(high), "Gate"))
		controllertest.WaitFor(cp, kind.Pod, "default", "high", bound)
		require.Nil(t, get(cp, "low").DeletionTimestamp)
	})
}

func TestGatedPodWaits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cp := withAgents(t)
		s := run(t, cp, cp.Client, scheduler.Config{})
		addNode(cp, "n", "2")
		p := newPod("gated", "1")
		p.Spec.SchedulingGates = []corev1.PodSchedulingGate{{Name: "example.com/quota"}}
		create(cp, p)
		<-time.After(time.Minute)
		require.Equal(t, corev1.PodReasonSchedulingGated, scheduled(get(cp, "gated")).Reason)
		require.Zero(t, s.Pending())
		controllertest.Mutate(cp, kind.Pod, "default", "gated", func(p *corev1.Pod) { p.Spec.SchedulingGates = nil })
		controllertest.WaitFor(cp, kind.Pod, "default", "gated", bound)
	})
}

// evictor frees capacity by itself, once, for the unit guest.
type evictor struct {
	target string
	once   *sync.Once
	evict  func()
}

func (evictor) Name() string { return "Evictor" }
func (e evictor) PostFilter(_ context.Context, c *scheduler.Cycle, _ map[string]*scheduler.Verdict) (target string, _ *scheduler.Verdict) {
	if c.Unit.Key().Name == "guest" {
		e.once.Do(func() {
			e.evict()
			target = e.target
		})
	}
	return target, nil
}

// TestPostFilterKeepsWhatItNominates has a plugin evict a pod by itself, whose replacement waits for the same node. The plugin is called
// again while the evicted pod still exists, and has nothing to add.
func TestPostFilterKeepsWhatItNominates(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cp := withAgents(t)
		run(t, cp, cp.Client, scheduler.Config{}, evictor{"n", new(sync.Once), func() {
			require.NoError(t, client.For(cp.Client, kind.Pod).Delete(cp.Context(), "default", "host"))
		}})
		addNode(cp, "n", "2")
		place(cp, newPod("host", "2"))
		create(cp, newPod("guest", "2"))
		controllertest.WaitFor(cp, kind.Pod, "default", "guest", nominated)
		controllertest.Mutate(cp, kind.Pod, "default", "guest", func(p *corev1.Pod) { p.Labels = map[string]string{"changed": "yes"} })
		create(cp, newPod("replacement", "2"))
		<-time.After(5 * time.Second)
		require.Equal(t, "0/1 nodes are available: 1 Insufficient cpu. room is made on node n.", scheduled(get(cp, "guest")).Message)
		controllertest.WaitFor(cp, kind.Pod, "default", "guest", bound)
		<-time.After(time.Minute)
		require.False(t, bound(get(cp, "replacement")))
	})
}

// TestPostFilterKeepsWhatItNominatesForOwnKinds evicts a job from its rack. That job is older than the nominated one, and is pending again
// at once.
func TestPostFilterKeepsWhatItNominatesForOwnKinds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var cp *controllertest.ControlPlane
		var jobs kind.Type[*job]
		cp, add, on := farm(t, func(_ *scheduler.Workload, own kind.Type[*job]) { jobs = own }, evictor{"rack-1", new(sync.Once), func() {
			_, err := client.For(cp.Client, jobs).Mutate(cp.Context(), "default", "host", func(now *job) error { now.Spec.Rack = ""; return nil })
			require.NoError(t, err)
		}})
		add("host", 7, 0)
		on("host", "rack-1")
		add("guest", 7, 0)
		on("guest", "rack-1")
		on("host", "")
	})
}
