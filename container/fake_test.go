package container_test

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/container"
	"github.com/keelson-dev/keelson/controller/controllertest/agenttest"
	"github.com/keelson-dev/keelson/internal/private"
	kruntime "github.com/keelson-dev/keelson/runtime"
	"github.com/keelson-dev/keelson/runtime/runtimetest"
)

func TestSuiteOnTheFake(t *testing.T) {
	for _, c := range suite {
		t.Run(c.name, func(t *testing.T) {
			onFake(t, runtimetest.Config{}, func(t *testing.T, s *site, _ *fakeMachine) { c.test(t, s) })
		})
	}
}

// fakeMachine runs in virtual time.
type fakeMachine struct {
	t     *testing.T
	fleet *agenttest.Fleet
	rt    *runtimetest.Runtime
	agent *agenttest.Agent

	step string
	died chan struct{}
	wrap func(ctx context.Context, t *agent.Task[*job], run runFunc) error // replaces Runner.Run unless it is nil
}

type runFunc = func(context.Context, *agent.Task[*job]) error

func onFake(t *testing.T, cfg runtimetest.Config, test func(*testing.T, *site, *fakeMachine)) {
	synctest.Test(t, func(t *testing.T) {
		cfg.Behave = behave
		m := &fakeMachine{t: t, rt: runtimetest.New(cfg), died: make(chan struct{}, 1)}
		t.Cleanup(func() { require.NoError(t, m.rt.Close(context.Background())) })
		m.fleet = agenttest.New(t, planeConfig())
		test(t, &site{machine: m, t: t, client: m.fleet.Client, image: "busybox:1", virtual: true}, m)
	})
}

func behave(p runtimetest.Process) runtimetest.Behavior {
	b := runtimetest.Script(p)
	switch p.Command[len(p.Command)-1] {
	case printsEnv:
		b.Stdout = p.Env["GREETING"] + " " + p.Env["PASSWORD"] + "\n"
	case ticks:
		b = runtimetest.Behavior{}
		output := private.Of(&b)
		output.Tick, output.TickEvery, output.ExitStdout = "tick", 50*time.Millisecond, "stopped\n"
	case eatsMemory:
		b = runtimetest.Behavior{Exits: true, After: time.Second, OOMKilled: true}
	}
	b.CPU, b.PeakMemoryBytes = time.Second, 32<<20
	return b
}

// sharedFake survives its agents, as containerd does.
type sharedFake struct{ *runtimetest.Runtime }

func (sharedFake) Close(context.Context) error { return nil }

func (m *fakeMachine) open(context.Context, string) (kruntime.Runtime, error) {
	return &dying{fullRuntime: sharedFake{m.rt}, step: m.step, die: func() {
		m.died <- struct{}{}
		<-time.After(time.Second) // the test crashes the agent meanwhile
	}}, nil
}

func (m *fakeMachine) start(step string) {
	if m.step = step; m.agent == nil {
		cfg := agentConfig(&container.Host{Open: m.open})
		if m.wrap != nil {
			runner := cfg.Runners[0].(agent.Runner[*job])
			run := runner.Run
			runner.Run = func(ctx context.Context, t *agent.Task[*job]) error { return m.wrap(ctx, t, run) }
			cfg.Runners[0] = runner
		}
		m.agent = m.fleet.AddAgent(cfg)
	} else {
		m.agent.Restart()
	}
}

func (m *fakeMachine) awaitDeath() {
	select {
	case <-m.died:
	case <-time.After(time.Minute):
		m.t.Fatalf("the agent has not reached the step %q", m.step)
	}
	m.kill()
}

func (m *fakeMachine) kill() { m.agent.Crash() }

func (m *fakeMachine) stop() {
	m.agent.Stop()
	require.NoError(m.t, m.agent.Wait())
}

func (m *fakeMachine) sandboxes() int {
	all, err := m.rt.ListPodSandbox(m.t.Context(), nil)
	require.NoError(m.t, err)
	return len(all)
}

func (m *fakeMachine) running() []*runtimeapi.Container {
	state := &runtimeapi.ContainerStateValue{State: runtimeapi.ContainerState_CONTAINER_RUNNING}
	all, err := m.rt.ListContainers(m.t.Context(), &runtimeapi.ContainerFilter{State: state})
	require.NoError(m.t, err)
	return all
}

