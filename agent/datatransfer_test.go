package agent_test

import (
	"context"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"k8s.io/apimachinery/pkg/util/intstr"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controlplane"
	"github.com/keelson-dev/keelson/internal/collection/syncmap"
	"github.com/keelson-dev/keelson/internal/tests/testenv"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
)

var collectors = kind.Must(agent.DefineSet[jobSpec](jobs.Kind(), "Collector"))

func withCollectors(cfg *controlplane.Config) {
	cfg.Kinds = append(cfg.Kinds, collectors.Kind())
	cfg.Agents[0].Runs = []agent.AnyUnits{agent.Units[*job]{Kind: jobs, Needs: needsOf, Sets: collectors.Kind()}}
}

// collectorHost is dataHost with the set's name in the events. It fails the test if two units of a set have their data open at once.
func (f *farm) collectorHost(name string, adjust ...func(*agent.Config)) *host {
	var running syncmap.Map
	runner := agent.Runner[*job]{
		Prepare: func(_ context.Context, t *task) error {
			_, shared := running.Load(t.Unit.Labels[agent.SetLabel])
			assert.False(f.t, shared, "%s is prepared beside its predecessor", t.Unit.Name)
			return nil
		},
		Run: func(ctx context.Context, t *task) error {
			unit := *t.Unit
			unit.Name = unit.Labels[agent.SetLabel]
			running.Store(unit.Name, true)
			defer running.Delete(unit.Name)
			return f.runWithData(ctx, &task{Unit: &unit, DataDir: t.DataDir, NewData: t.NewData})
		},
	}
	return f.host(name, append(adjust, withRunner(runner))...)
}

// createCollector creates the perAgent set logs, which asks for a surge.
func (f *farm) createCollector() {
	set := collectors.New()
	set.Namespace, set.Name = "default", "logs"
	set.Spec.PerAgent, set.Spec.MaxSurge, set.Spec.MinReadySeconds = true, new(intstr.FromInt(1)), 1
	set.Spec.Template.Spec = keeping(agent.Move, 0)
	response, err := f.cp.Client().Do(f.t.Context(), client.For(f.cp.Client(), collectors).CreateRequest(set))
	require.NoError(f.t, err)
	require.Len(f.t, response.Warnings, 1)
	require.Contains(f.t, response.Warnings[0], "acts as maxUnavailable")
	pass(5 * time.Second)
	f.expect("logs@a new")
}

func (f *farm) rollCollector(change func(*jobSpec)) {
	_, err := client.For(f.cp.Client(), collectors).Mutate(f.t.Context(), "default", "logs", func(set *agent.Set[jobSpec]) error {
		change(&set.Spec.Template.Spec)
		return nil
	})
	require.NoError(f.t, err)
	pass(20 * time.Second)
}

func lingerLonger(s *jobSpec) { s.Lingers++ }

func (f *farm) collectorUnit() *job {
	page, err := f.jobs().List(f.t.Context())
	require.NoError(f.t, err)
	require.Len(f.t, page.Items, 1)
	return page.Items[0]
}

// deleteCollector deletes the set, which leaves its data, and then removes that as "data remove" does.
func (f *farm) deleteCollector(h *host) {
	require.NoError(f.t, client.For(f.cp.Client(), collectors).Delete(f.t.Context(), "default", "logs"))
	pass(5 * time.Minute)
	require.Len(f.t, f.dataDirs(h), 1)

	leases := client.For(f.cp.Client(), kind.Lease)
	for _, record := range f.dataRecords() {
		lease, err := leases.Get(f.t.Context(), agentapi.LeaseNamespace, record.Owner.Lease())
		require.NoError(f.t, err)
		for i := range record.Copies {
			record.Copies[i].Remove = true
		}
		_, err = leases.Update(f.t.Context(), record.InLease(lease))
		require.NoError(f.t, err)
	}
	pass(time.Minute)
	require.Empty(f.t, f.dataDirs(h))
	require.Empty(f.t, f.dataRecords())
}

