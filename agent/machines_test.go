package agent_test

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"k8s.io/apimachinery/pkg/types"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/internal/tests/testenv"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
)

// otherMachine returns the configuration of a machine with the same name, its own connections and a copy of one part of the DataDir.
func (f *farm) otherMachine(h *host, copied string) agent.Config {
	cfg := h.cfg
	cfg.DataDir, cfg.Dial = f.t.TempDir(), f.dialer("other")
	if copied == "" {
		cfg.Token = f.tokenFor(cfg.Object.GetName())
	} else {
		require.NoError(f.t, os.CopyFS(filepath.Join(cfg.DataDir, copied), os.DirFS(filepath.Join(h.cfg.DataDir, copied))))
	}
	return cfg
}

// startImage starts the agent a, and returns the configurations of copies of its DataDir from before.
func (f *farm) startImage(copies int, adjust ...func(*agent.Config)) (original *host, clones []agent.Config) {
	image := f.host("a", adjust...)
	require.NoError(f.t, image.stop())
	pass(time.Second)
	for range copies {
		clones = append(clones, f.otherMachine(image, "."))
	}
	return f.boot(image.cfg), clones
}

func ephemeralHost(cfg *agent.Config) { cfg.Ephemeral = true }

func TestTheLaterClonesExit(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		original, clones := f.startImage(2, ephemeralHost)
		larger := machines.Copy(clones[1].Object.(*machine))
		clones[1].Object, larger.Status.GPUs = larger, 8
		first, second := f.boot(clones[0]), f.boot(clones[1])
		pass(timeout)
		require.ErrorIs(t, first.stop(), agent.ErrCloned)
		require.ErrorIs(t, second.stop(), agent.ErrCloned)
		require.True(t, agent.Ready(f.machine("a")))
		require.EqualValues(t, 1, f.machine("a").Status.GPUs)
		require.Contains(t, strings.Join(f.events(), "\n"), "a copy of its data directory")

		f.submit("j", jobSpec{})
		require.Equal(t, "begin\n", f.output(nil))
		require.ErrorIs(t, f.boot(clones[0]).stop(), agent.ErrCloned)
		f.expect("+j@a")

		require.NoError(t, original.stop())
		pass(time.Second)
		f.boot(clones[0])
		pass(timeout)
		f.expect("-j@a", "+j@a")
	})
}

func TestACloneIsRemovedWhenItsEphemeralOriginalLeaves(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		original, clones := f.startImage(1, ephemeralHost)
		clone := f.boot(clones[0])
		require.NoError(t, original.stop())
		pass(timeout)
		require.ErrorIs(t, clone.stop(), agent.ErrRemoved)

		f.boot(clones[0])
		f.submit("j", jobSpec{})
		f.expect("+j@a")
	})
}

func TestACloneLeavesRunningUnitsToTheOriginal(t *testing.T) {
	testenv.Long(t)
	for name, c := range map[string]struct {
		policy agent.Policy
		runs   []string
	}{
		"at most once": {agent.Policy{MaxStarts: 1}, []string{"+j@a"}},
		"exclusive":    {agent.Policy{OnLost: agent.Exclusive}, []string{"+j@a"}},
		"repeatable":   {agent.Policy{}, []string{"+j@a", "+j@a", "-j@a"}}, // a restart after a crash looks the same, and does not wait
	} {
		t.Run(name, func(t *testing.T) {
			inFarm(t, func(t *testing.T, f *farm) {
				_, clones := f.startImage(1)
				f.submit("j", withPolicy(c.policy))
				clone := f.boot(clones[0])
				pass(2 * timeout)
				require.ErrorIs(t, clone.stop(), agent.ErrCloned)
				f.expect(c.runs...)
				require.True(t, f.job("j").Status.Available())
			})
		})
	}
}

func TestClonesDoNotShareAStart(t *testing.T) {
	testenv.Long(t)
	inFarm(t, func(t *testing.T, f *farm) {
		_, clones := f.startImage(1)
		clone := f.boot(clones[0])
		names := []string{"j", "k", "l", "m", "n", "o"}
		for _, name := range names {
			_, err := f.jobs().Create(t.Context(),
				newJob(name, jobSpec{Seconds: 5, Needs: agent.Needs{Policy: agent.Policy{MaxStarts: 1}}}))
			require.NoError(t, err)
		}
		pass(timeout)
		require.ErrorIs(t, clone.stop(), agent.ErrCloned)
		for _, name := range names {
			require.LessOrEqual(t, strings.Count(strings.Join(f.history, " "), "+"+name), 1, name)
			require.True(t, f.job(name).Status.Ended(), name)
		}
	})
}

func TestRestartsAreNotClones(t *testing.T) {
	testenv.Long(t)
	inFarm(t, func(t *testing.T, f *farm) {
		a := f.host("a")
		f.submit("j", withPolicy(agent.Policy{Restart: agent.Always}))
		f.submit("once", jobSpec{Needs: agent.Needs{Policy: agent.Policy{MaxStarts: 1}}})
		for range 3 {
			f.crash(a)
			f.setCut(false, "a")
			a = f.boot(a.cfg)
		}
		f.stop()
		f.start()
		pass(2 * timeout)
		f.requireState("j", agent.Running, "a")
		f.requireState("once", agent.Failed, "a")
		require.NotContains(t, strings.Join(f.events(), "\n"), "copy")
		require.NoError(t, a.stop())
	})
}

