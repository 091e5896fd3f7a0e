package agent_test

import (
	"bytes"
	"context"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/admission"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controlplane"
	"github.com/keelson-dev/keelson/internal/tests/testenv"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
)

// backupForData takes a backup, and returns a function that restores it.
func (f *farm) backupForData() (restore func()) {
	var backup bytes.Buffer
	require.NoError(f.t, f.cp.Backup(f.t.Context(), &backup, controlplane.BackupOptions{}))
	return func() {
		f.stop()
		f.dataDir = f.t.TempDir()
		_, err := controlplane.Restore(f.t.Context(), &backup, f.dataDir, nil, controlplane.BackupOptions{})
		require.NoError(f.t, err)
		f.start()
	}
}

// closeToData keeps new units off an agent, or lets them on again.
func (f *farm) closeToData(name string, closed bool) {
	_, err := client.For(f.cp.Client(), machines).Mutate(f.t.Context(), "", name, func(m *machine) error {
		m.Spec.State = map[bool]string{true: "cordoned"}[closed]
		return nil
	})
	require.NoError(f.t, err)
	pass(time.Second)
}

func TestTimeToGiveUpDataCountsOnlyWhileAgentsAreHeard(t *testing.T) {
	testenv.Long(t)
	inFarm(t, func(t *testing.T, f *farm) {
		a := f.dataHost("a")
		f.submit("j", keeping(agent.Stay, 10*time.Minute))
		f.dataHost("b")
		f.crash(a)
		pass(8 * time.Minute)
		f.stop()
		pass(20 * time.Minute)
		f.setCut(true, "b")
		f.start()
		pass(8 * time.Minute)
		f.setCut(false, "b")
		pass(2 * time.Minute)
		f.expect("j@a new")
		pass(4 * time.Minute)
		f.expect("j@b new")

		f.setCut(false, "a")
		f.closeToData("b", true)
		a = f.boot(a.cfg)
		require.NoError(t, f.edit(func(s *jobSpec) { s.Needs.Suspended = true }))
		f.closeToData("b", false)
		require.NoError(t, f.edit(func(s *jobSpec) { s.Needs.Suspended = false }))
		pass(timeout)
		f.expect("j@b 1")
		require.Len(t, f.dataDirs(a), 1)
	})
}

func TestSetGivesUpTheDataOfOneMemberAtATime(t *testing.T) {
	testenv.Long(t)
	inFarm(t, func(t *testing.T, f *farm) {
		var hosts []*host
		for i, name := range []string{"a", "b", "c"} {
			spec := keeping(agent.Move, time.Minute)
			spec.Needs.Resources = oneGPU
			hosts = append(hosts, f.dataHost(name))
			f.submitMember(i, spec)
		}
		f.expect("db-0@a new", "db-1@b new", "db-2@c new")
		f.dataHost("witness", func(cfg *agent.Config) { cfg.Ephemeral = true })
		for _, h := range hosts {
			f.crash(h)
		}
		pass(5 * time.Minute)
		f.requireWaitsForData("db-0", "no other member of its set is available")

		f.setCut(false, "c")
		f.boot(hosts[2].cfg)
		pass(5 * time.Minute)
		f.expect("db-2@c 1")
		first, second := "db-0", "db-1"
		if f.job(first).Status.Data().Created {
			first, second = second, first
		}
		f.requireWaitsForData(second, first+" has not recovered")
		f.dataHost("d")
		f.dataHost("e")
		pass(time.Minute)
		f.expect(first+"@d new", second+"@e new")
	})
}

func TestAMemberThatHasNotRecoveredCountsWhileItHasNoUnit(t *testing.T) {
	testenv.Long(t)
	var rejects atomic.Bool
	rejectUnits := admission.Plugin{Name: "NoUnits", Validate: func(_ context.Context, r *admission.Request) error {
		if r.Kind.Is(jobs.Kind()) && r.Old == nil && rejects.Load() {
			return apierrors.NewBadRequest("no new units")
		}
		return nil
	}}
	inFarm(t, func(t *testing.T, f *farm) {
		var hosts []*host
		for i, name := range []string{"a", "b", "c"} {
			hosts = append(hosts, f.dataHost(name))
			f.changeCrew(func(s *agent.SetSpec[jobSpec]) {
				s.Ordered, s.Replicas, s.Template.Spec = true, new(int32(i+1)), keeping(agent.Move, time.Minute)
				s.Template.Spec.Needs.Resources = oneGPU
			})
		}
		f.expect("crew-0@a new", "crew-1@b new", "crew-2@c new")
		f.crash(hosts[2])
		pass(3 * time.Minute)
		rejects.Store(true)
		f.deleteWithData("crew-2")
		f.crash(hosts[1])
		pass(3 * time.Minute)
		_, err := f.jobs().Get(t.Context(), "default", "crew-2")
		require.True(t, apierrors.IsNotFound(err), err)
		f.requireWaitsForData("crew-1", "crew-2 has not recovered")

		f.scaleCrew(2)
		f.dataHost("d")
		pass(time.Minute)
		f.expect("crew-1@d new")
	}, withGroupSets, func(cfg *controlplane.Config) { cfg.Admission = append(cfg.Admission, rejectUnits) })
}

