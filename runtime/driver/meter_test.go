package driver_test

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

	kruntime "github.com/keelson-dev/keelson/runtime"
	"github.com/keelson-dev/keelson/runtime/driver"
)

const meteredLifetime = 5500 * time.Millisecond

// meteredTask uses one CPU, and has its peak memory in its third second. It reports no usage once it has exited.
type meteredTask struct {
	driver.Task
	started time.Time
}

func (m *meteredTask) Stats(context.Context) (time.Duration, uint64, error) {
	switch age := time.Since(m.started); {
	case age >= meteredLifetime:
		return 0, 0, errors.New("the task is gone")
	case age/time.Second == 2:
		return age, 900, nil
	default:
		return age, 100, nil
	}
}

func TestUsageIsTheHighestSample(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var processes int64
		d := startFunc(func(_ context.Context, c *driver.Container) (driver.Task, error) {
			processes = c.Processes
			return &meteredTask{started: time.Now(), Task: driver.Go(func(context.Context) (int, error) {
				time.Sleep(meteredLifetime)
				return 0, nil
			})}, nil
		})
		config := driver.Config{Dir: t.TempDir()}
		r := open(t, d, config)
		sandbox, err := r.RunPodSandbox(t.Context(), &runtimeapi.PodSandboxConfig{
			Metadata: &runtimeapi.PodSandboxMetadata{Name: "p"}, Annotations: map[string]string{kruntime.MeterAnnotation: "true"},
		}, "")
		require.NoError(t, err)
		id, err := r.CreateContainer(t.Context(), sandbox, &runtimeapi.ContainerConfig{
			Metadata: &runtimeapi.ContainerMetadata{Name: "c"},
			Linux: &runtimeapi.LinuxContainerConfig{
				Resources: &runtimeapi.LinuxContainerResources{Unified: map[string]string{"pids.max": "7"}},
			},
		}, nil)
		require.NoError(t, err)
		require.NoError(t, r.StartContainer(t.Context(), id))
		require.EqualValues(t, 7, processes)
		requireUsage := func(wantCPU time.Duration, wantMemory int64) {
			t.Helper()
			cpu, memory, err := r.ContainerUsage(t.Context(), id)
			require.NoError(t, err)
			require.Equal(t, wantCPU, cpu)
			require.Equal(t, wantMemory, memory)
		}
		time.Sleep(1500 * time.Millisecond)
		requireUsage(1500*time.Millisecond, 100)
		time.Sleep(time.Minute)
		requireUsage(5*time.Second, 900)

		require.NoError(t, r.Close(t.Context()))
		r = open(t, d, config)
		requireUsage(5*time.Second, 900)
	})
}

func TestCapabilities(t *testing.T) {
	require.Equal(t, kruntime.Capabilities{Tethers: true}, open(t, startFunc(silent), driver.Config{}).Capabilities())
	recoverer := open(t, &daemon{}, driver.Config{Dir: t.TempDir(), EnforcesLimits: true})
	require.Equal(t, kruntime.Capabilities{EnforcesLimits: true, Outlives: true}, recoverer.Capabilities())
}
