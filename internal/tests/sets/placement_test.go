package sets_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/controller/controllertest/agenttest"
	"github.com/keelson-dev/keelson/internal/tests/testenv"
)

// addZonedHosts adds hosts whose zone is the first letter of their name.
func (f *farm) addZonedHosts(slots int64, names ...string) map[string]*agenttest.Agent {
	added := map[string]*agenttest.Agent{}
	for _, name := range names {
		added[name] = f.addHost(name, slots)
		f.changeOffer(name, func(o *agent.Offer) { o.Labels = map[string]string{"zone": name[:1]} })
	}
	f.Advance(time.Second)
	return added
}

func zoneOfHost(s *server) string { return s.Status.Agent[:min(1, len(s.Status.Agent))] }

// createWithNeeds creates the set, whose units take one slot each, and waits for them.
func (f *farm) createWithNeeds(spec setSpec, needs agent.Needs) {
	f.t.Helper()
	s := newSet(spec)
	needs.Resources = oneSlot
	s.Spec.Template.Spec.Needs = needs
	_, err := client.For(f.Client(), sets).Create(f.t.Context(), s)
	require.NoError(f.t, err)
	f.await("RolloutComplete")
}

func (f *farm) resizeTo(replicas int32) {
	f.change(func(s *setSpec) { s.Replicas = &replicas })
	f.Advance(20 * time.Second)
}

// queueAlone creates a unit without a set, which takes one slot.
func (f *farm) queueAlone(name string, needs agent.Needs) {
	s := servers.New()
	needs.Resources = oneSlot
	s.Namespace, s.Name, s.Spec.Needs = "default", name, needs
	_, err := client.For(f.Client(), servers).Create(f.t.Context(), s)
	require.NoError(f.t, err)
	f.Advance(time.Second)
}

func (f *farm) requireHosts(want map[string]string) {
	f.t.Helper()
	got := map[string]string{}
	for _, s := range f.servers() {
		got[s.Name] = s.Status.Agent
	}
	require.Equal(f.t, want, got)
}

// See https://github.com/kubernetes/kubernetes/issues/115911.
func TestScalingDownKeepsASetSpread(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		f.addZonedHosts(4, "a1", "a2")
		f.createWithNeeds(setSpec{Replicas: new(int32(4))}, agent.Needs{Spread: []agent.Spread{{Label: "zone"}, {}}})
		f.addZonedHosts(4, "b1", "c1")
		f.resizeTo(8)
		f.resizeTo(4)
		require.Equal(t, map[string]int{"a1": 1, "a2": 1, "b1": 1, "c1": 1}, f.tally(hostOf))
		f.resizeTo(3)
		require.Equal(t, map[string]int{"a": 1, "b": 1, "c": 1}, f.tally(zoneOfHost))
	})
}

// See https://github.com/kubernetes/kubernetes/issues/105661 and https://github.com/openkruise/kruise/issues/1162.
func TestARolloutKeepsASetSpread(t *testing.T) {
	testenv.Long(t)
	inFarm(t, func(t *testing.T, f *farm) {
		f.addZonedHosts(4, "a1", "b1", "c1")
		spec := setSpec{Replicas: new(int32(3)), MaxSurge: amount("1"), MaxUnavailable: amount("0")}
		f.createWithNeeds(spec, agent.Needs{Spread: []agent.Spread{{Label: "zone", Max: 1}}})
		for _, next := range []string{"2", "3", "4"} {
			f.roll(next)
			for range 20 {
				f.Advance(time.Second)
				zones := map[string]bool{}
				for _, s := range f.running() {
					zones[zoneOfHost(s)] = true
				}
				require.Len(t, zones, 3, "every zone keeps a unit: %v", f.tally(hostAndVersion))
			}
			require.Equal(t, map[string]int{"a1/" + next: 1, "b1/" + next: 1, "c1/" + next: 1}, f.tally(hostAndVersion))
		}
	})
}

