package agent_test

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/tests/testenv"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
)

// keeping returns the spec of a service with lasting data, which prefers no agent.
func keeping(onLost agent.LossPolicy, giveUpAfter time.Duration) jobSpec {
	return jobSpec{Needs: agent.Needs{
		Policy: agent.Policy{Restart: agent.Always, OnLost: onLost}, Data: agent.Data{Keep: true, GiveUpAfter: giveUpAfter},
	}}
}

// runWithData records each start as NAME@AGENT, with "new" or with the number of starts that the directory has seen.
func (f *farm) runWithData(ctx context.Context, t *task) error {
	path := filepath.Join(t.DataDir, "starts")
	before, _ := os.ReadFile(path) // it need not exist
	state := strconv.Itoa(len(before))
	if t.NewData {
		state = "new"
	}
	if err := os.WriteFile(path, append(before, '.'), 0o600); err != nil {
		return err
	}
	f.record(fmt.Sprintf("%s@%s %s", t.Unit.Name, t.Unit.Status.Agent, state))
	<-ctx.Done()
	<-time.After(time.Duration(t.Unit.Spec.Lingers) * time.Second)
	return nil
}

func (f *farm) dataHost(name string, adjust ...func(*agent.Config)) *host {
	return f.host(name, append([]func(*agent.Config){withRunner(agent.Runner[*job]{Run: f.runWithData})}, adjust...)...)
}

// dataDirs returns the directories that units have on a machine.
func (f *farm) dataDirs(h *host) []string {
	dirs, err := filepath.Glob(filepath.Join(h.cfg.DataDir, "data", "*", "files"))
	require.NoError(f.t, err)
	return dirs
}

func (f *farm) dataRecords() (records []*agentapi.DataRecord) {
	page, err := client.For(f.cp.Client(), kind.Lease).List(f.t.Context())
	require.NoError(f.t, err)
	for _, lease := range page.Items {
		if record := agentapi.DataRecordOf(lease); record != nil {
			records = append(records, record)
		}
	}
	return records
}

// submitMember creates the unit db-INDEX as an ordered set would.
func (f *farm) submitMember(index int, spec jobSpec) {
	j := newJob(fmt.Sprint("db-", index), spec)
	j.Labels = map[string]string{agent.SetLabel: "db", agent.IndexLabel: strconv.Itoa(index)}
	j.Annotations = map[string]string{agentapi.MemberAnnotation: "../../set"}
	_, err := f.jobs().Create(f.t.Context(), j)
	require.NoError(f.t, err)
	pass(time.Second)
}

func (f *farm) deleteWithData(name string, opts ...client.Option) {
	require.NoError(f.t, f.jobs().Delete(f.t.Context(), "default", name, opts...))
	pass(time.Second)
}

func (f *farm) requireWaitsForData(name, why string) {
	f.t.Helper()
	f.requireState(name, agent.Waiting, "")
	s := f.job(name).Status
	require.Contains(f.t, s.Data().Unavailable, why)
	require.Contains(f.t, s.Message, why)
}

func TestDataLastsUntilItsUnitIsDeleted(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		a := f.dataHost("a")
		f.submit("j", keeping(agent.Move, 0))
		f.expect("j@a new")
		data := *f.job("j").Status.Data()
		require.Equal(t, agent.DataStatus{Generation: data.Generation, Agent: "a", Created: true, Pinned: true}, data)
		f.dataHost("b")

		require.NoError(t, f.edit(func(s *jobSpec) { s.Needs.Suspended = true }))
		require.NoError(t, a.stop())
		require.NoError(t, f.edit(func(s *jobSpec) { s.Needs.Suspended = false }))
		pass(5 * time.Second)
		f.requireWaitsForData("j", "its data is on Machine a, which is not ready")
		a = f.boot(a.cfg)
		f.expect("j@a 1")
		require.ErrorContains(t, f.edit(func(s *jobSpec) { s.Needs.Data.Keep = false }), "whether it keeps data cannot change")

		f.deleteWithData("j")
		pass(timeout)
		require.Empty(t, f.dataDirs(a))
		require.Empty(t, f.dataRecords())
	})
}

