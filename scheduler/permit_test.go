package scheduler_test

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"

	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/controller/controllertest"
	"github.com/keelson-dev/keelson/scheduler"
)

// permit adapts a function to a Permit plugin.
type permit struct {
	name string
	ask  func(unit controller.Key) (*scheduler.Verdict, time.Duration)
}

func (p permit) Name() string { return p.name }
func (p permit) Permit(_ context.Context, c *scheduler.Cycle, _ *scheduler.Target) (*scheduler.Verdict, time.Duration) {
	return p.ask(c.Unit.Key())
}

func waits(limit time.Duration) (*scheduler.Verdict, time.Duration) {
	return &scheduler.Verdict{Code: scheduler.Wait}, limit
}

// TestPermitBeforeTheWait allows a pod before the plugin has returned that the pod has to wait.
func TestPermitBeforeTheWait(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cp := newControlPlane(t)
		var s *scheduler.Scheduler
		early := func(name string) permit {
			return permit{name, func(unit controller.Key) (*scheduler.Verdict, time.Duration) {
				if !s.Allow(unit, name) {
					return scheduler.Reject("%s is not known to wait", name), 0
				}
				return waits(time.Hour)
			}}
		}
		s = run(t, cp, cp.Client, scheduler.Config{}, early("First"), early("Second"))
		addNode(cp, "n", "4")
		start := time.Now()
		controllertest.Create(cp, kind.Pod, newPod("p", "1"))
		controllertest.WaitFor(cp, kind.Pod, "default", "p", bound)
		require.Less(t, time.Since(start), time.Minute)
	})
}

// TestPairsAreBoundTogether has each pod of a pair wait for the other.
func TestPairsAreBoundTogether(t *testing.T) {
	const pairs = 200
	synctest.Test(t, func(t *testing.T) {
		cp := newControlPlane(t)
		var s *scheduler.Scheduler
		var mu sync.Mutex
		first := map[string]controller.Key{}
		s = run(t, cp, cp.Client, scheduler.Config{}, permit{"Pairs", func(unit controller.Key) (*scheduler.Verdict, time.Duration) {
			mu.Lock()
			defer mu.Unlock()
			pair := unit.Name[:4]
			other, ok := first[pair]
			if !ok {
				first[pair] = unit
				return waits(time.Hour)
			}
			if !s.Allow(other, "Pairs") {
				return scheduler.Reject("%s is not known to wait", other), 0
			}
			return nil, 0
		}})
		addNode(cp, "n", "4")
		controllertest.MutateStatus(cp, kind.Node, "", "n", func(n *corev1.Node) { n.Status.Allocatable[corev1.ResourcePods] = resource.MustParse("1000") })
		for i := range pairs {
			controllertest.Create(cp, kind.Pod, newPod(fmt.Sprintf("%04d-a", i), "1m"))
			controllertest.Create(cp, kind.Pod, newPod(fmt.Sprintf("%04d-b", i), "1m"))
		}
		<-time.After(time.Minute)
		for _, p := range controllertest.List(cp, kind.Pod, "default") {
			require.True(t, bound(p), p.Name)
		}
	})
}

// TestEachPermitHasItsTime has the plugin with the shorter timeout allow the pod, and the other plugin only after that timeout.
func TestEachPermitHasItsTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cp := newControlPlane(t)
		within := func(name string, limit time.Duration) permit {
			return permit{name, func(controller.Key) (*scheduler.Verdict, time.Duration) { return waits(limit) }}
		}
		s := run(t, cp, cp.Client, scheduler.Config{}, within("Short", time.Minute), within("Long", time.Hour))
		addNode(cp, "n", "4")
		p := controllertest.Create(cp, kind.Pod, newPod("p", "1"))
		<-time.After(30 * time.Second)
		require.True(t, s.Allow(controller.KeyOf(p), "Short"))
		<-time.After(30 * time.Minute)
		require.True(t, s.Allow(controller.KeyOf(p), "Long"))
		controllertest.WaitFor(cp, kind.Pod, "default", "p", bound)

		controllertest.Create(cp, kind.Pod, newPod("late", "1"))
		<-time.After(time.Minute)
		synctest.Wait()
		require.Equal(t, "Short refused n: no permit within 1m0s", scheduled(get(cp, "late")).Message)
	})
}

// undoing waits for a permit, and reports the error of the context with which each reservation is undone.
type undoing struct {
	permit
	undone chan error
}

func (undoing) Reserve(context.Context, *scheduler.Cycle, *scheduler.Target) *scheduler.Verdict {
	return nil
}

func (u undoing) Unreserve(ctx context.Context, _ *scheduler.Cycle, _ *scheduler.Target) {
	u.undone <- ctx.Err()
}

func newUndoing() undoing {
	return undoing{
		permit: permit{"Gate", func(controller.Key) (*scheduler.Verdict, time.Duration) { return waits(time.Hour) }},
		undone: make(chan error, 10),
	}
}

func TestWaitingPodFollowsItsNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cp, gate := newControlPlane(t), newUndoing()
		s := run(t, cp, cp.Client, scheduler.Config{}, gate)
		addNode(cp, "first", "1")
		p := controllertest.Create(cp, kind.Pod, newPod("p", "1"))
		<-time.After(10 * time.Second)
		events := controllertest.List(cp, kind.Event, "default")
		require.Len(t, events, 1)
		require.Contains(t, events[0].Message, "it waits for plugin Gate to permit it on first")

		controllertest.Mutate(cp, kind.Node, "", "first", func(n *corev1.Node) { n.Labels["rack"] = "1" })
		controllertest.Mutate(cp, kind.Pod, "default", "p", func(p *corev1.Pod) { p.Annotations = map[string]string{"ticket": "7"} })
		addNode(cp, "second", "1")
		require.Empty(t, gate.undone, "these changes do not matter")

		controllertest.Delete(cp, kind.Node, "", "first")
		<-time.After(10 * time.Second)
		require.True(t, s.Allow(controller.KeyOf(p), "Gate"))
		require.Equal(t, "second", controllertest.WaitFor(cp, kind.Pod, "default", "p", bound).Spec.NodeName)
	})
}

func TestUnreserveCanWorkDuringAStop(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cp, gate := newControlPlane(t), newUndoing()
		s, err := scheduler.New(cp.Client, []scheduler.Plugin{gate}, scheduler.Config{})
		require.NoError(t, err)
		addNode(cp, "n", "1")
		controllertest.Create(cp, kind.Pod, newPod("p", "1"))
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		require.NoError(t, s.Run(ctx))
		require.NoError(t, <-gate.undone)
	})
}