func TestRestoreKeepsDataThatTheBackupLacks(t *testing.T) {
	testenv.Long(t)
	inFarm(t, func(t *testing.T, f *farm) {
		a, b := f.dataHost("a"), f.dataHost("b")
		f.closeToData("a", true)
		restore := f.backupForData()
		f.closeToData("a", false)
		f.closeToData("b", true)
		f.submit("j", keeping(agent.Stay, 0))
		f.submitMember(0, keeping(agent.Stay, 0))
		f.expect("j@a new", "db-0@a new")
		f.crash(a)

		restore()
		f.submitMember(0, keeping(agent.Stay, 0))
		pass(5 * time.Minute)
		f.requireWaitsForData("db-0", "latest data may be on an agent that has not reported since, such as a")
		f.submit("fresh", keeping(agent.Stay, 0))
		pass(timeout)
		f.requireWaitsForData("fresh", "has not reported since, such as a")
		f.startEmpty("fresh")
		f.expect("fresh@b new")

		f.closeToData("a", false)
		f.setCut(false, "a")
		a = f.boot(a.cfg)
		pass(5 * time.Minute)
		f.expect("db-0@a 1")
		require.Len(t, f.dataDirs(a), 2)
		require.Len(t, f.dataDirs(b), 1)
		require.True(t, slices.ContainsFunc(f.dataRecords(), func(r *agentapi.DataRecord) bool { return r.Owner.Name == "j" }))
	})
}

func TestRestoreDoesNotReviveDataThatWasGivenUp(t *testing.T) {
	testenv.Long(t)
	inFarm(t, func(t *testing.T, f *farm) {
		a := f.dataHost("a")
		f.submitMember(0, keeping(agent.Stay, 0))
		f.dataHost("b")
		restore := f.backupForData()
		f.closeToData("a", true)
		require.NoError(t, agent.GiveUpData(t.Context(), f.cp.Client(), jobs, f.job("db-0")))
		pass(time.Second)
		f.expect("db-0@a new", "db-0@b new")

		f.setCut(true, "b")
		restore()
		pass(timeout / 2)
		f.setCut(false, "b")
		pass(3 * timeout)
		f.expect("db-0@b 1")
		require.Len(t, f.dataDirs(a), 1)
	})
}

func TestDataSurvivesTheLossOfItsRecord(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		f.dataHost("a")
		f.submit("j", keeping(agent.Move, 0))
		require.NoError(t, f.edit(func(s *jobSpec) { s.Needs.Suspended = true }))
		leases := client.For(f.cp.Client(), kind.Lease)
		require.NoError(t, leases.Delete(t.Context(), agentapi.LeaseNamespace, f.dataRecords()[0].Owner.Lease()))
		require.NoError(t, f.edit(func(s *jobSpec) { s.Needs.Suspended = false }))
		f.expect("j@a new", "j@a 1")
	})
}

func TestDataFollowsAMachineWithANewName(t *testing.T) {
	testenv.Long(t)
	inFarm(t, func(t *testing.T, f *farm) {
		a := f.dataHost("a")
		f.submit("j", keeping(agent.Move, 0))
		require.NoError(t, a.stop())
		require.NoError(t, os.RemoveAll(filepath.Join(a.cfg.DataDir, "pki")))
		f.dataHost("renamed", func(cfg *agent.Config) { cfg.DataDir = a.cfg.DataDir })
		pass(3 * timeout)
		f.expect("j@a new", "j@renamed 1")
	})
}

func TestDataPinsOnlyTheClaimedUnitsOfAPool(t *testing.T) {
	testenv.Long(t)
	pools := kind.Must(agent.DefineSet[jobSpec](jobs.Kind(), "Pool"))
	inFarm(t, func(t *testing.T, f *farm) {
		a := f.dataHost("a")
		pool := pools.New()
		pool.Namespace, pool.Name = "default", "pool"
		pool.Annotations = map[string]string{"agent.keelson.dev/disposable-data": "true"}
		pool.Spec.Replicas, pool.Spec.Template.Spec = new(int32(2)), keeping(agent.Move, 0)
		_, err := client.For(f.cp.Client(), pools).Create(t.Context(), pool)
		require.NoError(t, err)
		pass(time.Second)
		page, err := f.jobs().List(t.Context())
		require.NoError(t, err)
		idle, claimed := page.Items[0].Name, page.Items[1].Name
		_, err = f.jobs().Mutate(t.Context(), "default", claimed, func(j *job) error {
			j.Labels[agentapi.ClaimLabel] = "mine"
			return nil
		})
		require.NoError(t, err)
		f.dataHost("b")
		f.history = nil
		f.crash(a)
		pass(3 * timeout)
		f.expect(idle + "@b new")
		f.requireWaitsForData(claimed, "which is lost")
	}, func(cfg *controlplane.Config) {
		cfg.Kinds = append(cfg.Kinds, pools.Kind())
		cfg.Agents[0].Runs[0] = agent.Units[*job]{Kind: jobs, Needs: needsOf, Sets: pools.Kind()}
	})
}

func TestOnlyTheControlPlaneMovesThePinOfData(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		a := f.dataHost("a")
		f.submit("j", keeping(agent.Move, 0))
		for _, c := range []client.Client{f.cp.Client(), a.Client()} {
			j := jobs.Copy(f.job("j"))
			j.Status.Keelson.Data = nil
			_, err := client.For(c, jobs).UpdateStatus(t.Context(), j)
			require.True(t, apierrors.IsForbidden(err), "%v", err)
		}
		_, err := f.jobs().Create(t.Context(), newJob("bad", jobSpec{Needs: agent.Needs{Data: agent.Data{GiveUpAfter: time.Hour}}}))
		require.ErrorContains(t, err, "set Data.Keep")

		f.dataHost("b")
		require.NoError(t, f.edit(func(s *jobSpec) { s.Needs.Agent = "b" }))
		pass(timeout)
		f.requireWaitsForData("j", "its data is on Machine a, but it needs b")
	})
}
