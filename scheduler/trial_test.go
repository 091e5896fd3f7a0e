package scheduler_test

import (
	"fmt"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"

	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller/controllertest"
	"github.com/keelson-dev/keelson/scheduler"
)

// howMany returns how many such pods a cluster would fit.
func howMany(s *scheduler.Scheduler, pod *corev1.Pod, more ...*corev1.Node) (n int, err error) {
	trial := s.Try()
	for _, node := range more {
		if trial, err = trial.With(node); err != nil {
			return 0, err
		}
	}
	for ; ; n++ {
		var p scheduler.Placement
		if trial, p, err = trial.Place(pod); err != nil || p.Target == "" {
			return n, err
		}
	}
}

func TestTrial(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cp := newControlPlane(t)
		s := run(t, cp, cp.Client, scheduler.Config{})
		addNode(cp, "a", "4")
		b := addNode(cp, "b", "4")
		for i := range 3 {
			controllertest.Create(cp, kind.Pod, newPod(fmt.Sprintf("low-%d", i), "2"))
			controllertest.WaitFor(cp, kind.Pod, "default", fmt.Sprintf("low-%d", i), bound)
		}
		synctest.Wait()
		before := controllertest.List(cp, kind.Pod, "")

		n, err := howMany(s, newPod("web", "1"))
		require.NoError(t, err)
		require.Equal(t, 2, n)
		large := b.DeepCopy()
		large.Name, large.Status.Allocatable[corev1.ResourceCPU] = "large", resource.MustParse("8")
		n, err = howMany(s, newPod("web", "1"), large)
		require.NoError(t, err)
		require.Equal(t, 10, n)

		// Which pods would be preempted?
		after, p, err := s.Try().Place(withPriority(newPod("important", "4"), 5))
		require.NoError(t, err)
		require.NotEmpty(t, p.Target)
		require.Len(t, p.Victims, 1)
		require.Contains(t, p.Message, "preempting 1 victim(s)")
		again, p, err := after.Place(newPod("web", "1"))
		require.NoError(t, err)
		require.Empty(t, p.Target)
		require.Same(t, after, again)

		// Can a node be removed?
		rest, left := s.Try().Without("b")
		for _, pod := range left {
			if rest, p, err = rest.Place(pod); err != nil {
				break
			}
			require.Contains(t, []string{"a", ""}, p.Target)
		}
		require.NoError(t, err)
		require.Len(t, rest.Targets(), 1)
		require.Len(t, rest.Targets()[0].Units, 2)

		synctest.Wait()
		require.Equal(t, before, controllertest.List(cp, kind.Pod, ""), "nothing was written")
	})
}
