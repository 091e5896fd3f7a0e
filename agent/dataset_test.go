package agent_test

import (
	"encoding/json"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controlplane"
	"github.com/keelson-dev/keelson/internal/tests/testenv"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
)

func TestOrderedSetKeepsTheDataOfItsMembers(t *testing.T) {
	testenv.Long(t)
	databases := kind.Must(agent.DefineSet[jobSpec](jobs.Kind(), "Database"))
	inFarm(t, func(t *testing.T, f *farm) {
		sets := client.For(f.cp.Client(), databases)
		edit := func(change func(*agent.SetSpec[jobSpec])) {
			_, err := sets.Mutate(t.Context(), "default", "db", func(set *agent.Set[jobSpec]) error {
				change(&set.Spec)
				return nil
			})
			require.NoError(t, err)
			pass(10 * time.Second)
		}
		a := f.dataHost("a")
		set := databases.New()
		set.Namespace, set.Name = "default", "db"
		set.Spec.Ordered, set.Spec.Template.Spec = true, keeping(agent.Move, time.Minute)
		set.Spec.MinReadySeconds, set.Spec.Template.Spec.Needs.Resources = 1, oneGPU
		_, err := sets.Create(t.Context(), set)
		require.NoError(t, err)
		pass(time.Second)
		b := f.dataHost("b")
		edit(func(s *agent.SetSpec[jobSpec]) { s.Replicas = new(int32(2)) })
		f.expect("db-0@a new", "db-1@b new")

		f.dataHost("c")
		edit(func(s *agent.SetSpec[jobSpec]) { s.Template.Spec.Lingers = 1 })
		f.expect("db-1@b 1", "db-0@a 1")
		edit(func(s *agent.SetSpec[jobSpec]) { s.Replicas = new(int32(0)) })
		edit(func(s *agent.SetSpec[jobSpec]) { s.Replicas = new(int32(2)) })
		f.expect("db-0@a 2", "db-1@b 2")

		_, err = client.For(f.cp.Client(), machines).Mutate(t.Context(), "", "b", func(m *machine) error {
			m.Spec.State = "evacuate"
			return nil
		})
		require.NoError(t, err)
		pass(timeout)
		f.requireState("db-1", agent.Running, "b")
		f.crash(b)
		pass(4 * time.Minute)
		f.expect("db-1@c new")

		require.NoError(t, sets.Delete(t.Context(), "default", "db"))
		pass(2 * timeout)
		require.Len(t, f.dataDirs(a), 1)
		require.Len(t, f.dataRecords(), 2)
	}, func(cfg *controlplane.Config) {
		cfg.Kinds = append(cfg.Kinds, databases.Kind())
		cfg.Agents[0].Runs[0] = agent.Units[*job]{Kind: jobs, Needs: needsOf, Sets: databases.Kind()}
	})
}

func TestReportsOfDataDoNotMoveAPin(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		f.dataHost("a")
		f.submitMember(0, keeping(agent.Move, 0))
		b := f.dataHost("b")
		report := func(request agentapi.DataRequest) error {
			body, err := json.Marshal(request)
			require.NoError(t, err)
			_, err = b.Client().Do(t.Context(), &client.Request{
				Verb: client.Create, Kind: machines.Kind(), Name: "b", Subresource: agentapi.DataSubresource, Call: &kind.Call{Body: body},
			})
			return err
		}
		record := f.dataRecords()[0]
		same := agentapi.DataDirectory{Owner: record.Owner, Generation: record.Current().Generation}
		later := agentapi.DataDirectory{Owner: record.Owner, Generation: same.Generation + 1}
		require.NoError(t, report(agentapi.DataRequest{Found: []agentapi.DataDirectory{same, later, {}}, Complete: true}))
		require.NoError(t, report(agentapi.DataRequest{Removed: []agentapi.DataDirectory{same}}))
		require.True(t, apierrors.IsForbidden(report(agentapi.DataRequest{Open: &same})))
		tooMany := make([]agentapi.DataDirectory, agentapi.MaxDataBatch+1)
		require.True(t, apierrors.IsBadRequest(report(agentapi.DataRequest{Found: tooMany})))
		pass(timeout)
		f.expect("db-0@a new")
		record.Current().SeenOn = "b" // only a hint
		require.Equal(t, record.Current(), f.dataRecords()[0].Current())
		require.True(t, f.dataRecords()[0].Find(later.Generation).Stray)
	})
}

func TestRecordsOfUnownedDataAreBounded(t *testing.T) {
	testenv.Long(t)
	inFarm(t, func(t *testing.T, f *farm) {
		a := f.dataHost("a")
		f.submitMember(0, keeping(agent.Move, 0))
		for i := range agentapi.MaxReportedData + 10 {
			record := memberDataRecord(fmt.Sprint("deleted-", i))
			_, err := client.For(f.cp.Client(), kind.Lease).Create(t.Context(), record.InLease(nil))
			require.NoError(t, err)
		}
		pass(timeout)
		require.LessOrEqual(t, len(f.dataRecords()), agentapi.MaxReportedData)
		require.True(t, f.job("db-0").Status.Available())
		require.Len(t, f.dataDirs(a), 1)
	})
}

// memberDataRecord returns the record of a member with data on the agent a.
func memberDataRecord(name string) *agentapi.DataRecord {
	owner := agentapi.DataOwnerOf(jobs.Kind().String(), newJob(name, jobSpec{}), "set")
	return &agentapi.DataRecord{Owner: owner, Copies: []agentapi.DataCopy{{Generation: 1, Agent: "a"}}}
}
