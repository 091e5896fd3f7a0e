package kubelet_test

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller/controllertest"
	"github.com/keelson-dev/keelson/runtime/runtimetest"
)

// unsureRuntime reports one container as CONTAINER_UNKNOWN, even after it has been stopped.
type unsureRuntime struct {
	*runtimetest.Runtime
	unknown  atomic.Value // its ID
	stopping atomic.Bool  // StopContainer works
}

func (r *unsureRuntime) ListContainers(ctx context.Context, filter *runtimeapi.ContainerFilter) ([]*runtimeapi.Container, error) {
	list, err := r.Runtime.ListContainers(ctx, filter)
	for _, c := range list {
		if c.Id == r.unknown.Load() {
			c.State = runtimeapi.ContainerState_CONTAINER_UNKNOWN
		}
	}
	return list, err
}

func (r *unsureRuntime) ContainerStatus(ctx context.Context, id string, verbose bool) (*runtimeapi.ContainerStatusResponse, error) {
	resp, err := r.Runtime.ContainerStatus(ctx, id, verbose)
	if err == nil && id == r.unknown.Load() {
		resp.Status.State = runtimeapi.ContainerState_CONTAINER_UNKNOWN
	}
	return resp, err
}

func (r *unsureRuntime) StopContainer(ctx context.Context, id string, timeout int64) error {
	if !r.stopping.Load() {
		return errors.New("the shim does not respond")
	}
	return r.Runtime.StopContainer(ctx, id, timeout)
}

func TestContainerInUnknownStateIsReplaced(t *testing.T) {
	for policy, want := range map[string]corev1.PodPhase{"Always": corev1.PodRunning, "OnFailure": corev1.PodRunning, "Never": corev1.PodFailed} {
		t.Run(policy, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				rt := &unsureRuntime{Runtime: runtimetest.New(runtimetest.Config{})}
				n := newNodeOn(t, rt.Runtime, rt)
				n.run(podOf("web", serving+"\nrestartPolicy: "+policy))
				n.wait("web", ready)
				before := n.processes("web")
				rt.unknown.Store(before["main"])
				<-time.After(2 * time.Minute)
				p := controllertest.Get(n.cp, kind.Pod, "default", "web")
				require.False(t, ready(p))
				require.Equal(t, corev1.PodRunning, p.Status.Phase)
				require.Equal(t, before, n.processes("web"), "no second instance starts while the first may run")

				rt.stopping.Store(true)
				for range 2 { // the next kubelet finds the same container again
					<-time.After(2 * time.Minute)
					p = controllertest.Get(n.cp, kind.Pod, "default", "web")
					require.Equal(t, want, p.Status.Phase)
					require.Equal(t, want == corev1.PodRunning, ready(p))
					st := p.Status.ContainerStatuses[0]
					exit := st.State.Terminated
					if want == corev1.PodRunning {
						require.EqualValues(t, 1, st.RestartCount)
						exit = st.LastTerminationState.Terminated
					}
					require.EqualValues(t, 137, exit.ExitCode)
					require.Equal(t, "ContainerStatusUnknown", exit.Reason)
					require.NotEqual(t, before, n.processes("web"))
					n.stop()
					n.start()
				}
				controllertest.Delete(n.cp, kind.Pod, "default", "web")
				controllertest.WaitGone(n.cp, kind.Pod, "default", "web")
			})
		})
	}
}
