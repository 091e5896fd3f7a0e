package agent_test

import (
	"bytes"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/controlplane"
	"github.com/keelson-dev/keelson/internal/tests/testenv"
)

func TestHeartbeatsWriteNothing(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		s, err := f.cp.Store(t.Context())
		require.NoError(t, err)
		writes := func() uint64 {
			pass(timeout)
			before, err := s.Status(t.Context())
			require.NoError(t, err)
			pass(2 * time.Minute)
			after, err := s.Status(t.Context())
			require.NoError(t, err)
			return after.Applied - before.Applied
		}
		without := writes()
		f.host("a")
		f.host("b")
		require.LessOrEqual(t, writes(), without)
		require.True(t, agent.Ready(f.machine("a")))
	})
}

// exclusive is a unit that uses nearly all of its grace period.
func exclusive() jobSpec {
	spec := withPolicy(agent.Policy{OnLost: agent.Exclusive, GraceSeconds: 30})
	spec.Lingers = 29
	return spec
}

func TestAgentIsCutOff(t *testing.T) {
	testenv.Long(t)
	for name, c := range map[string]struct {
		spec          jobSpec
		during, after []string
		phase         agent.Phase
		agent         string
	}{
		"Move":         {withPolicy(agent.Policy{}), []string{"+j@b"}, []string{"-j@a"}, agent.Running, "b"},
		"Stay":         {withPolicy(agent.Policy{OnLost: agent.Stay}), nil, nil, agent.Running, "a"},
		"Exclusive":    {exclusive(), []string{"-j@a", "+j@b"}, nil, agent.Running, "b"},
		"at most once": {withPolicy(agent.Policy{MaxStarts: 1}), nil, []string{"-j@a"}, agent.Failed, "a"},
	} {
		t.Run(name, func(t *testing.T) {
			inFarm(t, func(t *testing.T, f *farm) {
				f.host("a")
				f.submit("j", c.spec)
				f.host("b")
				pass(timeout)
				f.expect("+j@a")
				f.setCut(true, "a")
				pass(timeout + 31*time.Second)
				f.expect(c.during...)
				require.Equal(t, name == "Stay", f.job("j").Status.AgentLost)
				f.setCut(false, "a")
				pass(time.Minute)
				f.expect(c.after...)
				f.requireState("j", c.phase, c.agent)
				require.False(t, f.job("j").Status.AgentLost)
			})
		})
	}
}

func TestNothingHastensAnExclusiveUnit(t *testing.T) {
	testenv.Long(t)
	for name, act := range map[string]func(*testing.T, *farm){
		"agent deleted": func(t *testing.T, f *farm) {
			require.NoError(t, client.For(f.cp.Client(), machines).Delete(t.Context(), "", "a"))
		},
		"agent revoked": func(t *testing.T, f *farm) {
			require.NoError(t, f.cp.Revoke(t.Context(), "system:agent:machines.example.com:a"))
		},
		"evicted": func(t *testing.T, f *farm) {
			_, err := f.jobs().MutateStatus(t.Context(), "default", "j", func(j *job) error { j.Status.Phase = agent.Stopping; return nil })
			require.NoError(t, err)
		},
		"deleted by force and created again": func(t *testing.T, f *farm) {
			for !apierrors.IsNotFound(f.jobs().Delete(t.Context(), "default", "j", client.GracePeriod(0))) {
				pass(time.Second)
			}
			f.submit("j", exclusive())
		},
		"timeout shortened": func(_ *testing.T, f *farm) {
			f.stop()
			f.adjust = func(cfg *controlplane.Config) { cfg.Agents[0].Timeout = 8 * time.Second }
			f.start()
		},
	} {
		t.Run(name, func(t *testing.T) {
			inFarm(t, func(t *testing.T, f *farm) {
				f.host("a")
				f.submit("j", exclusive())
				f.host("b")
				f.setCut(true, "a")
				act(t, f)
				pass(2 * timeout)
				f.expect("+j@a", "-j@a", "+j@b")
			})
		})
	}
}

func TestExclusiveUnitAfterARestore(t *testing.T) {
	testenv.Long(t)
	inFarm(t, func(t *testing.T, f *farm) {
		f.submit("j", exclusive())
		var backup bytes.Buffer
		require.NoError(t, f.cp.Backup(t.Context(), &backup, controlplane.BackupOptions{}))
		f.host("a")
		before := f.job("j").Status.Fence
		f.setCut(true, "a")
		f.stop()
		f.dataDir = t.TempDir()
		_, err := controlplane.Restore(t.Context(), &backup, f.dataDir, nil, controlplane.BackupOptions{})
		require.NoError(t, err)
		f.start()
		f.host("b")
		pass(2 * timeout)
		f.expect("+j@a", "-j@a", "+j@b")
		require.Greater(t, f.job("j").Status.Fence, before)
	})
}