func TestASuccessorMakesNewBindings(t *testing.T) {
	testenv.Long(t)
	for name, c := range map[string]struct {
		policy agent.LossPolicy
		copied string
	}{
		"stay":                  {agent.Stay, ""},
		"move":                  {agent.Move, ""},
		"only the certificates": {agent.Stay, "pki"},
	} {
		t.Run(name, func(t *testing.T) {
			inFarm(t, func(t *testing.T, f *farm) {
				fences := make(chan int64, 8)
				a := f.host("a", withRunner(agent.Runner[*job]{Run: func(ctx context.Context, t *task) error {
					fences <- t.Unit.Status.Fence
					<-ctx.Done()
					return nil
				}}))
				f.submit("j", withPolicy(agent.Policy{OnLost: c.policy}))
				f.setCut(true, "a")
				pass(2 * timeout)
				f.boot(f.otherMachine(a, c.copied))
				pass(timeout)
				require.Len(t, fences, 2)
				require.Less(t, <-fences, <-fences)
				require.Contains(t, f.job("j").Status.LastStop().Message, "was replaced by another machine")
			})
		})
	}
}

func TestAMachineKeepsItsBindingsWhenItEnrollsAgain(t *testing.T) {
	testenv.Long(t)
	inFarm(t, func(t *testing.T, f *farm) {
		a := f.host("a")
		f.submit("j", withPolicy(agent.Policy{OnLost: agent.Stay}))
		fence := f.job("j").Status.Fence
		require.NoError(t, a.stop())
		pass(2 * timeout)

		unused, err := agent.Join(t.Context(), f.otherMachine(a, "")) // takes the name, and never runs
		require.NoError(t, err)
		require.NoError(t, unused.Close())
		pass(2 * timeout)

		require.NoError(t, os.RemoveAll(filepath.Join(a.cfg.DataDir, "pki")))
		f.boot(a.cfg)
		pass(timeout)
		f.requireState("j", agent.Running, "a")
		require.Equal(t, fence, f.job("j").Status.Fence)
	})
}

func TestALostEphemeralAgentRegistersAgain(t *testing.T) {
	testenv.Long(t)
	inFarm(t, func(t *testing.T, f *farm) {
		a := f.host("a", ephemeralHost)
		f.host("b")
		before := f.machine("a").UID
		f.setCut(true, "a")
		pass(3 * timeout)
		f.setCut(false, "a")
		pass(timeout)
		require.NotEqual(t, before, f.machine("a").UID)
		require.True(t, agent.Ready(f.machine("a")))
		require.EqualValues(t, 1, f.machine("a").Status.GPUs)

		require.NoError(t, client.For(f.cp.Client(), machines).Delete(t.Context(), "", "a"))
		pass(timeout)
		require.ErrorIs(t, a.stop(), agent.ErrRemoved)
	})
}

// markDrained sets the label of the command drain on the agent a to a JSON value.
func (f *farm) markDrained(value string) {
	patch := `{"metadata":{"labels":{"` + agentapi.EvacuateLabel + `":` + value + `}}}`
	_, err := client.For(f.cp.Client(), machines).Patch(f.t.Context(), "", "a", types.MergePatchType, []byte(patch))
	require.NoError(f.t, err)
}

func TestADrainBelongsToTheName(t *testing.T) {
	testenv.Long(t)
	inFarm(t, func(t *testing.T, f *farm) {
		a := f.host("a", ephemeralHost)
		restartAfter := func(d time.Duration) {
			require.NoError(t, a.stop())
			pass(time.Second)
			f.stop()
			pass(d)
			f.start()
			pass(time.Minute)
			a = f.boot(a.cfg)
		}
		f.markDrained(`"true"`)
		restartAfter(23 * time.Hour)
		f.submit("j", jobSpec{})
		restartAfter(23 * time.Hour)
		f.expect()

		restartAfter(25 * time.Hour)
		f.expect("+j@a")

		f.markDrained(`"true"`)
		pass(time.Second)
		f.markDrained("null")
		pass(time.Second)
		restartAfter(0)
		f.requireState("j", agent.Running, "a")
	})
}

func TestADrainDoesNotEvictAUnitThatNeedsTheAgent(t *testing.T) {
	testenv.Long(t)
	inFarm(t, func(t *testing.T, f *farm) {
		f.host("a")
		f.host("b")
		f.submit("j", jobSpec{Needs: agent.Needs{Agent: "a"}})
		f.markDrained(`"true"`)
		pass(timeout)
		f.expect("+j@a")
		require.NoError(t, f.edit(func(s *jobSpec) { s.Needs.Agent = "" }))
		f.expect("-j@a", "+j@b")
	})
}
