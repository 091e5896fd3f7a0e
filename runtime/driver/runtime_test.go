package driver_test

import (
	"context"
	"errors"
	"io"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

	kruntime "github.com/keelson-dev/keelson/runtime"
	"github.com/keelson-dev/keelson/runtime/driver"
	"github.com/keelson-dev/keelson/runtime/runtimetest"
)

func TestSuiteWithRequiredMethodsOnly(t *testing.T) {
	runtimetest.Suite{Program: program, Open: func(t *testing.T) kruntime.Runtime { return open(t, startFunc(silent), driver.Config{}) }}.Run(t)
}

func TestSuiteWithAllOptions(t *testing.T) {
	d, config := &daemon{}, driver.Config{Addresses: netip.MustParsePrefix("127.9.0.0/24")}
	runtimetest.Suite{
		Program: program, Logs: true, GracefulStop: true, Exec: true, Stats: true, Usage: true, PodAddresses: true,
		Open: func(t *testing.T) kruntime.Runtime {
			config.Dir = t.TempDir()
			return open(t, d, config)
		},
		Reopen: func(t *testing.T, _ kruntime.Runtime) kruntime.Runtime { return open(t, d, config) },
	}.Run(t)
}

func TestInvalidConfig(t *testing.T) {
	_, err := driver.New(t.Context(), nil, driver.Config{})
	require.ErrorContains(t, err, "needs a Driver")
	_, err = driver.New(t.Context(), &daemon{}, driver.Config{})
	require.ErrorContains(t, err, "Config.Dir is empty")
	_, err = driver.New(t.Context(), startFunc(silent), driver.Config{Addresses: netip.MustParsePrefix("10.0.0.0/31")})
	require.ErrorContains(t, err, "Config.Addresses is 10.0.0.0/31")
}

func TestContainerDescription(t *testing.T) {
	var got driver.Container
	r := open(t, startFunc(func(_ context.Context, c *driver.Container) (driver.Task, error) {
		got = *c
		return nil, nil
	}), driver.Config{Addresses: netip.MustParsePrefix("10.1.0.0/24")})
	id, err := r.CreateContainer(t.Context(), runPod(t, r, "web"), &runtimeapi.ContainerConfig{
		Metadata: &runtimeapi.ContainerMetadata{Name: "app"}, Image: &runtimeapi.ImageSpec{Image: "app.wasm"}, Command: []string{"a"}, Args: []string{"b"}, WorkingDir: "/w",
		Envs:   []*runtimeapi.KeyValue{{Key: "K", Value: []byte("v=\xff")}},
		Mounts: []*runtimeapi.Mount{{HostPath: "/h", ContainerPath: "/c", Readonly: true}},
		Linux:  &runtimeapi.LinuxContainerConfig{Resources: &runtimeapi.LinuxContainerResources{CpuQuota: 25_000, CpuPeriod: 100_000, MemoryLimitInBytes: 64}},
	}, nil)
	require.NoError(t, err)
	require.ErrorContains(t, r.StartContainer(t.Context(), id), "returned neither a Task nor an error")
	got.Stdout, got.Stderr, got.CRI = nil, nil, nil
	require.Equal(t, driver.Container{
		ID: id, Namespace: "ns", Pod: "web", Name: "app", Image: "app.wasm", Command: []string{"a"}, Args: []string{"b"}, WorkingDir: "/w", Env: []string{"K=v=\xff"},
		Mounts: []driver.Mount{{HostPath: "/h", Path: "/c", ReadOnly: true}}, MilliCPU: 250, MemoryBytes: 64, Address: netip.MustParseAddr("10.1.0.1"),
	}, got)
}

func TestTasksWithoutExitCode(t *testing.T) {
	wait := func(ctx context.Context) (int, error) {
		<-ctx.Done()
		return 0, ctx.Err()
	}
	for name, test := range map[string]struct {
		run     func(context.Context) (int, error)
		grace   int64
		code    int32
		message string
	}{
		"error":   {func(context.Context) (int, error) { return 0, errors.New("trap") }, 0, 255, "trap"},
		"panic":   {func(context.Context) (int, error) { panic("boom") }, 0, 255, "panic: boom"},
		"signal":  {func(context.Context) (int, error) { return -1, nil }, 0, 255, ""},
		"stopped": {wait, 30, 143, ""},
		"killed":  {wait, 0, 137, ""},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				r := open(t, startFunc(func(context.Context, *driver.Container) (driver.Task, error) { return driver.Go(test.run), nil }), driver.Config{})
				id := start(t, r, runPod(t, r, "p"), "c", runtimetest.Behavior{})
				synctest.Wait()
				require.NoError(t, r.StopContainer(t.Context(), id, test.grace))
				s := statusOf(t, r, id)
				require.Equal(t, test.code, s.ExitCode)
				require.Equal(t, test.message, s.Message)
			})
		})
	}
}

// unreachable is a task whose service is down until err is cleared.
type unreachable struct {
	driver.Task
	err error
}

