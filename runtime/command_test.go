package runtime_test

import (
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

	kruntime "github.com/keelson-dev/keelson/runtime"
	"github.com/keelson-dev/keelson/runtime/driver"
	"github.com/keelson-dev/keelson/runtime/process"
	"github.com/keelson-dev/keelson/runtime/runtimetest"
)

type writerFunc func(p []byte) error

func (f writerFunc) Write(p []byte) (int, error) { return len(p), f(p) }

func script(text string) kruntime.Command {
	return kruntime.Command{Image: "shell", Command: []string{"sh", "-c"}, Args: []string{text}, Stdout: io.Discard}
}

// runAndClose also checks that the command leaves nothing behind.
func runAndClose(ctx context.Context, t *testing.T, rt kruntime.Runtime, cmd kruntime.Command) error {
	t.Helper()
	t.Setenv("TMPDIR", t.TempDir())
	result := kruntime.RunCommand(ctx, rt, cmd)
	sandboxes, err := rt.ListPodSandbox(t.Context(), nil)
	require.NoError(t, err)
	require.Empty(t, sandboxes)
	left, err := os.ReadDir(os.TempDir())
	require.NoError(t, err)
	require.Empty(t, left)
	require.NoError(t, rt.Close(t.Context()))
	return result
}

func TestCommandStopsGracefully(t *testing.T) {
	rt, err := process.New(process.Config{Root: t.TempDir()})
	require.NoError(t, err)
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	var output string
	cmd := script(`trap 'echo bye; exit' TERM; echo $A $(pwd); while :; do sleep 0.1; done`)
	cmd.Name, cmd.Env, cmd.Dir, cmd.StopGrace = "Users/2024 #1", []string{"A=b=c"}, "/usr", time.Minute
	cmd.Stdout = writerFunc(func(p []byte) error {
		output += string(p)
		cancel()
		return nil
	})
	require.ErrorIs(t, runAndClose(ctx, t, rt, cmd), context.Canceled)
	require.Equal(t, "b=c /usr\nbye\n", output)
}

func TestCommandIsKilledDespiteBlockedWriter(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		rt := runtimetest.New(runtimetest.Config{})
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		stateAfter := func(d time.Duration) runtimeapi.ContainerState {
			time.Sleep(d)
			list, err := rt.ListContainers(t.Context(), nil)
			require.NoError(t, err)
			return list[0].State
		}
		cmd := script("trap '' TERM; echo up; sleep 1000")
		cmd.Stdout = writerFunc(func([]byte) error {
			cancel()
			require.Equal(t, runtimeapi.ContainerState_CONTAINER_RUNNING, stateAfter(9*time.Second))
			require.Equal(t, runtimeapi.ContainerState_CONTAINER_EXITED, stateAfter(2*time.Second))
			return nil
		})
		require.ErrorIs(t, runAndClose(ctx, t, rt, cmd), context.Canceled)
	})
}

func TestCommandCleansUpAfterFaults(t *testing.T) {
	lost := status.Error(codes.Unavailable, "lost")
	for _, method := range []string{"PullImage", "RunPodSandbox", "CreateContainer", "StartContainer", "ContainerStatus"} {
		for name, fault := range map[string]runtimetest.Fault{"fails": {Err: lost}, "lies": {Lie: lost}, "hangs": {Hang: true}} {
			t.Run(method+" "+name, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					faults := map[string]runtimetest.Fault{method: fault}
					rt := runtimetest.New(runtimetest.Config{Fault: func(c runtimetest.Call) runtimetest.Fault { return faults[c.Method] }})
					ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
					defer cancel()
					want := lost
					if fault.Hang {
						want = context.DeadlineExceeded
					}
					require.ErrorIs(t, runAndClose(ctx, t, rt, script("sleep 1000")), want)
				})
			})
		}
	}
}

func TestCommandSurvivesOutages(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		rt := runtimetest.New(runtimetest.Config{Fault: func(c runtimetest.Call) (f runtimetest.Fault) {
			if c.Method == "ContainerStatus" && time.Now().Second() < 40 {
				f.Err = status.Error(codes.Unavailable, "restarting")
			}
			return f
		}})
		require.NoError(t, runAndClose(t.Context(), t, rt, script("sleep 200")))
	})
}

type driverFunc func(c *driver.Container)

func (f driverFunc) Start(_ context.Context, c *driver.Container) (driver.Task, error) {
	return driver.Go(func(context.Context) (int, error) {
		f(c)
		return 0, nil
	}), nil
}

