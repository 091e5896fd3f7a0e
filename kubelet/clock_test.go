package kubelet_test

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller/controllertest"
	"github.com/keelson-dev/keelson/runtime/runtimetest"
)

const year = 365 * 24 * time.Hour

// skewed is a runtime whose first two instances of each container were stamped by a clock that was off.
type skewed struct {
	*runtimetest.Runtime
	by time.Duration
}

func (s skewed) ContainerStatus(ctx context.Context, id string, verbose bool) (*runtimeapi.ContainerStatusResponse, error) {
	resp, err := s.Runtime.ContainerStatus(ctx, id, verbose)
	if err == nil && resp.Status.Metadata.Attempt < 2 {
		for _, at := range []*int64{&resp.Status.CreatedAt, &resp.Status.StartedAt, &resp.Status.FinishedAt} {
			if *at != 0 {
				*at += int64(s.by)
			}
		}
	}
	return resp, err
}

func TestContainersStampedByAnotherClock(t *testing.T) {
	for name, by := range map[string]time.Duration{"clock set back": year, "clock set forward": -year} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var starts atomic.Int32
				rt := runtimetest.New(runtimetest.Config{Behave: func(runtimetest.Process) runtimetest.Behavior {
					starts.Add(1)
					return runtimetest.Behavior{}
				}})
				n := newNodeOn(t, rt, skewed{rt, by})
				n.run(podOf("web", `containers: [{name: main, image: app, readinessProbe: {exec: {command: ["true"]}, initialDelaySeconds: 5}}]`))
				for count := range int32(4) {
					time.Sleep(time.Minute) // longer than the back-off and the initial delay
					p := controllertest.Get(n.cp, kind.Pod, "default", "web")
					require.True(t, ready(p), "instance %d", count)
					require.Equal(t, count, p.Status.ContainerStatuses[0].RestartCount)
					require.Equal(t, count+1, starts.Load())
					require.Equal(t, 1, rt.ExitPod("default/web", "", 1))
				}
			})
		})
	}
}

func TestActiveDeadlineOfAPodThatStartedInTheFuture(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNode(t, runtimetest.New(runtimetest.Config{}))
		n.run(podOf("job", "activeDeadlineSeconds: 60\n"+serving))
		n.wait("job", ready)
		n.stop()
		controllertest.MutateStatus(n.cp, kind.Pod, "default", "job", func(p *corev1.Pod) { p.Status.StartTime = &metav1.Time{Time: time.Now().Add(year)} })
		n.start()
		time.Sleep(50 * time.Second)
		require.True(t, ready(controllertest.Get(n.cp, kind.Pod, "default", "job")))
		time.Sleep(20 * time.Second)
		require.Equal(t, "DeadlineExceeded", controllertest.Get(n.cp, kind.Pod, "default", "job").Status.Reason)
	})
}
