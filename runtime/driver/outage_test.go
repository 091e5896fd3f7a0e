package driver_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

	"github.com/keelson-dev/keelson/runtime/driver"
	"github.com/keelson-dev/keelson/runtime/runtimetest"
)

// remote is a driver with one task on another system. Its Wait always loses the connection.
type remote struct {
	failure atomic.Pointer[error] // of Stop and Kill
	running atomic.Bool
}

var errRefused = errors.New("connection refused")

func newRemote(failure error) *remote {
	r := &remote{}
	r.failure.Store(&failure)
	return r
}

func (r *remote) Start(context.Context, *driver.Container) (driver.Task, error) {
	r.running.Store(true)
	return r, nil
}

func (r *remote) Recover(context.Context, *driver.Container) (driver.Task, error) { return r, nil }
func (r *remote) Wait(context.Context) (int, error)                               { return 0, errRefused }
func (r *remote) Stop(ctx context.Context) error                                  { return r.Kill(ctx) }

func (r *remote) Kill(context.Context) error {
	if err := r.failure.Load(); err != nil {
		return *err
	}
	r.running.Store(false)
	return nil
}

func TestTaskIsKeptThroughAnOutage(t *testing.T) {
	for name, afterOutage := range map[string]func(t *testing.T, r *driver.Runtime, id string){
		"the runtime retries": func(*testing.T, *driver.Runtime, string) { time.Sleep(time.Minute) },
		"the kubelet stops it": func(t *testing.T, r *driver.Runtime, id string) {
			require.NoError(t, r.StopContainer(t.Context(), id, 30))
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				d := newRemote(errRefused)
				r := open(t, d, driver.Config{Dir: t.TempDir()})
				pod := runPod(t, r, "p")
				id := start(t, r, pod, "c", runtimetest.Behavior{})
				time.Sleep(time.Hour + time.Second)
				require.Equal(t, runtimeapi.ContainerState_CONTAINER_UNKNOWN, statusOf(t, r, id).State)
				require.Contains(t, statusOf(t, r, id).Message, "connection refused")
				require.ErrorContains(t, r.StopContainer(t.Context(), id, 30), "connection refused")
				require.ErrorContains(t, r.RemoveContainer(t.Context(), id), "connection refused")
				require.ErrorContains(t, r.RemovePodSandbox(t.Context(), pod), "connection refused")

				d.failure.Store(nil)
				afterOutage(t, r, id)
				require.False(t, d.running.Load())
				s := statusOf(t, r, id)
				require.Equal(t, runtimeapi.ContainerState_CONTAINER_EXITED, s.State)
				require.EqualValues(t, 255, s.ExitCode)
			})
		})
	}
}

func TestTaskIsKeptThroughARestartDuringAnOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d, config := newRemote(errRefused), driver.Config{Dir: t.TempDir()}
		r := open(t, d, config)
		start(t, r, runPod(t, r, "p"), "c", runtimetest.Behavior{})
		synctest.Wait()
		require.NoError(t, r.Close(t.Context()))

		d.failure.Store(nil)
		open(t, d, config)
		synctest.Wait()
		require.False(t, d.running.Load())
	})
}

func TestKillMayReportThatTheTaskIsGone(t *testing.T) {
	for _, gone := range []error{driver.ErrNotFound, os.ErrProcessDone} {
		synctest.Test(t, func(t *testing.T) {
			r := open(t, newRemote(fmt.Errorf("kill: %w", gone)), driver.Config{Dir: t.TempDir()})
			id := start(t, r, runPod(t, r, "p"), "c", runtimetest.Behavior{})
			synctest.Wait()
			require.Equal(t, runtimeapi.ContainerState_CONTAINER_EXITED, statusOf(t, r, id).State, gone)
		})
	}
}
