package agent_test

import (
	"bytes"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	autoscalingv1 "k8s.io/api/autoscaling/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controlplane"
	"github.com/keelson-dev/keelson/internal/tests/testenv"
	"github.com/keelson-dev/keelson/store"
)

func TestOtherVersionsAndScaleAreGuarded(t *testing.T) {
	version := func(loses func(*job) bool) kind.Type[*job] {
		convert := func(j *job) (*job, error) {
			if j = jobs.Copy(j); loses(j) {
				j.Status = jobStatus{}
			}
			return j, nil
		}
		return kind.Must(kind.Define[jobSpec, jobStatus]("example.com/v1alpha1", "Job")).Version(kind.Conversions(jobs, convert, convert))
	}
	cfg := farmConfig()
	cfg.Listen, cfg.Kinds = "127.0.0.1:0", append(cfg.Kinds, version(func(*job) bool { return true }).Kind())
	_, err := controlplane.New(cfg)
	require.ErrorContains(t, err, "v1alpha1 lose fields of agent.UnitStatus")

	older := version(func(j *job) bool { return j.Name == "j" })
	scalable := jobs.With(kind.Strategy{Scale: &kind.Scale{
		Get: func(kind.Instance) autoscalingv1.Scale { return autoscalingv1.Scale{} },
		Set: func(j kind.Instance, n int32) { j.(*job).Spec.Needs.Resources = agent.Resources{"gpu": int64(n)} },
	}})
	inFarm(t, func(t *testing.T, f *farm) {
		f.host("a")
		f.submit("j", exclusive())
		through := client.For(f.cp.Client(), older)
		_, err := through.Patch(t.Context(), "default", "j", types.MergePatchType, []byte(`{"metadata":{"labels":{"a":"b"}}}`))
		require.ErrorContains(t, err, "conversions must keep them")
		require.ErrorContains(t, through.Delete(t.Context(), "default", "j"), "only when it has stopped")
		require.ErrorContains(t, client.For(f.cp.Client(), scalable).Scale(t.Context(), "default", "j", 8), "cannot change while it is bound")

		f.host("b", func(cfg *agent.Config) {
			cfg.Runners = []agent.AnyRunner{agent.Runner[*job]{Kind: older, Run: f.runJob}}
		})
		f.submit("kept", jobSpec{Seconds: 1, Needs: agent.Needs{Agent: "b"}})
		pass(time.Second)
		f.requireState("kept", agent.Succeeded, "b")
	}, func(cfg *controlplane.Config) {
		cfg.Kinds = []*kind.Kind{machines.Kind(), scalable.Kind(), daemons.Kind(), older.Kind()}
	})
}

func TestUnitsMoveWhileTheStoreIsFull(t *testing.T) {
	testenv.Long(t)
	inFarm(t, func(t *testing.T, f *farm) {
		a := f.host("a")
		f.submit("j", withPolicy(agent.Policy{OnLost: agent.Exclusive}))
		b := f.host("b")
		require.NoError(t, b.stop())
		f.stop()
		f.adjust = func(cfg *controlplane.Config) { cfg.Store = func(s *store.Config) { s.MinFreeBytes = 1 << 55 } }
		f.start()
		pass(10 * time.Second)
		_, err := f.jobs().Create(t.Context(), newJob("more", jobSpec{}))
		require.ErrorContains(t, err, "free space")
		f.boot(b.cfg)
		f.crash(a)
		pass(2 * timeout)
		f.expect("+j@a", "-j@a", "+j@b")
		require.False(t, agent.Ready(f.machine("a")))
	})
}

func TestAgentWithoutDiskFailsNoUnit(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		obstacle := filepath.Join(f.host("a").cfg.DataDir, "units")
		require.NoError(t, os.WriteFile(obstacle, nil, 0o600))
		f.submit("j", withPolicy(agent.Policy{MaxStarts: 1}))
		pass(timeout)
		f.requireState("j", agent.Waiting, "")
		require.Equal(t, "AgentDiskError", f.job("j").Status.Reason)
		require.NoError(t, os.Remove(obstacle))
		pass(timeout)
		f.expect("+j@a")
	})
}

func TestHungUnitDoesNotBlockItsAgent(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		f.host("a")
		f.submit("hung", jobSpec{Lingers: 60})
		require.NoError(t, f.jobs().Delete(t.Context(), "default", "hung", client.GracePeriod(0)))
		f.submit("j", jobSpec{})
		pass(12 * time.Second)
		f.expect("+hung@a", "+j@a")
	})
}