func TestPerAgentDataLastsUntilItIsRemoved(t *testing.T) {
	for name, ephemeral := range map[string]bool{"lasting": false, "ephemeral": true} {
		t.Run(name, func(t *testing.T) {
			inFarm(t, func(t *testing.T, f *farm) {
				a := f.collectorHost("a", func(cfg *agent.Config) { cfg.Ephemeral = ephemeral })
				f.createCollector()
				f.rollCollector(lingerLonger)
				f.expect("logs@a 1")

				f.rollCollector(func(s *jobSpec) { s.Needs.Agent = "b" })
				b := f.collectorHost("b")
				pass(2 * timeout)
				f.expect("logs@b new")
				require.Equal(t, "b", f.collectorUnit().Status.Agent)
				f.rollCollector(func(s *jobSpec) { s.Needs.Agent = "a" })
				f.expect("logs@a 2")
				require.Len(t, f.dataRecords(), 2)

				f.deleteCollector(a)
				require.Empty(t, f.dataDirs(b))
			}, withCollectors)
		})
	}
}

func TestPerAgentDataWaitsForAUnitThatWasDeletedByForce(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		a := f.collectorHost("a")
		f.createCollector()
		f.rollCollector(func(s *jobSpec) { s.Lingers = 120 })
		f.expect("logs@a 1")
		replace := func() {
			f.deleteWithData(f.collectorUnit().Name, client.GracePeriod(0))
			pass(20 * time.Second)
		}
		for range 3 { // two of them are given the directory, and never get to rename it
			replace()
		}
		f.expect()
		pass(2 * time.Minute)
		f.expect("logs@a 2")

		replace()
		f.deleteCollector(a) // while the directory has an earlier name
	}, withCollectors)
}

func TestPerAgentDataThatHasVanishedIsNotCreatedAgain(t *testing.T) {
	testenv.Long(t)
	inFarm(t, func(t *testing.T, f *farm) {
		a := f.collectorHost("a")
		f.createCollector()
		dir, aside := filepath.Dir(f.dataDirs(a)[0]), filepath.Join(t.TempDir(), "aside")
		require.NoError(t, os.Rename(dir, aside))
		f.rollCollector(lingerLonger)
		f.requireWaitsForData(f.collectorUnit().Name, "has vanished")

		require.NoError(t, a.stop())
		require.NoError(t, os.Rename(aside, dir))
		require.NoError(t, os.Rename(filepath.Join(dir, "owner.json"), filepath.Join(dir, "heir.json"))) // as after a crash in a transfer
		f.boot(a.cfg)
		pass(timeout)
		f.expect("logs@a 1")

		require.NoError(t, agent.GiveUpData(t.Context(), f.cp.Client(), jobs, f.collectorUnit()))
		pass(timeout)
		f.rollCollector(lingerLonger)
		f.expect("logs@a new", "logs@a 1")
	}, withCollectors)
}

func TestPerAgentDataOutlastsARestoreOfEarlierUnits(t *testing.T) {
	testenv.Long(t)
	inFarm(t, func(t *testing.T, f *farm) {
		a := f.collectorHost("a")
		f.createCollector()
		restore := f.backupForData()
		f.rollCollector(lingerLonger)
		f.rollCollector(lingerLonger)
		restore()
		f.continueOnLaterData(collectors.Kind(), "logs")
		pass(4 * timeout)
		f.expect("logs@a 1", "logs@a 2", "logs@a 3")
		require.Len(t, f.dataRecords(), 1)
		f.deleteCollector(a)
	}, withCollectors)
}

func TestPerAgentDataOfAClaimIsNotInherited(t *testing.T) {
	testenv.Long(t)
	inFarm(t, func(t *testing.T, f *farm) {
		a := f.collectorHost("a")
		f.createCollector()
		claim := func() string {
			units := agent.Units[*job]{Kind: jobs, Sets: collectors.Kind()}
			unit, err := agent.Claim(t.Context(), f.cp.Client(), units, agent.ClaimRequest{Namespace: "default", Set: "logs", ID: "x"}, nil)
			require.NoError(t, err)
			return unit.Name
		}
		f.deleteWithData(claim(), client.GracePeriod(0))
		pass(timeout)
		f.expect("logs@a new")
		require.Len(t, f.dataDirs(a), 1)

		restore := f.backupForData()
		name := claim()
		pass(time.Second)
		restore()
		require.NoError(t, client.IgnoreNotFound(f.jobs().Delete(t.Context(), "default", name)))
		pass(4 * timeout)
		f.expect("logs@a new")
		require.Len(t, f.dataDirs(a), 2)
		require.Len(t, f.dataRecords(), 2)
	}, withCollectors)
}
