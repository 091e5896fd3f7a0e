package container_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/container"
	"github.com/keelson-dev/keelson/controlplane"
	kruntime "github.com/keelson-dev/keelson/runtime"
)

type (
	jobSpec struct {
		Needs     agent.Needs    `json:"needs"`
		Container container.Spec `json:"container"`
	}
	job = kind.Object[jobSpec, agent.UnitStatus]
)

var (
	machines = kind.Must(kind.Define[struct{}, struct{}]("example.com/v1", "Machine")).ClusterScoped()
	jobs     = kind.Must(kind.Define[jobSpec, agent.UnitStatus]("example.com/v1", "Job"))
)

func planeConfig() controlplane.Config {
	units := agent.Units[*job]{Kind: jobs, Needs: func(j *job) agent.Needs { return j.Spec.Needs }}
	return controlplane.Config{
		Kinds:  []*kind.Kind{machines.Kind(), jobs.Kind()},
		Agents: []controlplane.Agents{{Kind: machines.Kind(), Runs: []agent.AnyUnits{units}}},
	}
}

func agentConfig(host *container.Host) agent.Config {
	m := machines.New()
	m.Name = "m"
	runner := container.Runner(host, jobs, describeWithPort)
	run := runner.Run
	runner.Run = func(ctx context.Context, t *agent.Task[*job]) error {
		if t.Unit.Name == "wrapped" {
			fmt.Fprintln(t.Log, "adopted:", container.Adopted(ctx))
		}
		return run(ctx, t)
	}
	return agent.Config{Kind: machines.Kind(), Object: m, Runners: []agent.AnyRunner{runner}, MinFreeBytes: -1, TenantLabel: "owner"}
}

// machine is an agent and its runtime.
type machine interface {
	// start starts the agent. It dies at a step of dying, unless that is empty.
	start(step string)
	awaitDeath()
	kill()
	stop()

	// sandboxes counts the agent's sandboxes, in any state.
	sandboxes() int
}

// site is a control plane with one machine.
type site struct {
	machine
	t       *testing.T
	client  func() client.Client
	plane   *controlplane.ControlPlane // nil with the fake
	image   string
	virtual bool // the runtime is the fake
}

func (s *site) jobs() client.Typed[*job] { return client.For(s.client(), jobs) }

// script returns the spec of a unit that runs a script.
func (s *site) script(text string) jobSpec {
	if !s.virtual && s.image != "" { // containerd before 1.6.22 drops the output that it has not read when a container exits
		text = "trap 'sleep 0.3' EXIT; " + text
	}
	spec := jobSpec{Container: container.Spec{Image: s.image, Command: []string{"sh", "-c", text}}}
	spec.Needs.Policy.GraceSeconds = 1
	return spec
}

func (s *site) submit(name string, spec jobSpec) {
	s.t.Helper()
	j := &job{Spec: spec}
	j.Namespace, j.Name = "default", name
	_, err := s.jobs().Create(s.t.Context(), j)
	require.NoError(s.t, err)
}

func (s *site) edit(name string, change func(*jobSpec)) {
	s.t.Helper()
	_, err := s.jobs().Mutate(s.t.Context(), "default", name, func(j *job) error {
		change(&j.Spec)
		return nil
	})
	require.NoError(s.t, err)
}

func (s *site) cancel(name string) {
	s.edit(name, func(spec *jobSpec) { spec.Needs.Canceled = true })
}

func (s *site) status(name string) agent.UnitStatus {
	s.t.Helper()
	j, err := s.jobs().Get(s.t.Context(), "default", name)
	require.NoError(s.t, err)
	return j.Status
}

// eventually polls until check returns nil, or fails with its last result.
func (s *site) eventually(check func() (problem any)) {
	s.t.Helper()
	for deadline := time.Now().Add(2 * time.Minute); ; {
		problem := check()
		if problem == nil {
			return
		}
		require.True(s.t, time.Now().Before(deadline), "%+v", problem)
		<-time.After(20 * time.Millisecond)
	}
}