func TestDataOfAUnitThatWasDeletedMeanwhileIsRemoved(t *testing.T) {
	testenv.Long(t)
	inFarm(t, func(t *testing.T, f *farm) {
		a := f.dataHost("a")
		f.submit("j", keeping(agent.Stay, 0))
		f.submit("other", keeping(agent.Stay, 0))
		f.crash(a)
		f.deleteWithData("j", client.GracePeriod(0))
		f.stop()
		f.start()
		f.submit("j", keeping(agent.Stay, 0))
		require.Len(t, f.dataDirs(a), 2)
		f.setCut(false, "a")
		a = f.boot(a.cfg)
		pass(timeout)
		require.Len(t, f.dataDirs(a), 2, "those of the other unit and of the name's new one")
		require.Len(t, f.dataRecords(), 2)
	})
}

func TestDataPinsUnderEveryPolicy(t *testing.T) {
	testenv.Long(t)
	for _, policy := range []agent.LossPolicy{agent.Move, agent.Stay, agent.Exclusive} {
		t.Run(string(policy), func(t *testing.T) {
			inFarm(t, func(t *testing.T, f *farm) {
				a := f.dataHost("a")
				f.submit("j", keeping(policy, 0))
				f.dataHost("b")
				f.crash(a)
				pass(3 * timeout)
				require.Contains(t, f.job("j").Status.Data().Unavailable, "its data is on Machine a, which is lost")

				f.setCut(false, "a")
				successor := f.dataHost("a")
				pass(2 * time.Minute)
				f.requireWaitsForData("j", "whose name another machine has taken")
				f.expect("j@a new")
				require.Empty(t, f.dataDirs(successor))

				pinned := f.job("j")
				for range 2 { // the second call is too late
					require.NoError(t, agent.GiveUpData(t.Context(), f.cp.Client(), jobs, pinned))
					pass(time.Second)
				}
				f.expect("j@" + f.job("j").Status.Agent + " new")
				require.Len(t, f.dataDirs(a), 1)
			})
		})
	}
}

func TestVanishedDataIsNotCreatedAgain(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		a := f.dataHost("a")
		f.submitMember(0, keeping(agent.Stay, 0))
		f.deleteWithData("db-0")
		dir := f.dataDirs(a)[0]
		require.NoError(t, os.Rename(dir, dir+".away"))
		f.submitMember(0, keeping(agent.Stay, 0))
		pass(timeout)
		f.requireWaitsForData("db-0", "its data has vanished from Machine a")
		f.expect("db-0@a new")

		require.NoError(t, a.stop())
		require.NoError(t, os.Rename(dir+".away", dir))
		f.boot(a.cfg)
		pass(time.Second)
		f.expect("db-0@a 1")
	})
}

func TestDataIsNewUntilTheUnitHasBeenReady(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		runner := agent.Runner[*job]{
			Prepare: func(_ context.Context, t *task) error {
				return os.WriteFile(filepath.Join(t.DataDir, "part"), nil, 0o600)
			},
			Run: func(ctx context.Context, t *task) error {
				if t.Unit.Status.Starts == 2 {
					_ = t.UpdateStatus(ctx, func(j *job) { j.Status.Ready = true }) // the next start shows whether it has worked
				}
				return f.runWithData(ctx, t)
			},
		}
		a := f.host("a", withRunner(runner))
		spec := keeping(agent.Stay, 0)
		spec.Needs.Policy.ReportsReady = true
		f.submit("j", spec)
		for range 2 {
			require.NoError(t, a.stop())
			a = f.boot(a.cfg)
		}
		f.expect("j@a new", "j@a new", "j@a 2")

		f.stop()
		require.NoError(t, a.stop())
		f.boot(a.cfg)
		pass(timeout)
		f.expect("j@a 3") // without a control plane
	})
}

func TestDataOfAMemberOutlastsItsUnits(t *testing.T) {
	testenv.Long(t)
	inFarm(t, func(t *testing.T, f *farm) {
		f.dataHost("spot", func(cfg *agent.Config) { cfg.Ephemeral = true })
		slow := keeping(agent.Move, 0)
		slow.Lingers = 30
		f.submitMember(0, slow)
		f.requireState("db-0", agent.Waiting, "")
		a := f.dataHost("a")
		f.dataHost("b")
		f.expect("db-0@a new")

		f.deleteWithData("db-0", client.GracePeriod(0))
		f.submitMember(0, keeping(agent.Move, 0))
		pass(25 * time.Second)
		f.expect() // the earlier unit is still stopping, long after its grace period
		pass(5 * time.Second)
		f.expect("db-0@a 1")

		f.deleteWithData("db-0")
		f.stop()
		f.start()
		pass(2 * timeout)
		require.Len(t, f.dataDirs(a), 1)
		f.submitMember(0, keeping(agent.Move, 0))
		f.expect("db-0@a 2")
	})
}
