package agent_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/controller/controllertest/agenttest"
	"github.com/keelson-dev/keelson/controlplane"
	"github.com/keelson-dev/keelson/internal/tests/testenv"
)

// kit is an agenttest.Fleet with the jobs of a farm.
type kit struct {
	*agenttest.Fleet
	*farm
}

func inKit(t *testing.T, test func(*testing.T, kit)) {
	synctest.Test(t, func(t *testing.T) {
		cfg := farmConfig()
		cfg.Agents[0].Subresources = []string{"console"}
		f := agenttest.New(t, cfg)
		test(t, kit{f, &farm{fleet: &fleet{t: t, cp: f.ControlPlane()}}})
	})
}

func (k kit) machineConfig(name string) agent.Config {
	m := machines.New()
	m.Name, m.Status.GPUs = name, 1
	runner := agent.Runner[*job]{Kind: jobs, Run: k.runJob}
	return agent.Config{Kind: machines.Kind(), Object: m, Runners: []agent.AnyRunner{runner}, DrainTimeout: time.Hour}
}

func (k kit) awaitStart(number int32) {
	agenttest.WaitFor(k.Fleet, jobs, "default", "j", func(j *job) bool { return j.Status.Starts == number })
}

func TestKitCutsAndFreezes(t *testing.T) {
	inKit(t, func(t *testing.T, k kit) {
		a := k.AddAgent(k.machineConfig("a"))
		k.submit("j", withPolicy(agent.Policy{OnLost: agent.Exclusive}))
		b := k.AddAgent(k.machineConfig("b"))
		a.Cut()
		k.awaitStart(2)
		k.expect("+j@a", "-j@a", "+j@b")
		a.Heal()
		b.Freeze()
		k.awaitStart(3)
		k.expect("+j@a")
		b.Thaw()
		k.expect("-j@b")
		a.Freeze() // the cleanup must cope with both
		b.Cut()
	})
}

func TestKitCrashesAndRestarts(t *testing.T) {
	testenv.Long(t)
	inKit(t, func(t *testing.T, k kit) {
		a := k.AddAgent(k.machineConfig("a"))
		k.submit("j", withPolicy(agent.Policy{OnLost: agent.Stay}))
		began := time.Now()
		a.Crash()
		require.Less(t, time.Since(began), 10*time.Second)
		k.requireState("j", agent.Running, "a")
		k.StopControlPlane()
		a.Restart()
		k.Advance(10 * time.Second)
		k.expect("+j@a", "-j@a", "+j@a")
		k.RestartControlPlane()
		k.awaitStart(2)

		k.Advance(5 * time.Second) // until it has registered, it would create its object again
		require.NoError(t, client.For(k.Client(), machines).Delete(t.Context(), "", "a"))
		require.ErrorIs(t, a.Wait(), agent.ErrRemoved)
	})
}

func TestKitRunsHandlersAndLoops(t *testing.T) {
	testenv.Long(t)
	inKit(t, func(t *testing.T, k kit) {
		cfg, starts := k.machineConfig("a"), 0
		cfg.Ephemeral = true
		cfg.Handler = http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, "login:") })
		a := k.AddAgent(cfg, func(ctx context.Context, _ *agent.Agent) error {
			starts++
			<-ctx.Done()
			return ctx.Err()
		})
		k.submit("j", jobSpec{Seconds: 30})
		text, err := k.jobs().Post(t.Context(), "default", "j", "console", nil)
		require.NoError(t, err)
		require.Equal(t, "login:", string(text))

		a.Stop()
		require.True(t, a.Running())
		require.NoError(t, a.Wait())
		k.requireState("j", agent.Succeeded, "a")
		agenttest.WaitGone(k.Fleet, machines, "", "a")
		a.Restart()
		require.Equal(t, 2, starts)
	})
}

// panickingT turns a test's failure into a panic.
type panickingT struct{ testing.TB }

func (panickingT) Fatalf(format string, args ...any) { panic(fmt.Sprintf(format, args...)) }
func (panickingT) Errorf(format string, args ...any) { panic(fmt.Sprintf(format, args...)) }

func failureOf(call func()) (message string) {
	defer func() { message = fmt.Sprint(recover()) }()
	call()
	return ""
}

func TestKitReportsMistakes(t *testing.T) {
	testenv.Long(t)
	require.Contains(t, failureOf(func() { agenttest.New(panickingT{t}, farmConfig()) }), "inside synctest.Test")
	synctest.Test(t, func(t *testing.T) {
		member := controlplane.Config{Member: &controlplane.MemberConfig{}}
		require.Contains(t, failureOf(func() { agenttest.New(panickingT{t}, member) }), "single control plane")
		k := kit{Fleet: agenttest.New(panickingT{t}, farmConfig())}
		require.Contains(t, failureOf(func() { k.AddAgent(agent.Config{}) }), "Kind: required")
		require.Contains(t, failureOf(func() { k.AddAgent(agent.Config{Kind: machines.Kind()}) }), "Object: got <nil>")
		a := k.AddAgent(k.machineConfig("a"), func(context.Context, *agent.Agent) error { return errors.New("no disk") })
		require.Contains(t, failureOf(a.Restart), "a has exited: no disk")
		require.Contains(t, failureOf(func() { k.awaitStart(1) }), "it does not exist")
		k.StopControlPlane()
		require.Contains(t, failureOf(func() { k.awaitStart(1) }), controlplane.ErrStopped.Error())
	})
}