func (m *fakeMachine) setDown(down bool) {
	m.rt.SetFault(func(runtimetest.Call) (f runtimetest.Fault) {
		if down {
			f.Err = status.Error(codes.Unavailable, "connection refused")
		}
		return f
	})
}

func (m *fakeMachine) problem() string {
	obj, err := client.For(m.fleet.Client(), machines).Get(m.t.Context(), "", "m")
	require.NoError(m.t, err)
	return obj.Annotations["agent.keelson.dev/problem"]
}

func TestRuntimeIsDown(t *testing.T) {
	onFake(t, runtimetest.Config{}, func(t *testing.T, s *site, m *fakeMachine) {
		m.setDown(true)
		s.start("")
		service := s.script("sleep 100000")
		service.Container.Liveness = container.Probe{Command: []string{"true"}}
		s.submit("service", service)
		m.fleet.Advance(time.Minute)
		require.Contains(t, m.problem(), "container runtime is unavailable")
		require.Zero(t, s.status("service").Starts)

		m.setDown(false)
		s.submit("canceled", s.script("sleep 100000"))
		s.submit("job", s.script("sleep 30; exit 4"))
		for _, name := range []string{"service", "canceled", "job"} {
			s.await(name, agent.UnitStatus.Available)
		}
		m.setDown(true)
		s.cancel("canceled")
		m.fleet.Advance(5 * time.Minute)
		require.NotEmpty(t, m.problem())
		require.Equal(t, agent.Stopping, s.status("canceled").Phase, "it has not been stopped")

		m.setDown(false)
		require.Equal(t, agent.Canceled, s.await("canceled", agent.UnitStatus.Ended).Phase)
		require.EqualValues(t, 4, s.await("job", agent.UnitStatus.Ended).ExitCode)
		m.fleet.Advance(time.Minute)
		require.Empty(t, m.problem())
		require.True(t, s.status("service").Available(), "a probe that cannot be performed has not failed")
		require.Len(t, m.running(), 1)

		m.setDown(true)
		m.agent.Stop()
		require.ErrorContains(t, m.agent.Wait(), "has not stopped a unit")
		require.Equal(t, agent.Running, s.status("service").Phase)
	})
}

func TestLostResponses(t *testing.T) {
	for _, method := range []string{"RunPodSandbox", "CreateContainer", "StartContainer", "StopPodSandbox"} {
		t.Run(method, func(t *testing.T) {
			onFake(t, runtimetest.Config{}, func(t *testing.T, s *site, m *fakeMachine) {
				s.start("")
				m.rt.SetFault(func(c runtimetest.Call) (f runtimetest.Fault) {
					if c.Method == method && m.rt.Faulted() == 0 {
						f.Lie = status.Error(codes.Unavailable, "connection reset")
					}
					return f
				})
				s.submit("j", s.script("echo once; sleep 1"))
				status := s.await("j", agent.UnitStatus.Ended)
				require.Equal(t, []any{agent.Succeeded, int32(1), "once\n"}, []any{status.Phase, status.Starts, s.awaitLog("j", "")})
				s.awaitNoSandboxes()
				require.Equal(t, 1, m.rt.Faulted())
			})
		})
	}
}

func TestRebootIsNoFailure(t *testing.T) {
	onFake(t, runtimetest.Config{}, func(t *testing.T, s *site, m *fakeMachine) {
		s.start("")
		spec := s.script("sleep 100")
		spec.Container.Outlives = true
		s.submit("job", spec)
		spec.Needs.Policy.MaxStarts = 1
		s.submit("once", spec)
		s.await("job", agent.UnitStatus.Available)
		s.await("once", agent.UnitStatus.Available)
		s.kill()
		m.rt.Reboot()
		s.start("")
		require.Equal(t, "ContainerLost", s.await("once", agent.UnitStatus.Ended).Reason)
		m.fleet.Advance(time.Minute)
		status := s.await("job", agent.UnitStatus.Ended)
		require.Equal(t, []any{agent.Succeeded, int32(2), "ContainerLost"}, []any{status.Phase, status.Starts, status.LastStop().Reason})
	})
}