func (u *unreachable) Stop(context.Context) error { return u.err }

func (u *unreachable) Kill(ctx context.Context) error {
	if u.err != nil {
		return u.err
	}
	return u.Task.Kill(ctx)
}

func TestTaskThatCannotBeKilledStaysRunning(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		task := &unreachable{err: errors.New("connection refused")}
		r := open(t, startFunc(func(ctx context.Context, c *driver.Container) (_ driver.Task, err error) {
			task.Task, err = silent(ctx, c)
			return task, err
		}), driver.Config{})
		pod := runPod(t, r, "p")
		id := start(t, r, pod, "c", runtimetest.Behavior{})
		require.Equal(t, codes.Unavailable, status.Code(r.StopContainer(t.Context(), id, 30)))
		require.ErrorContains(t, r.RemovePodSandbox(t.Context(), pod), "connection refused")
		require.Equal(t, runtimeapi.ContainerState_CONTAINER_RUNNING, statusOf(t, r, id).State)
		task.err = nil
		require.NoError(t, r.RemovePodSandbox(t.Context(), pod))
	})
}

func TestRemovalWaitsForSlowStart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) { // fails if the task's goroutine is left behind
		r := open(t, startFunc(func(ctx context.Context, c *driver.Container) (driver.Task, error) {
			time.Sleep(time.Minute)
			return silent(ctx, c)
		}), driver.Config{})
		pod := runPod(t, r, "p")
		id := create(t, r, pod, "c", runtimetest.Behavior{})
		started := make(chan error, 1)
		go func() { started <- r.StartContainer(t.Context(), id) }()
		synctest.Wait()
		require.Equal(t, runtimeapi.ContainerState_CONTAINER_CREATED, statusOf(t, r, id).State, "reads do not wait")
		require.NoError(t, r.RemovePodSandbox(t.Context(), pod))
		require.NoError(t, <-started)
	})
}

func TestRestartWithoutRecoverer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		config := driver.Config{Dir: t.TempDir()}
		r := open(t, startFunc(silent), config)
		pod := runPod(t, r, "p")
		done, going := start(t, r, pod, "done", runtimetest.Behavior{Exits: true}), start(t, r, pod, "going", runtimetest.Behavior{})
		synctest.Wait()
		crashed := driver.Config{Dir: t.TempDir()}
		require.NoError(t, os.CopyFS(crashed.Dir, os.DirFS(config.Dir)))
		require.NoError(t, r.Close(t.Context()))
		_, err := r.ListContainers(t.Context(), nil)
		require.Equal(t, codes.Unavailable, status.Code(err))

		r = open(t, startFunc(silent), config)
		require.Equal(t, "Completed", statusOf(t, r, done).Reason)
		require.EqualValues(t, 143, statusOf(t, r, going).ExitCode)
		require.Equal(t, runtimeapi.PodSandboxState_SANDBOX_READY, sandboxOf(t, r, pod).State)

		r = open(t, startFunc(silent), crashed)
		require.Equal(t, "Completed", statusOf(t, r, done).Reason)
		require.EqualValues(t, 255, statusOf(t, r, going).ExitCode)
		require.Equal(t, runtimeapi.PodSandboxState_SANDBOX_NOTREADY, sandboxOf(t, r, pod).State)
	})
}

func TestInterruptedTaskDoesNotSucceed(t *testing.T) {
	config := driver.Config{Dir: t.TempDir()}
	polite := startFunc(func(context.Context, *driver.Container) (driver.Task, error) {
		return driver.Go(func(ctx context.Context) (int, error) {
			<-ctx.Done()
			return 0, nil
		}), nil
	})
	r := open(t, polite, config)
	id := start(t, r, runPod(t, r, "job"), "c", runtimetest.Behavior{})
	require.NoError(t, r.Close(t.Context()))
	require.EqualValues(t, 143, statusOf(t, open(t, polite, config), id).ExitCode)
}

func TestRecovery(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d, config := &daemon{}, driver.Config{Dir: t.TempDir(), Addresses: netip.MustParsePrefix("10.1.0.0/29")}
		r := open(t, d, config)
		pod := runPod(t, r, "p")
		brief, going := start(t, r, pod, "brief", runtimetest.Behavior{Exits: true, After: time.Minute, Code: 4}), start(t, r, pod, "going", runtimetest.Behavior{})
		require.NoError(t, r.Close(t.Context()))
		time.Sleep(time.Hour)

		d.down = errors.New("connection refused")
		_, err := driver.New(t.Context(), d, config)
		require.ErrorContains(t, err, "recover container brief of pod ns/p: connection refused")
		d.down = nil

		r = open(t, d, config)
		synctest.Wait()
		require.EqualValues(t, 4, statusOf(t, r, brief).ExitCode, "it ended while no runtime ran")
		require.Equal(t, runtimeapi.ContainerState_CONTAINER_RUNNING, statusOf(t, r, going).State)
		require.NotEqual(t, sandboxOf(t, r, pod).Network.Ip, sandboxOf(t, r, runPod(t, r, "q")).Network.Ip)
		require.NoError(t, r.Close(t.Context()))

		d.reboot(t)
		r = open(t, d, config)
		require.Equal(t, "Unknown", statusOf(t, r, going).Reason)
		require.Equal(t, runtimeapi.PodSandboxState_SANDBOX_NOTREADY, sandboxOf(t, r, pod).State)
	})
}

