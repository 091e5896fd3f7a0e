package agent_test

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	rbacv1 "k8s.io/api/rbac/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/intstr"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controlplane"
	"github.com/keelson-dev/keelson/internal/tests/testenv"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
)

// changeCrew creates or changes the set crew.
func (f *farm) changeCrew(change func(*agent.SetSpec[jobSpec])) {
	f.t.Helper()
	sets := client.For(f.cp.Client(), groupSets)
	_, err := sets.Mutate(f.t.Context(), "default", "crew", func(set *agent.Set[jobSpec]) error {
		change(&set.Spec)
		return nil
	})
	if apierrors.IsNotFound(err) {
		set := groupSets.New()
		set.Namespace, set.Name = "default", "crew"
		change(&set.Spec)
		_, err = sets.Create(f.t.Context(), set)
	}
	require.NoError(f.t, err)
	pass(20 * time.Second)
}

func (f *farm) scaleCrew(replicas int32) {
	f.changeCrew(func(s *agent.SetSpec[jobSpec]) { s.Replicas = &replicas })
}

// startSpreadCrew creates an ordered set of one member with data, which allows one member on each agent.
func (f *farm) startSpreadCrew() {
	f.changeCrew(func(s *agent.SetSpec[jobSpec]) {
		s.Ordered, s.Template.Spec = true, keeping(agent.Move, 0)
		s.Template.Spec.Needs.Spread = []agent.Spread{{Max: 1}}
	})
}

func TestAMemberReturnsToItsDataWhateverItsSpreading(t *testing.T) {
	testenv.Long(t)
	inFarm(t, func(t *testing.T, f *farm) {
		f.dataHost("a")
		f.startSpreadCrew()
		f.dataHost("b")
		f.scaleCrew(2)
		f.scaleCrew(1)
		pass(time.Minute)
		f.closeToData("a", true)
		require.NoError(t, agent.GiveUpData(t.Context(), f.cp.Client(), jobs, f.job("crew-0")))
		pass(10 * time.Second)
		f.expect("crew-0@a new", "crew-1@b new", "crew-0@b new") // a member that is scaled down keeps no place
		f.scaleCrew(2)
		f.expect("crew-1@b 1")
	}, withGroupSets)
}

func TestANewMemberWaitsForADiskThatHasJustFilled(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		var full atomic.Bool
		f.restartWithDisk(f.dataHost("a"), &full)
		f.startSpreadCrew()
		f.scaleCrew(0)

		full.Store(true) // the scheduler does not know that yet
		f.scaleCrew(1)
		f.expect("crew-0@a new")
		f.requireState("crew-0", agent.Waiting, "")

		full.Store(false)
		pass(time.Minute)
		f.expect("crew-0@a 1")
	}, withGroupSets)
}

func TestOnlyItsSetMakesAUnitAMember(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		f.dataHost("a")
		f.startSpreadCrew()
		tenant := client.For(f.dataTenant(), jobs)
		member := f.job("crew-0")
		_, err := tenant.Mutate(t.Context(), "default", "crew-0", func(j *job) error {
			delete(j.Annotations, agentapi.MemberAnnotation)
			return nil
		})
		require.ErrorContains(t, err, "only an ordered set")
		f.scaleCrew(0)

		copied := newJob("crew-0", member.Spec)
		copied.Labels, copied.Annotations = member.Labels, member.Annotations
		_, err = tenant.Create(t.Context(), copied)
		require.ErrorContains(t, err, "only an ordered set")
		copied.Annotations = nil
		_, err = tenant.Create(t.Context(), copied)
		require.NoError(t, err)
		pass(5 * time.Second)
		f.expect("crew-0@a new", "crew-0@a new")
	}, withGroupSets)
}