func TestAdoptionWithoutAControlPlane(t *testing.T) {
	onFake(t, runtimetest.Config{}, func(t *testing.T, s *site, m *fakeMachine) {
		s.start("")
		s.submit("deleted", outliving(s.script("sleep 100000")))
		for name, script := range map[string]string{"late": "sleep 100000", "punctual": "sleep 50"} {
			spec := outliving(s.script(script))
			spec.Needs.Timeout = time.Minute
			s.submit(name, spec)
			s.await(name, agent.UnitStatus.Available)
		}
		s.stop()
		require.NoError(t, s.jobs().Delete(t.Context(), "default", "deleted", client.GracePeriod(0)))
		m.fleet.StopControlPlane()
		m.fleet.Advance(2 * time.Minute)
		require.Len(t, m.running(), 2)
		s.start("")
		m.fleet.Advance(5 * time.Second)
		require.Len(t, m.running(), 1, "the timeout counts from the start")

		m.fleet.RestartControlPlane()
		require.Equal(t, "TimedOut", s.await("late", agent.UnitStatus.Ended).Reason)
		require.Equal(t, agent.Succeeded, s.await("punctual", agent.UnitStatus.Ended).Phase)
		s.awaitNoSandboxes()
	})
}

func outliving(spec jobSpec) jobSpec {
	spec.Container.Outlives = true
	return spec
}

func TestExclusiveUnitOutlivesTheAgent(t *testing.T) {
	onFake(t, runtimetest.Config{}, func(t *testing.T, s *site, m *fakeMachine) {
		s.start("")
		spec := outliving(s.script("sleep 100000"))
		spec.Needs.Policy = agent.Policy{OnLost: agent.Exclusive, MaxStarts: 1}
		s.submit("j", spec)
		s.await("j", agent.UnitStatus.Available)
		for range 2 {
			s.start("")
			m.fleet.Advance(3 * time.Minute)
			require.True(t, s.status("j").Available(), "%+v", s.status("j"))
		}
		m.agent.Cut()
		m.fleet.Advance(time.Minute)
		require.Empty(t, m.running())
	})
}

func TestLeavingStopsWhatOutlives(t *testing.T) {
	onFake(t, runtimetest.Config{}, func(t *testing.T, s *site, m *fakeMachine) {
		s.start("")
		s.submit("j", outliving(s.script("sleep 1000")))
		s.await("j", agent.UnitStatus.Available)
		require.NoError(t, m.agent.Agent().Leave(t.Context()))
		require.Zero(t, m.sandboxes())
	})
}

func TestNewImageIsPulledWhileTheOldOneRuns(t *testing.T) {
	cfg := runtimetest.Config{PullTime: 30 * time.Second, MissingImages: []string{"typo:3"}}
	onFake(t, cfg, func(t *testing.T, s *site, m *fakeMachine) {
		s.start("")
		spec := s.script("sleep 100000")
		spec.Needs.Policy.Restart = agent.Always
		s.submit("j", spec)
		m.fleet.Advance(10 * time.Second)
		status := s.status("j")
		require.Equal(t, "Bound Preparing: pulling the image busybox:1", string(status.Phase)+" "+status.Reason+": "+status.Message)
		require.Empty(t, s.await("j", agent.UnitStatus.Available).Reason)

		s.edit("j", func(spec *jobSpec) { spec.Needs.Priority = 1 })
		m.fleet.Advance(time.Minute)
		require.EqualValues(t, 1, s.status("j").Starts, "the container has not changed")

		s.edit("j", func(spec *jobSpec) { spec.Container.Image = "typo:3" })
		status = s.await("j", func(now agent.UnitStatus) bool { return now.Reason == "PrepareFailed" })
		require.True(t, status.Available())
		require.Contains(t, status.Message, "typo:3")

		s.edit("j", func(spec *jobSpec) { spec.Container.Image = "busybox:2" })
		m.fleet.Advance(20 * time.Second)
		status = s.status("j")
		require.Equal(t, []any{true, int32(1), "pulling the image busybox:2"}, []any{status.Available(), status.Starts, status.Message})
		m.fleet.Advance(11 * time.Second)
		status = s.status("j")
		require.Equal(t, []any{true, int32(2), ""}, []any{status.Available(), status.Starts, status.Reason})
	})
}