func TestRestoreDoesNotReviveAFence(t *testing.T) {
	testenv.Long(t)
	inFarm(t, func(t *testing.T, f *farm) {
		a := f.host("a")
		f.submit("j", withPolicy(agent.Policy{OnLost: agent.Exclusive}))
		require.NoError(t, a.stop())
		f.requireState("j", agent.Bound, "a")
		var backup bytes.Buffer
		require.NoError(t, f.cp.Backup(t.Context(), &backup, controlplane.BackupOptions{}))
		b := f.host("b")
		pass(2 * timeout)
		f.requireState("j", agent.Running, "b")
		before := f.job("j").Status.Fence
		f.crash(b)
		f.stop()
		f.dataDir = t.TempDir()
		_, err := controlplane.Restore(t.Context(), &backup, f.dataDir, nil, controlplane.BackupOptions{})
		require.NoError(t, err)
		f.start()
		f.boot(a.cfg)
		pass(2 * timeout)
		f.requireState("j", agent.Running, "a")
		require.Greater(t, f.job("j").Status.Fence, before)
	})
}

func TestOutageStopsOnlyExclusiveUnits(t *testing.T) {
	inFarm(t, func(_ *testing.T, f *farm) {
		f.host("a")
		f.submit("moves", jobSpec{})
		f.submit("j", withPolicy(agent.Policy{OnLost: agent.Exclusive}))
		f.stop()
		pass(timeout / 2)
		f.start()
		pass(2 * timeout)
		f.expect("+moves@a", "+j@a")
		f.stop()
		pass(timeout)
		f.expect("-j@a")
		f.start()
		pass(timeout)
		f.expect("+j@a")
	})
}

func TestAgentRestartsOffline(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		a := f.host("a")
		f.submit("j", jobSpec{Seconds: 30, Lingers: 1, Needs: agent.Needs{Policy: agent.Policy{OnLost: agent.Stay}}})
		f.submit("moves", jobSpec{})
		f.crash(a)
		f.expect("+j@a", "+moves@a", "-moves@a", "-j@a")
		a = f.boot(a.cfg)
		pass(time.Minute)
		f.expect("+j@a", "-j@a")
		f.crash(a)
		f.boot(a.cfg)
		f.setCut(false, "a")
		pass(time.Minute)
		f.expect("+moves@a")
		f.requireState("j", agent.Succeeded, "a")
		require.Equal(t, "begin\nend\nbegin\nend\n", f.output(nil))
	})
}

func TestCleanRestartKeepsUnits(t *testing.T) {
	testenv.Long(t)
	inFarm(t, func(t *testing.T, f *farm) {
		a := f.host("a")
		f.submit("j", exclusive())
		f.submit("once", jobSpec{Needs: agent.Needs{Policy: agent.Policy{MaxStarts: 1}}})
		f.host("b")
		require.NoError(t, a.stop())
		pass(timeout / 2)
		f.requireState("j", agent.Bound, "a")
		f.requireState("once", agent.Failed, "a")
		f.boot(a.cfg)
		f.expect("+j@a", "+once@a", "-once@a", "-j@a", "+j@a")
	})
}

func TestDrainLeaveAndEvacuate(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		a := f.host("a")
		f.submit("short", jobSpec{Seconds: 100, Needs: agent.Needs{Resources: oneGPU}})
		f.submit("j", withPolicy(agent.Policy{OnLost: agent.Stay}))
		require.NoError(t, a.Drain(t.Context()))
		f.requireState("short", agent.Succeeded, "a")
		b := f.host("b")
		f.host("c")
		require.NoError(t, b.Leave(t.Context()))
		require.NoError(t, b.stop())
		pass(time.Second)
		require.False(t, agent.Ready(f.machine("b")))
		f.boot(b.cfg)
		_, err := client.For(f.cp.Client(), machines).Mutate(t.Context(), "", "c", func(m *machine) error {
			m.Spec.State = "evacuate"
			return nil
		})
		require.NoError(t, err)
		pass(time.Second)
		f.expect("+short@a", "-short@a", "+j@b", "-j@b", "+j@c", "-j@c", "+j@b")
	})
}

func TestEphemeralAgents(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		requireNone := func() {
			t.Helper()
			page, err := client.For(f.cp.Client(), machines).List(t.Context())
			require.NoError(t, err)
			require.Empty(t, page.Items)
			f.requireState("j", agent.Waiting, "")
		}
		a := f.host("a", func(cfg *agent.Config) { cfg.Ephemeral, cfg.DrainTimeout = true, time.Hour })
		f.submit("short", jobSpec{Seconds: 100})
		f.submit("j", withPolicy(agent.Policy{Restart: agent.Always}))
		require.NoError(t, a.stop())
		pass(time.Second)
		requireNone()
		f.requireState("short", agent.Succeeded, "a")

		f.crash(f.boot(a.cfg))
		pass(7 * timeout)
		requireNone()
		f.expect("+short@a", "+j@a", "-short@a", "-j@a", "+j@a", "-j@a")
	})
}