func (s *site) await(name string, cond func(agent.UnitStatus) bool) (status agent.UnitStatus) {
	s.t.Helper()
	s.eventually(func() any {
		if status = s.status(name); !cond(status) {
			return []any{name, status, status.LastStop()}
		}
		return nil
	})
	return status
}

// awaitLog waits until a unit's log contains a text, and returns the log.
func (s *site) awaitLog(name, text string) (log string) {
	s.t.Helper()
	s.eventually(func() any {
		r, err := s.jobs().Stream(s.t.Context(), "default", name, "log", nil)
		if err != nil {
			return err
		}
		data, err := io.ReadAll(r)
		if log = string(data); errors.Join(err, r.Close()) != nil || !strings.Contains(log, text) {
			return []any{"the log lacks", text, log[max(0, len(log)-1000):], err, s.status(name)}
		}
		return nil
	})
	return log
}

func (s *site) awaitNoSandboxes() {
	s.t.Helper()
	s.eventually(func() any {
		if n := s.sandboxes(); n > 0 {
			return []any{n, "sandboxes are left"}
		}
		return nil
	})
}

// setLogin creates or replaces the Secret login.
func (s *site) setLogin(data map[string]string) {
	s.t.Helper()
	_, err := client.For(s.client(), kind.Secret).CreateOrUpdate(s.t.Context(), "default", "login", func(secret *corev1.Secret) error {
		secret.Data, secret.StringData = nil, data
		return nil
	})
	require.NoError(s.t, err)
}

// fullRuntime has the optional interfaces that all three runtimes have.
type fullRuntime interface {
	kruntime.Runtime
	kruntime.CapabilityReporter
	kruntime.Meter
	kruntime.Streamer
}

// dying calls die at a step, such as "before StartContainer". If that returns, this and all later steps fail.
type dying struct {
	fullRuntime
	step string
	die  func()
	dead atomic.Bool
}

var errDead = errors.New("the agent is dead")

func (d *dying) around(method string, call func() error) error {
	reach := func(step string) bool {
		if step == d.step && !d.dead.Swap(true) {
			d.die()
		}
		return d.dead.Load()
	}
	if reach("before " + method) {
		return errDead
	}
	err := call()
	if reach("after " + method) {
		return errDead
	}
	return err
}

func (d *dying) RunPodSandbox(ctx context.Context, config *runtimeapi.PodSandboxConfig, handler string) (id string, err error) {
	err = d.around("RunPodSandbox", func() error {
		id, err = d.fullRuntime.RunPodSandbox(ctx, config, handler)
		return err
	})
	return id, err
}

func (d *dying) CreateContainer(ctx context.Context, sandbox string, c *runtimeapi.ContainerConfig, pod *runtimeapi.PodSandboxConfig,
) (id string, err error) {
	err = d.around("CreateContainer", func() error {
		id, err = d.fullRuntime.CreateContainer(ctx, sandbox, c, pod)
		return err
	})
	return id, err
}

func (d *dying) StartContainer(ctx context.Context, id string) error {
	return d.around("StartContainer", func() error { return d.fullRuntime.StartContainer(ctx, id) })
}

func (d *dying) StopContainer(ctx context.Context, id string, timeout int64) error {
	return d.around("StopContainer", func() error { return d.fullRuntime.StopContainer(ctx, id, timeout) })
}

func (d *dying) ReopenContainerLog(ctx context.Context, id string) error {
	return d.around("ReopenContainerLog", func() error { return d.fullRuntime.ReopenContainerLog(ctx, id) })
}

func (d *dying) ContainerUsage(ctx context.Context, id string) (cpu time.Duration, memory int64, err error) {
	err = d.around("ContainerUsage", func() error {
		cpu, memory, err = d.fullRuntime.ContainerUsage(ctx, id)
		return err
	})
	return cpu, memory, err
}

func (d *dying) StopPodSandbox(ctx context.Context, id string) error {
	return d.around("StopPodSandbox", func() error { return d.fullRuntime.StopPodSandbox(ctx, id) })
}

func (d *dying) RemovePodSandbox(ctx context.Context, id string) error {
	return d.around("RemovePodSandbox", func() error { return d.fullRuntime.RemovePodSandbox(ctx, id) })
}
