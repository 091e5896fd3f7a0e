package runtimetest_test

import (
	"os"
	"regexp"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

	"github.com/keelson-dev/keelson/internal/private"
	"github.com/keelson-dev/keelson/runtime/runtimetest"
)

func TestBehaviorOverTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx := t.Context()
		rt := runtimetest.New(runtimetest.Config{Behave: func(runtimetest.Process) runtimetest.Behavior {
			b := runtimetest.Behavior{Exits: true, After: 2500 * time.Millisecond, Code: 1, OOMKilled: true, CPU: time.Second, PeakMemoryBytes: 7}
			output := private.Of(&b)
			output.Tick, output.TickEvery, output.ExitStdout = "tick", time.Second, "last"
			return b
		}})
		pod := &runtimeapi.PodSandboxConfig{Metadata: &runtimeapi.PodSandboxMetadata{Name: "p"}, LogDirectory: t.TempDir()}
		sandbox, err := rt.RunPodSandbox(ctx, pod, "")
		require.NoError(t, err)
		config := &runtimeapi.ContainerConfig{Metadata: &runtimeapi.ContainerMetadata{Name: "c"}, LogPath: "0.log"}
		id, err := rt.CreateContainer(ctx, sandbox, config, pod)
		require.NoError(t, err)
		require.NoError(t, rt.StartContainer(ctx, id))
		time.Sleep(time.Minute)

		response, err := rt.ContainerStatus(ctx, id, false)
		require.NoError(t, err)
		require.Equal(t, "OOMKilled", response.Status.Reason)
		log, err := os.ReadFile(response.Status.LogPath)
		require.NoError(t, err)
		require.Equal(t, "tick 1\ntick 2\nlast\n", regexp.MustCompile(`.* stdout F `).ReplaceAllString(string(log), ""))
		cpu, memory, err := rt.ContainerUsage(ctx, id)
		require.NoError(t, err)
		require.Equal(t, time.Second, cpu)
		require.EqualValues(t, 7, memory)
	})
}
