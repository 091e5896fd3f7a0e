package agent_test

import (
	"bytes"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	coordinationv1 "k8s.io/api/coordination/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controlplane"
	"github.com/keelson-dev/keelson/internal/tests/testenv"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
	"github.com/keelson-dev/keelson/store"
)

const silentB = "may be on an agent that has not reported since, such as b: start those agents, or delete their objects"

// moveDataOff gives up the data that db-0 has on an agent, which gets no more units.
func (f *farm) moveDataOff(name string) {
	f.closeToData(name, true)
	require.NoError(f.t, agent.GiveUpData(f.t.Context(), f.cp.Client(), jobs, f.job("db-0")))
	pass(time.Second)
}

func (f *farm) requireHeldBack(name string) {
	f.t.Helper()
	s := f.job(name).Status
	require.False(f.t, s.Available())
	require.Contains(f.t, s.Data().Unavailable, silentB)
}

func TestRestoreWaitsForTheSilentMachineWithTheLatestData(t *testing.T) {
	testenv.Long(t)
	for _, policy := range []agent.LossPolicy{agent.Move, agent.Stay, agent.Exclusive} {
		t.Run(string(policy), func(t *testing.T) {
			inFarm(t, func(t *testing.T, f *farm) {
				f.dataHost("a")
				f.submitMember(0, keeping(policy, time.Minute))
				b := f.dataHost("b")
				restore := f.backupForData()
				f.moveDataOff("a")
				f.expect("db-0@a new", "db-0@b new")

				f.crash(b)
				restore()
				pass(3 * timeout)
				f.stop()
				f.start()
				pass(2 * timeout)
				f.expect()
				f.requireHeldBack("db-0")

				f.setCut(false, "b")
				f.boot(b.cfg)
				pass(timeout)
				f.expect("db-0@b 1")
				require.Empty(t, f.job("db-0").Status.Data().Unavailable)
			})
		})
	}
}

func TestDeletingASilentAgentEndsTheWaitAfterARestore(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		f.dataHost("a")
		f.submit("j", keeping(agent.Move, 0))
		f.submit("exclusive", keeping(agent.Exclusive, 0))
		bound := keeping(agent.Exclusive, 0)
		bound.Needs.Agent = "a"
		f.submit("bound", bound)
		b := f.dataHost("b")
		restore := f.backupForData()
		f.crash(b)
		f.expect("j@a new", "exclusive@a new", "bound@a new")

		restore()
		require.NoError(t, f.edit(func(s *jobSpec) { s.Lingers = 1 }))
		pass(3 * timeout)
		f.submit("fresh", keeping(agent.Move, 0))
		f.startEmpty("fresh")
		require.ElementsMatch(t, []string{"j@a 1", "bound@a 1", "fresh@a new"}, f.takeHistory())
		f.requireHeldBack("exclusive")
		require.True(t, f.job("j").Status.Available(), "its data was in use")

		require.NoError(t, client.For(f.cp.Client(), machines).Delete(t.Context(), "", "b"))
		pass(timeout)
		require.True(t, f.job("exclusive").Status.Available())
		require.EqualValues(t, 2, f.job("j").Status.Starts)
	})
}

func TestRestoreGivesUpOnASilentMachineOnlyByItself(t *testing.T) {
	testenv.Long(t)
	t.Run("after the restore", func(t *testing.T) {
		inFarm(t, func(t *testing.T, f *farm) {
			b := f.dataHost("b")
			f.submit("j", keeping(agent.Move, time.Minute))
			f.dataHost("a")
			restore := f.backupForData()
			f.crash(b)
			restore()
			pass(5 * timeout)
			f.expect("j@b new", "j@a new")
		})
	})
	t.Run("before the backup", func(t *testing.T) {
		inFarm(t, func(t *testing.T, f *farm) {
			b := f.dataHost("b")
			f.submitMember(0, keeping(agent.Move, 0))
			f.dataHost("a")
			f.closeToData("a", true)
			f.moveDataOff("b")
			restore := f.backupForData()
			f.closeToData("b", false)
			f.expect("db-0@b new", "db-0@b new")
			f.crash(b)

			restore()
			f.closeToData("a", false)
			pass(3 * timeout)
			f.expect()
			f.requireHeldBack("db-0")
		})
	})
}

// A lost agent reports its data as soon as a heartbeat is acknowledged, which is before it has renewed its Lease.
func TestAnEarlyReportOfDataDoesNotMakeAnAgentLeaveItsMember(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		a := f.dataHost("a")
		leases, id := client.For(f.cp.Client(), kind.Lease), agentapi.ID{Resource: machines.Kind().String(), Name: "a"}
		_, err := leases.Mutate(t.Context(), agentapi.LeaseNamespace, id.Lease(), func(l *coordinationv1.Lease) error {
			agentapi.Expire(l)
			return nil
		})
		require.NoError(t, err)
		_, err = a.Client().Do(t.Context(), &client.Request{
			Verb: client.Create, Kind: machines.Kind(), Name: "a", Subresource: agentapi.DataSubresource, Call: &kind.Call{Body: []byte("{}")},
		})
		require.True(t, apierrors.IsConflict(err), "%v", err)
	})
}

// restoreUntil restores a backup until the revision, which is random with the clock of a bubble, is acceptable.
func (f *farm) restoreUntil(backup []byte, acceptable func(revision int64) bool) {
	for {
		f.stop()
		f.dataDir = f.t.TempDir()
		_, err := controlplane.Restore(f.t.Context(), bytes.NewReader(backup), f.dataDir, nil, controlplane.BackupOptions{})
		require.NoError(f.t, err)
		f.start()
		page, err := f.jobs().List(f.t.Context())
		require.NoError(f.t, err)
		if acceptable(page.Revision) {
			return
		}
	}
}

func TestRestoreFindsDataFromAClusterWithHigherRevisions(t *testing.T) {
	testenv.Long(t)
	const middle = 35 * store.RestoreBump
	for name, givesUp := range map[string]bool{"it is used": false, "it does not displace newer data": true} {
		t.Run(name, func(t *testing.T) {
			inFarm(t, func(t *testing.T, f *farm) {
				b := f.dataHost("b")
				f.submitMember(0, keeping(agent.Move, 0))
				f.dataHost("a")
				f.closeToData("a", true)
				var backup bytes.Buffer
				require.NoError(t, f.cp.Backup(t.Context(), &backup, controlplane.BackupOptions{}))
				f.restoreUntil(backup.Bytes(), func(revision int64) bool { return revision > middle })
				pass(2 * timeout)
				outdated := f.job("db-0")
				require.NoError(t, agent.GiveUpData(t.Context(), f.cp.Client(), jobs, outdated))
				pass(time.Second)
				f.expect("db-0@b new", "db-0@b new")
				latest := f.job("db-0").Status.Data().Generation
				f.crash(b)

				f.restoreUntil(backup.Bytes(), func(revision int64) bool { return revision < middle })
				pass(3 * timeout)
				if givesUp {
					f.closeToData("a", false)
					require.NoError(t, agent.GiveUpData(t.Context(), f.cp.Client(), jobs, outdated))
					pass(timeout)
					f.expect("db-0@a new")
					latest = f.job("db-0").Status.Data().Generation
				}
				f.setCut(false, "b")
				f.boot(b.cfg)
				pass(timeout)
				require.Equal(t, latest, f.job("db-0").Status.Data().Generation)
				require.True(t, f.job("db-0").Status.Available())
				if !givesUp {
					f.expect("db-0@b 1")
				}
			})
		})
	}
}