func TestSecretRestartsTheUnit(t *testing.T) {
	onFake(t, runtimetest.Config{}, func(t *testing.T, s *site, m *fakeMachine) {
		s.start("")
		s.setLogin(map[string]string{"PASSWORD": "correct horse", "other": "1"})
		spec := outliving(s.script("sleep 100000"))
		spec.Needs.Secrets = []string{"login"}
		spec.Container.Secrets = []container.Secret{{Name: "login", Keys: map[string]string{"PASSWORD": "PASSWORD"}, Restarts: true}}
		s.submit("j", spec)
		s.await("j", agent.UnitStatus.Available)
		s.setLogin(map[string]string{"PASSWORD": "correct horse", "other": "2"})
		s.start("")
		m.fleet.Advance(time.Minute)
		require.EqualValues(t, 1, s.status("j").Starts)
		s.stop()
		s.setLogin(map[string]string{"PASSWORD": "battery staple"})
		s.start("")
		status := s.await("j", func(now agent.UnitStatus) bool { return now.Starts == 2 })
		require.Equal(t, "the Secret login has changed", status.LastStop().Message)
	})
}

func TestSecretDoesNotEndAUnitOnItsLastStart(t *testing.T) {
	onFake(t, runtimetest.Config{}, func(t *testing.T, s *site, m *fakeMachine) {
		s.start("")
		s.setLogin(map[string]string{"PASSWORD": "correct horse"})
		spec := s.script("sleep 100000")
		spec.Needs.Secrets, spec.Needs.Policy.MaxStarts = []string{"login"}, 2
		spec.Container.Secrets = []container.Secret{{Name: "login", Restarts: true}}
		s.submit("j", spec)
		s.await("j", agent.UnitStatus.Available)
		for _, password := range []string{"battery staple", "third password"} {
			s.setLogin(map[string]string{"PASSWORD": password})
			m.fleet.Advance(30 * time.Second)
			require.Equal(t, []any{true, int32(2)}, []any{s.status("j").Available(), s.status("j").Starts})
		}
	})
}

func TestInvalidSpecs(t *testing.T) {
	onFake(t, runtimetest.Config{}, func(t *testing.T, s *site, _ *fakeMachine) {
		s.start("")
		s.setLogin(map[string]string{"a": "x\x00y"})
		type spec = container.Spec
		for i, c := range []struct {
			want string
			spec spec
		}{
			{"neither an image nor a command", spec{}},
			{"no image, which this runtime requires", spec{Command: []string{"true"}}},
			{"leaves the unit's directory", spec{Image: "i:1", Dir: "../.."}},
			{"leaves the unit's directory", spec{Image: "i:1", Mounts: []container.Mount{{Path: "/a", Dir: "/etc"}}}},
			{"two mounts or Secrets are at /a", spec{Image: "i:1", Mounts: []container.Mount{{Path: "/a"}, {Path: "/a/"}}}},
			{"want a numeric UID", spec{Image: "i:1", User: "postgres"}},
			{"want 10 to", spec{Image: "i:1", Limits: container.Limits{MilliCPU: 2}}},
			{`variable "A=B"`, spec{Image: "i:1", Env: map[string]string{"A=B": ""}}},
			{"want one of [SIGHUP SIGINT", spec{Image: "i:1", StopSignal: "INT"}},
			{"needs the network Isolated", spec{Image: "i:1", Egress: []string{"10.0.0.7"}}},
			{`the egress "db"`, spec{Image: "i:1", Network: container.IsolatedNetwork, Egress: []string{"db"}}},
			{`the host "10.0.0.7" at "db"`, spec{Image: "i:1", Hosts: map[string]string{"10.0.0.7": "db"}}},
			{"a mount over /etc/hosts", spec{Image: "i:1", Hosts: map[string]string{"db": "::1"}, Mounts: []container.Mount{{Path: "/etc"}}}},
			{"did you mean 256Mi?", spec{Image: "i:1", SharedMemoryBytes: 256}},
			{"want Isolated, Host, Own or none", spec{Image: "i:1", Network: "bridge"}},
			{"liveness probe has the port 0", spec{Image: "i:1", Liveness: container.Probe{Path: "/healthz"}}},
			{"settings, but nothing to check", spec{Image: "i:1", Liveness: container.Probe{Failures: 1}}},
			{`Secret "unlisted"`, spec{Image: "i:1", Secrets: []container.Secret{{Name: "unlisted"}}}},
			{`has no key "b"`, spec{Image: "i:1", Secrets: []container.Secret{{Name: "login", Keys: map[string]string{"b": "B"}}}}},
			{"have the name B", spec{Image: "i:1", Secrets: []container.Secret{{Name: "login", Keys: map[string]string{"a": "B", "B": ""}}}}},
			{"cannot be an environment variable", spec{Image: "i:1", Secrets: []container.Secret{{Name: "login"}}}},
			{"the mount at /a", spec{Image: "i:1", Mounts: []container.Mount{{Path: "/a", HostPath: "/no/such/path"}}}},
		} {
			name := "j" + string(rune('a'+i))
			s.submit(name, jobSpec{Container: c.spec, Needs: agent.Needs{Secrets: []string{"login"}}})
			status := s.await(name, agent.UnitStatus.Ended)
			require.Equal(t, agent.Failed, status.Phase)
			require.Contains(t, status.Message, c.want)
		}
		exclusive := s.script("true")
		exclusive.Needs.Policy.OnLost = agent.Exclusive
		s.submit("exclusive", exclusive)
		require.Contains(t, s.await("exclusive", agent.UnitStatus.Ended).Message, "needs Policy.MaxStarts 1")
		s.awaitNoSandboxes()
	})
}