func TestCommandRotatesItsLog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var want, got strings.Builder
		var largest int64
		rt, err := driver.New(t.Context(), driverFunc(func(c *driver.Container) {
			for i := range 150 {
				_, _ = fmt.Fprintln(io.MultiWriter(&want, c.Stdout), i, strings.Repeat("x", 100_000))
				time.Sleep(time.Millisecond)
				logs, _ := filepath.Glob(filepath.Join(os.TempDir(), "*", "*.log"))
				for _, log := range logs {
					if info, err := os.Stat(log); err == nil {
						largest = max(largest, info.Size())
					}
				}
			}
		}), driver.Config{})
		require.NoError(t, err)
		require.NoError(t, runAndClose(t.Context(), t, rt, kruntime.Command{Image: "flood", Stdout: &got}))
		require.True(t, want.String() == got.String(), "the output is complete and in order")
		require.InDelta(t, 4<<20, largest, 1<<20)
	})
}

func TestCommandErrors(t *testing.T) {
	unwritable := script("echo up; sleep 1000")
	unwritable.Stdout = writerFunc(func([]byte) error { return io.ErrClosedPipe })
	for want, cmd := range map[string]kruntime.Command{
		"set Command or Image":    {},
		"Env[1]: want KEY=value":  {Image: "a", Env: []string{"A=", "B"}},
		"StopGrace is -1ns":       {Image: "a", StopGrace: -1},
		`command: its Dir is "."`: {Image: "a", Dir: "."},
		"pull missing":            {Image: "missing"},
		"no such file":            {Image: "a", Command: []string{runtimetest.NoSuchCommand}},
		"runs images: set Image":  {Command: []string{"true"}},
		"closed pipe":             unwritable,
	} {
		rt := runtimetest.New(runtimetest.Config{MissingImages: []string{"missing"}})
		require.ErrorContains(t, runAndClose(t.Context(), t, rt, cmd), want)
	}
	require.EqualError(t, kruntime.RunCommand(t.Context(), nil, script("true")), "run command: the runtime is nil")
}

// countingRuntime counts the requests for a status that failed.
type countingRuntime struct {
	kruntime.Runtime
	failed int
}

func (r *countingRuntime) ContainerStatus(ctx context.Context, id string, verbose bool) (*runtimeapi.ContainerStatusResponse, error) {
	response, err := r.Runtime.ContainerStatus(ctx, id, verbose)
	if err != nil {
		r.failed++
	}
	return response, err
}

func TestCommandReturnsWhenRuntimeCloses(t *testing.T) {
	t.Setenv("TMPDIR", t.TempDir())
	processes, err := process.New(process.Config{Root: t.TempDir()})
	require.NoError(t, err)
	for _, inner := range []kruntime.Runtime{processes, runtimetest.New(runtimetest.Config{})} {
		rt := &countingRuntime{Runtime: inner}
		cmd := script("echo up; sleep 1000")
		cmd.Stdout = writerFunc(func([]byte) error { return rt.Close(t.Context()) })
		require.ErrorContains(t, kruntime.RunCommand(t.Context(), rt, cmd), "the runtime is closed")
		require.Equal(t, 1, rt.failed)
	}
}

func TestCommandRemovesOnlyAbandonedSandboxes(t *testing.T) {
	t.Setenv("TMPDIR", t.TempDir())
	synctest.Test(t, func(t *testing.T) {
		faults := map[string]runtimetest.Fault{}
		rt := runtimetest.New(runtimetest.Config{Fault: func(c runtimetest.Call) runtimetest.Fault { return faults[c.Method] }})
		remaining := func(want int) []string {
			synctest.Wait()
			sandboxes, err := rt.ListPodSandbox(t.Context(), nil)
			require.NoError(t, err)
			require.Len(t, sandboxes, want)
			dirs, err := filepath.Glob(filepath.Join(os.TempDir(), "*"))
			require.NoError(t, err)
			require.Len(t, dirs, want)
			return dirs
		}
		faults["RemovePodSandbox"] = runtimetest.Fault{Err: io.ErrClosedPipe}
		for range 3 {
			require.ErrorIs(t, kruntime.RunCommand(t.Context(), rt, script("true")), io.ErrClosedPipe)
		}
		remaining(3)
		clear(faults)

		const live = 20
		results := make(chan error, live)
		for range live {
			go func() { results <- kruntime.RunCommand(t.Context(), rt, script("sleep 2")) }()
		}
		require.NoError(t, os.Remove(filepath.Join(remaining(live)[0], "lock")))
		require.NoError(t, kruntime.RunCommand(t.Context(), rt, script("true")))
		remaining(live)
		for range live {
			require.NoError(t, <-results)
		}
		remaining(0)
		require.NoError(t, rt.Close(t.Context()))
	})
}