func TestRestoreKeepsTheDataOfAUnitThatWasClaimedSince(t *testing.T) {
	testenv.Long(t)
	inFarm(t, func(t *testing.T, f *farm) {
		a := f.dataHost("a")
		f.applyCrew(2, keeping(agent.Move, 0))
		page, err := f.jobs().List(t.Context())
		require.NoError(t, err)
		claim := func(j *job) {
			_, err := f.jobs().Mutate(t.Context(), "default", j.Name, func(j *job) error {
				j.Labels[agentapi.ClaimLabel] = j.Name
				return nil
			})
			require.NoError(t, err)
			pass(time.Second)
		}
		claim(page.Items[0])
		restore := f.backupForData()
		claim(page.Items[1])
		restore()
		f.scaleCrew(1)
		pass(3 * timeout)
		require.Len(t, f.dataDirs(a), 2)

		f.deleteWithData(page.Items[0].Name)
		pass(timeout)
		f.scaleCrew(0) // deletes a unit that was created after the restore
		pass(timeout)
		require.Len(t, f.dataDirs(a), 1)
		require.Equal(t, page.Items[1].Name, f.dataRecords()[0].Owner.Name)
	}, withGroupSets)
}

func TestAWholeGangWaitsForTheDataOfOneMember(t *testing.T) {
	testenv.Long(t)
	inFarm(t, func(t *testing.T, f *farm) {
		hosts := map[string]*host{"a": f.dataHost("a"), "b": f.dataHost("b")}
		spec := jobSpec{Needs: agent.Needs{Data: agent.Data{Keep: true, GiveUpAfter: 5 * time.Minute}}}
		f.submitWholeGang(map[string]jobSpec{"x": spec, "y": spec})
		stays := f.job("y").Status.Agent
		f.dataHost("c")
		f.history = nil
		f.crash(hosts[f.job("x").Status.Agent])
		pass(3 * time.Minute)
		f.requireWaitsForData("x", "which is lost")
		f.requireState("y", agent.Waiting, "")
		pass(4 * time.Minute)
		require.ElementsMatch(t, []string{"x@c new", "y@" + stays + " 1"}, f.history)
	})
}

func TestDeletingAWaitingMemberFailsAWholeGang(t *testing.T) {
	testenv.Long(t)
	inFarm(t, func(t *testing.T, f *farm) {
		f.hostsInZones("a", "b")
		retry := agent.Needs{Retry: agent.Retry{Limit: 1, Backoff: time.Minute}}
		f.submitWholeGang(map[string]jobSpec{"x": {Seconds: 5, Fails: true, Needs: retry}, "y": {}})
		pass(10 * time.Second)
		require.NoError(t, f.jobs().Delete(t.Context(), "default", "x"))
		pass(5 * time.Second)
		require.Equal(t, "GangFailed", f.job("y").Status.Reason)
		_, err := f.jobs().Get(t.Context(), "default", "x")
		require.True(t, apierrors.IsNotFound(err), "%v", err)
	})
}

func TestASetRollsOutAWholeGang(t *testing.T) {
	testenv.Long(t)
	inFarm(t, func(t *testing.T, f *farm) {
		f.hostsInZones("a", "b", "c", "d")
		spec := jobSpec{Lingers: 3, Needs: agent.Needs{Gang: "g", GangSize: 3, WholeGang: true, Resources: oneGPU}}
		f.applyCrew(3, spec)
		spec.Lingers = 1
		f.applyCrew(3, spec)
		pass(2 * time.Minute)
		f.requireWholeRounds("+++---+++")
		sets := client.For(f.cp.Client(), groupSets)
		set, err := sets.Get(t.Context(), "default", "crew")
		require.NoError(t, err)
		require.EqualValues(t, 3, set.Status.UpdatedReplicas)
		require.True(t, meta.IsStatusConditionTrue(set.Status.Conditions, "Ready"), "%v", set.Status.Conditions)

		set.Spec.MaxSurge = new(intstr.FromInt32(1))
		_, err = sets.Update(t.Context(), set)
		require.ErrorContains(t, err, "spec.maxSurge: Forbidden: the removal of one unit fails a whole gang")
	}, withGroupSets)
}