func TestTheFakeRunsWhatContainerdDoes(t *testing.T) {
	onFake(t, runtimetest.Config{}, func(t *testing.T, s *site, _ *fakeMachine) {
		s.start("")
		spec := s.script("true")
		spec.Container.Network, spec.Container.SharedMemoryBytes, spec.Container.StopSignal = container.IsolatedNetwork, 1<<30, "SIGINT"
		s.submit("j", spec)
		require.Equal(t, agent.Succeeded, s.await("j", agent.UnitStatus.Ended).Phase)
	})
}

// withoutCNI is a runtime whose network is not configured. It records the groups of its containers.
type withoutCNI struct {
	sharedFake
	groups chan *runtimeapi.Int64Value
}

func (withoutCNI) Status(context.Context, bool) (*runtimeapi.StatusResponse, error) {
	conditions := []*runtimeapi.RuntimeCondition{{Type: runtimeapi.RuntimeReady, Status: true}, {Type: runtimeapi.NetworkReady}}
	return &runtimeapi.StatusResponse{Status: &runtimeapi.RuntimeStatus{Conditions: conditions}}, nil
}

func (r withoutCNI) CreateContainer(ctx context.Context, sandbox string, c *runtimeapi.ContainerConfig, pod *runtimeapi.PodSandboxConfig,
) (string, error) {
	r.groups <- c.Linux.SecurityContext.RunAsGroup
	return r.sharedFake.CreateContainer(ctx, sandbox, c, pod)
}

func TestTheMachinesNetworkAndTheGroupZeroNeedAskingFor(t *testing.T) {
	onFake(t, runtimetest.Config{}, func(t *testing.T, s *site, m *fakeMachine) {
		rt := withoutCNI{sharedFake: sharedFake{m.rt}, groups: make(chan *runtimeapi.Int64Value, 10)}
		m.fleet.AddAgent(agentConfig(&container.Host{Open: func(context.Context, string) (kruntime.Runtime, error) { return rt, nil }}))
		spec := s.script("true")
		s.submit("default", spec)
		require.Contains(t, s.await("default", agent.UnitStatus.Ended).Message, "container.HostNetwork")

		for user, group := range map[string]int64{"1234": 1234, "1234:0": 0} {
			name := strings.ReplaceAll("user"+user, ":", "-")
			spec.Container.Network, spec.Container.User = container.HostNetwork, user
			s.submit(name, spec)
			require.Equal(t, agent.Succeeded, s.await(name, agent.UnitStatus.Ended).Phase)
			got := <-rt.groups
			require.NotNil(t, got)
			require.Equal(t, group, got.Value)
		}
	})
}

func TestInvalidHosts(t *testing.T) {
	second := container.Runner(&container.Host{}, letters, func(*Letter) container.Spec { return container.Spec{} })
	both := agentConfig(&container.Host{})
	both.Runners = append(both.Runners, second)
	for want, cfg := range map[string]agent.Config{
		"the host is nil":         agentConfig(nil),
		"set only one of them":    agentConfig(&container.Host{Endpoint: "/run/x.sock", Open: new(fakeMachine).open}),
		"PullTimeout is -1s":      agentConfig(&container.Host{PullTimeout: -time.Second}),
		"a second container.Host": both,
	} {
		cfg.DataDir, cfg.Servers, cfg.CAHash = t.TempDir(), []string{"https://127.0.0.1:1"}, "sha256:"+strings.Repeat("0", 64)
		_, err := agent.Join(t.Context(), cfg)
		require.ErrorContains(t, err, want)
	}
}