func TestCrashDuringStartLosesNoTask(t *testing.T) {
	d, config, crashed := &daemon{}, driver.Config{Dir: t.TempDir()}, driver.Config{Dir: t.TempDir()}
	r := open(t, startFunc(func(ctx context.Context, c *driver.Container) (driver.Task, error) {
		require.NoError(t, os.CopyFS(crashed.Dir, os.DirFS(config.Dir)))
		return d.Start(ctx, c)
	}), config)
	id := start(t, r, runPod(t, r, "p"), "c", runtimetest.Behavior{})
	next := open(t, d, crashed)
	require.Equal(t, runtimeapi.ContainerState_CONTAINER_RUNNING, statusOf(t, next, id).State)
	require.NoError(t, next.StopContainer(t.Context(), id, 0))
}

func TestDamagedAndNewerRecords(t *testing.T) {
	config := driver.Config{Dir: t.TempDir()}
	r := open(t, startFunc(silent), config)
	good, bad := runPod(t, r, "good"), runPod(t, r, "bad")
	require.NoError(t, r.Close(t.Context()))
	path := filepath.Join(config.Dir, bad+".pod.json")
	for _, content := range []string{"", "{", "{}", "null", `{"id":"` + bad + `"}`} {
		require.NoError(t, os.WriteFile(path, []byte(content), 0o600))
		list, err := open(t, startFunc(silent), config).ListPodSandbox(t.Context(), nil)
		require.NoError(t, err)
		require.Len(t, list, 1)
		require.Equal(t, good, list[0].Id)
	}
	require.NoError(t, os.WriteFile(path, []byte(`{"version":2}`), 0o600))
	_, err := driver.New(t.Context(), startFunc(silent), config)
	require.ErrorContains(t, err, "format version 2")
}

func TestUnwritableDirectory(t *testing.T) {
	config := driver.Config{Dir: filepath.Join(t.TempDir(), "state")}
	r := open(t, startFunc(silent), config)
	pod := runPod(t, r, "p")
	going, waiting := start(t, r, pod, "going", runtimetest.Behavior{}), create(t, r, pod, "waiting", runtimetest.Behavior{})
	require.NoError(t, os.RemoveAll(config.Dir))
	require.ErrorContains(t, r.StartContainer(t.Context(), waiting), "save the state", "nothing starts that is not on record")
	require.NoError(t, r.StopContainer(t.Context(), going, 0))
	require.EqualValues(t, 137, statusOf(t, r, going).ExitCode)
	require.NoError(t, r.RemovePodSandbox(t.Context(), pod))
}

func TestUnsupportedFeaturesAreRejected(t *testing.T) {
	r := open(t, startFunc(silent), driver.Config{Name: "fn"})
	pod := runPod(t, r, "p")
	id := start(t, r, pod, "c", runtimetest.Behavior{})
	_, _, err := r.ExecSync(t.Context(), id, []string{"ls"}, 0)
	require.ErrorContains(t, err, "runtime fn does not support exec")
	require.Equal(t, codes.Unimplemented, status.Code(r.UpdateContainerResources(t.Context(), id, nil)))
	_, err = r.CreateContainer(t.Context(), pod, &runtimeapi.ContainerConfig{Metadata: &runtimeapi.ContainerMetadata{Name: "d"}, Tty: true}, nil)
	require.ErrorContains(t, err, "does not support stdin or tty")
	_, err = r.RunPodSandbox(t.Context(), &runtimeapi.PodSandboxConfig{
		Metadata: &runtimeapi.PodSandboxMetadata{Name: "q"}, PortMappings: []*runtimeapi.PortMapping{{HostPort: 80, ContainerPort: 8080}},
	}, "")
	require.ErrorContains(t, err, "cannot forward hostPort 80")
}

func TestPortForward(t *testing.T) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	defer listener.Close()
	r := open(t, startFunc(silent), driver.Config{})
	pod := runPod(t, r, "p")
	client, stream := net.Pipe()
	ended := make(chan error, 1)
	go func() {
		ended <- r.StreamPortForward(t.Context(), pod, int32(listener.Addr().(*net.TCPAddr).Port), stream)
	}()
	server, err := listener.Accept()
	require.NoError(t, err)
	_, err = io.WriteString(client, "ping")
	require.NoError(t, err)
	_, err = io.CopyN(server, server, 4)
	require.NoError(t, err)
	require.NoError(t, server.Close())
	echoed, err := io.ReadAll(client)
	require.NoError(t, err)
	require.Equal(t, "ping", string(echoed))
	require.NoError(t, <-ended)
}
