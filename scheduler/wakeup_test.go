package scheduler_test

import (
	"fmt"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller/controllertest"
	"github.com/keelson-dev/keelson/scheduler"
)

// The filter has neither Group nor Requeue, like an extender, so every binding might help each unit that it has rejected.
func TestBindingsRetryUnitsOfAnOpaqueFilterWithBackoff(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newPool(t)
		p.addRunner("r", runnerSpec{Slots: 100})
		rejected := p.add(buildSpec{Slots: 1})
		var attempts atomic.Int64
		var allowed atomic.Bool
		p.start(fit(func(pod *corev1.Pod, _ *corev1.Node) bool {
			if pod.Name != rejected {
				return true
			}
			attempts.Add(1)
			return allowed.Load()
		}))
		attempts.Store(0)
		for range 20 {
			p.add(buildSpec{Slots: 1})
			time.Sleep(100 * time.Millisecond)
		}
		require.EqualValues(t, 1, attempts.Load(), "after one second")
		allowed.Store(true)
		require.NoError(t, p.scheduler.Idle(t.Context()))
		require.Contains(t, p.running(), rejected)
	})
}

// The older pod has the same shape, and does not fit because of the nomination.
func TestParkedPodThatIsNominatedByAnotherComponentIsWoken(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cp := newControlPlane(t)
		addNode(cp, "n", "1")
		for i := range 3 {
			create(cp, newPod(fmt.Sprint("p", i), "1"))
		}
		run(t, cp, cp.Client, scheduler.Config{})
		synctest.Wait()
		controllertest.MutateStatus(cp, kind.Pod, "default", "p2", func(p *corev1.Pod) { p.Status.NominatedNodeName = "n" })
		synctest.Wait()
		require.NoError(t, client.For(cp.Client, kind.Pod).Delete(cp.Context(), "default", "p0", client.GracePeriod(0)))
		synctest.Wait()
		require.True(t, bound(get(cp, "p2")))
	})
}

func TestCapacityOfAnUnboundUnitThatDoesNotWaitIsUsed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newPool(t)
		asPod := p.work.Pod
		p.work.Pod = func(obj kind.Instance) *corev1.Pod {
			pod := asPod(obj)
			if obj.GetLabels()["paused"] != "" {
				pod.Spec.SchedulingGates = []corev1.PodSchedulingGate{{Name: "paused"}}
			}
			return pod
		}
		p.addRunner("r", runnerSpec{Slots: 1})
		paused, waiting := p.add(buildSpec{Slots: 1, Runner: "r"}), p.add(buildSpec{Slots: 1})
		p.start()
		controllertest.Mutate(p.cp, p.builds, "default", paused, func(b *build) {
			b.Spec.Runner, b.Labels = "", map[string]string{"paused": "true"}
		})
		require.Equal(t, []string{waiting}, p.running())
	})
}