// See https://github.com/elastic/cloud-on-k8s/issues/3088.
func TestAMemberWithDataKeepsItsPlaceDuringARollout(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		f.addHost("a", 1)
		f.createWithNeeds(orderedSpec(1), agent.Needs{Data: agent.Data{Keep: true}})
		f.addHost("b", 1)
		f.resizeTo(2)
		f.queueAlone("stranger", agent.Needs{})
		f.roll("2")
		f.Advance(2 * time.Minute)
		f.requireHosts(map[string]string{"web-0": "a", "web-1": "b", "stranger": ""})
		require.Equal(t, map[string]int{"": 1, "2": 2}, f.tally(version))

		f.resizeTo(1)
		f.Advance(time.Minute)
		f.requireHosts(map[string]string{"web-0": "a", "stranger": "b"})
	})
}

func TestAUnitWithDataKeepsItsPlaceDuringAnOutage(t *testing.T) {
	testenv.Long(t)
	for priority, winner := range []string{"owner", "stranger"} {
		t.Run(winner, func(t *testing.T) {
			inFarm(t, func(t *testing.T, f *farm) {
				a := f.addHost("a", 1)
				f.addHost("witness", 0)                                                           // an agent is lost only while others are heard
				f.queueAlone("stranger", agent.Needs{Priority: int32(priority), Suspended: true}) // the older unit is first in the queue
				f.queueAlone("owner", agent.Needs{Data: agent.Data{Keep: true}})
				_, err := client.For(f.Client(), servers).Mutate(t.Context(), "default", "stranger", func(s *server) error {
					s.Spec.Needs.Suspended = false
					return nil
				})
				require.NoError(t, err)
				f.changeOffer("a", func(o *agent.Offer) { o.Unschedulable = true })
				a.Crash()
				agenttest.WaitFor(f.Fleet, servers, "default", "owner", func(s *server) bool { return s.Status.Agent == "" })
				a.Restart()
				f.Advance(10 * time.Second)
				f.changeOffer("a", func(o *agent.Offer) { o.Unschedulable = false })
				f.Advance(time.Minute)
				want := map[string]string{"owner": "", "stranger": ""}
				want[winner] = "a"
				f.requireHosts(want)
			})
		})
	}
}

// See https://github.com/hashicorp/consul-helm/issues/243.
func TestANewMemberAvoidsTheZoneOfOneThatWaitsForItsData(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		a := f.addZonedHosts(2, "a1")["a1"]
		f.createWithNeeds(orderedSpec(1), agent.Needs{Data: agent.Data{Keep: true}, Spread: []agent.Spread{{Label: "zone", Max: 1}}})
		f.addZonedHosts(2, "a2")
		a.Crash()
		f.Advance(3 * time.Minute)
		f.resizeTo(2)
		f.RestartControlPlane()
		f.Advance(time.Minute)
		a.Restart()
		f.Advance(time.Minute)
		f.requireHosts(map[string]string{"web-0": "a1", "web-1": ""})
	})
}

// See https://github.com/kubernetes-sigs/jobset/issues/574.
func TestASetReplacesAWholeGangTogether(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		f.addHost("a", 3)
		f.createWithNeeds(setSpec{Replicas: new(int32(3))}, agent.Needs{Gang: "g", GangSize: 3, WholeGang: true})
		f.changeOffer("a", func(o *agent.Offer) { o.Resources = agent.Resources{"slots": 2} })
		require.NoError(t, client.For(f.Client(), servers).Delete(t.Context(), "default", f.running()[0].Name))
		f.Advance(time.Minute)
		require.Empty(t, f.running(), "the failed members do not count towards the next gang")
		f.addHost("b", 1)
		f.Advance(time.Minute)
		require.Len(t, f.running(), 3)
	})
}

// See https://github.com/volcano-sh/volcano/issues/2609.
func TestEvictedMembersDoNotCountTowardsTheirGang(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		f.addHost("a", 2)
		newBatch(f).start(2, 2, func(s *setSpec) {
			s.Template.Spec.Needs = agent.Needs{Resources: oneSlot, Gang: "g", GangSize: 2}
		})
		f.Advance(10 * time.Second)
		f.addHost("b", 1)
		f.changeOffer("a", func(o *agent.Offer) { o.Evacuate = true })
		f.Advance(time.Minute)
		f.requireHosts(map[string]string{"web-0": "", "web-1": ""})
		f.addHost("c", 1)
		f.Advance(time.Minute)
		require.Len(t, f.running(), 2)
	})
}