func TestAnArrayRestartsAsAWholeGangWithItsData(t *testing.T) {
	testenv.Long(t)
	inFarm(t, func(t *testing.T, f *farm) {
		a := f.dataHost("a")
		f.changeCrew(func(s *agent.SetSpec[jobSpec]) {
			s.Completions, s.Replicas = new(int32(2)), new(int32(2))
			s.Template.Spec.Needs = agent.Needs{Gang: "g", GangSize: 2, WholeGang: true, Peers: true, Data: agent.Data{Keep: true}}
		})
		f.changeCrew(func(s *agent.SetSpec[jobSpec]) { s.Suspended = true })
		f.changeCrew(func(s *agent.SetSpec[jobSpec]) { s.Suspended = false })
		require.ElementsMatch(t, []string{"crew-0@a new", "crew-1@a new", "crew-0@a 1", "crew-1@a 1"}, f.history)

		f.deleteWithData("crew-0")
		pass(timeout)
		set, err := client.For(f.cp.Client(), groupSets).Get(t.Context(), "default", "crew")
		require.NoError(t, err)
		require.True(t, meta.IsStatusConditionTrue(set.Status.Conditions, "Failed"))
		require.Len(t, f.history, 4)
		require.Len(t, f.dataDirs(a), int(set.Status.Array.Failed)-1, "a failed unit keeps its data, unless it was deleted")
	}, withGroupSets)
}

func TestAnArrayWithSpareUnitsIsRejected(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		f.changeCrew(func(s *agent.SetSpec[jobSpec]) { s.Completions = new(int32(2)) })
		_, err := client.For(f.cp.Client(), groupSets).Mutate(t.Context(), "default", "crew", func(set *agent.Set[jobSpec]) error {
			set.Spec.Replicas, set.Spec.Spare = nil, &agent.Spare{Max: 2}
			return nil
		})
		require.ErrorContains(t, err, "cannot be combined with perAgent, ordered or completions")
	}, withGroupSets)
}

// dataTenant returns the client of a user who may do anything in the default namespace.
func (f *farm) dataTenant() client.Client {
	name := metav1.ObjectMeta{Namespace: "default", Name: "tenant"}
	all := []string{"*"}
	role := &rbacv1.Role{ObjectMeta: name, Rules: []rbacv1.PolicyRule{{APIGroups: all, Resources: all, Verbs: all}}}
	_, err := client.For(f.cp.Client(), kind.Role).Create(f.t.Context(), role)
	require.NoError(f.t, err)
	_, err = client.For(f.cp.Client(), kind.RoleBinding).Create(f.t.Context(), &rbacv1.RoleBinding{
		ObjectMeta: name, RoleRef: rbacv1.RoleRef{APIGroup: rbacv1.GroupName, Kind: "Role", Name: "tenant"},
		Subjects: []rbacv1.Subject{{Kind: rbacv1.UserKind, APIGroup: rbacv1.GroupName, Name: "tenant"}},
	})
	require.NoError(f.t, err)
	pass(time.Second)
	return f.cp.ClientFor(authn.User{Name: "tenant"})
}

func TestAMemberWithDataCannotBeClaimed(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		f.dataHost("a")
		f.startSpreadCrew()
		units := agent.Units[*job]{Kind: jobs, Sets: groupSets.Kind()}
		_, err := agent.Claim(t.Context(), f.cp.Client(), units, agent.ClaimRequest{Namespace: "default", Set: "crew", ID: "x"}, nil)
		require.ErrorContains(t, err, "the next claim would get")
	}, withGroupSets)
}

func TestAKeptPlaceLeavesTheRestOfAnAgentWithDevicesUsable(t *testing.T) {
	testenv.Long(t)
	inFarm(t, func(t *testing.T, f *farm) {
		f.dataHost("a")
		f.startSpreadCrew()
		_, err := client.For(f.cp.Client(), groupSets).Mutate(t.Context(), "default", "crew", func(set *agent.Set[jobSpec]) error {
			set.Spec.Replicas = new(int32(0))
			return nil
		})
		require.NoError(t, err)
		pass(time.Second)
		f.submit("j", keeping(agent.Move, 0))
		f.requireState("j", agent.Running, "a")
	}, withGroupSets, func(cfg *controlplane.Config) {
		cfg.Agents[0].Offer = func(kind.Instance) agent.Offer { return agent.Offer{Devices: map[string][]string{"gpu": {"0"}}} }
	})
}