func TestWhenAStayUnitStays(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		f.crash(f.host("dead"))
		spec := withPolicy(agent.Policy{OnLost: agent.Stay})
		spec.Lingers = 5
		f.submit("j", spec)
		f.requireState("j", agent.Bound, "dead")
		a := f.host("a")
		pass(3 * timeout)
		f.expect("+j@a") // it had not started on the other

		require.NoError(t, a.stop())
		invalid, object := a.cfg, machines.Copy(a.cfg.Object.(*machine))
		invalid.Object, object.Status.GPUs = object, -1
		require.ErrorContains(t, f.boot(invalid).stop(), `offers -1 of "gpu"`)
		pass(time.Second)
		f.requireState("j", agent.Bound, "a")

		a = f.boot(a.cfg)
		stopped := make(chan error)
		go func() { stopped <- a.stop() }()
		pass(time.Second)
		require.False(t, f.job("j").Status.Available(), "while it stops")
		require.NoError(t, f.edit(func(s *jobSpec) { s.Needs.Canceled = true }))
		require.NoError(t, <-stopped)
		f.history = nil
		f.setCut(true, "a")
		f.boot(a.cfg)
		pass(timeout)
		f.expect()
	})
}

func TestRunningUnitsFollowARestore(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		f.host("a")
		f.submit("j", withPolicy(agent.Policy{Restart: agent.Always}))
		f.setCut(true, "a")
		f.submit("bound", jobSpec{})
		var backup bytes.Buffer
		require.NoError(t, f.cp.Backup(t.Context(), &backup, controlplane.BackupOptions{}))
		f.setCut(false, "a")
		pass(timeout)
		require.NoError(t, f.edit(func(s *jobSpec) { s.Fails = true }))
		f.expect("+j@a", "+bound@a", "-j@a", "+j@a")
		f.stop()
		f.dataDir = t.TempDir()
		_, err := controlplane.Restore(t.Context(), &backup, f.dataDir, nil, controlplane.BackupOptions{})
		require.NoError(t, err)
		f.start()
		pass(timeout)
		f.expect("-j@a", "+j@a")
		require.True(t, f.job("bound").Status.Available())
	})
}

func TestGangMemberReturnsAfterAnotherHasFailed(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		a := f.host("a")
		pair := agent.Needs{Gang: "pair", GangSize: 2}
		f.submit("j", jobSpec{Needs: pair})
		f.submit("fails", jobSpec{Needs: pair, Seconds: 1, Fails: true})
		f.host("b")
		pass(5 * time.Second)
		require.NoError(t, a.Leave(t.Context()))
		pass(5 * time.Second)
		f.requireState("j", agent.Running, "b")

		f.submit("odd", jobSpec{Needs: agent.Needs{Gang: "pair", GangSize: 3}})
		require.Contains(t, f.events(), "odd: Its gang pair has the size 3, but 2 for j: give all the same")
		require.NoError(t, f.jobs().Delete(t.Context(), "default", "odd"))
		require.NoError(t, f.edit(func(s *jobSpec) { s.Needs.Canceled = true }))
		pass(time.Minute)
		page, err := f.jobs().List(t.Context())
		require.NoError(t, err)
		require.Empty(t, page.Items)
	}, func(cfg *controlplane.Config) {
		cfg.Agents[0].Runs[0] = agent.Units[*job]{Kind: jobs, Needs: needsOf, ExpireAfter: time.Second}
	})
}

func TestIncompleteGangKeepsNoCapacity(t *testing.T) {
	testenv.Long(t)
	for name, withdraw := range map[string]func(*farm) error{
		"deleted":   func(f *farm) error { return f.jobs().Delete(f.t.Context(), "default", "j") },
		"suspended": func(f *farm) error { return f.edit(func(s *jobSpec) { s.Needs.Suspended = true }) },
	} {
		t.Run(name, func(t *testing.T) {
			inFarm(t, func(t *testing.T, f *farm) {
				f.host("a", func(cfg *agent.Config) { cfg.Object.(*machine).Status.GPUs = 2 })
				f.submit("victim", jobSpec{Lingers: 5, Needs: agent.Needs{Resources: agent.Resources{"gpu": 2}}})
				member := jobSpec{Needs: agent.Needs{Resources: oneGPU, Gang: "pair", GangSize: 2, Priority: 1, Preempts: true}}
				f.submit("rest", member)
				f.submit("j", member)
				require.NoError(t, withdraw(f))
				pass(6 * time.Second)
				f.expect("+victim@a", "-victim@a", "+victim@a")
			})
		})
	}
}
