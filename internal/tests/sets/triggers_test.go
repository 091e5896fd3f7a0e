package sets_test

import (
	"fmt"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller/controllertest"
	"github.com/keelson-dev/keelson/internal/tests/testenv"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
	"github.com/keelson-dev/keelson/internal/unit/unitset"
)

// rig is the set controller alone, with the agents a and b. The test writes the status of agents and units.
type rig struct {
	*controllertest.ControlPlane
	t     *testing.T
	calls atomic.Int64 // of Needs, which a plan calls for each unit
}

func inRig(t *testing.T, test func(*testing.T, *rig)) {
	synctest.Test(t, func(t *testing.T) {
		r := &rig{t: t}
		declared := declare(t, func() { r.calls.Add(1) })
		r.ControlPlane = controllertest.New(t, controllertest.Kinds(hosts.Kind(), servers.Kind(), sets.Kind().With(declared.Strategy())))
		require.NoError(t, declared.AddController(r.Manager, unitset.Pool{}))
		r.Start()
		controllertest.Create(r.ControlPlane, hosts, readyHost("a"))
		controllertest.Create(r.ControlPlane, hosts, readyHost("b"))
		test(t, r)
	})
}

func declare(t require.TestingT, onNeeds func()) *unitset.Sets {
	declared, err := unitset.New(unitset.Config{
		Kind: sets.Kind(), Units: servers.Kind(), Agents: hosts.Kind(),
		Needs: func(unit kind.Instance) (agent.Needs, error) {
			onNeeds()
			return needsOf(unit.(*server)), nil
		},
		Offer:         func(obj kind.Instance) (agent.Offer, error) { return obj.(*host).Spec.Offer, nil },
		ValidateNeeds: func(*agent.Needs) error { return nil },
	})
	require.NoError(t, err)
	return declared
}

func readyHost(name string) *host {
	h := hosts.New()
	h.Name, h.Labels = name, map[string]string{agentapi.ReadyLabel: "true"}
	h.Annotations = map[string]string{agentapi.RunsAnnotation: servers.Kind().String()}
	return h
}

// on returns the units of an agent, once the controller has done all that takes no time.
func (r *rig) on(name string) (found []*server) {
	synctest.Wait()
	for _, s := range controllertest.List(r.ControlPlane, servers, "default") {
		if s.Status.Agent == name {
			found = append(found, s)
		}
	}
	return found
}

func (r *rig) mark(s *server, change func(*serverStatus)) {
	_, err := client.For(r.Client, servers).MutateStatus(r.t.Context(), s.Namespace, s.Name, func(s *server) error {
		change(&s.Status)
		return nil
	})
	require.NoError(r.t, err)
}

// place makes the waiting units available on an agent.
func (r *rig) place(name string) {
	for _, s := range r.on("") {
		r.mark(s, func(s *serverStatus) { s.Phase, s.Ready, s.Agent = agent.Running, true, name })
	}
}

// fill creates a set, and returns the units of the agent a.
func (r *rig) fill(s *set) []*server {
	controllertest.Create(r.ControlPlane, sets, s)
	r.place("a")
	time.Sleep(5 * time.Second)
	return r.on("a")
}

func TestOnlyLeavingGivesUnitsAway(t *testing.T) {
	// How many of three units, of which one is not ready, are left without a successor, and after each of two.
	for reason, want := range map[agentapi.DrainingReason][]int{
		agentapi.Leaving: {1, 0, 0}, agentapi.Restarting: {3, 3, 3}, agentapi.Unhealthy: {3, 3, 3},
	} {
		inRig(t, func(t *testing.T, r *rig) {
			all := r.fill(newSet(setSpec{Replicas: new(int32(3)), MaxUnavailable: amount("2")}))
			r.mark(all[0], func(s *serverStatus) { s.Ready = false })
			for _, reason := range []agentapi.DrainingReason{agentapi.Unhealthy, reason} { // the second changes no label
				controllertest.Mutate(r.ControlPlane, hosts, "", "a", func(h *host) {
					h.Labels[agentapi.DrainingLabel], h.Annotations[agentapi.DrainingReasonAnnotation] = "true", string(reason)
				})
				time.Sleep(time.Minute)
			}
			for _, left := range want {
				require.Len(t, r.on("a"), left, "with the reason %q", reason)
				r.place("b")
			}
		})
	}
}

func TestAgentsWakeOnlyTheSetsThatTheyConcern(t *testing.T) {
	inRig(t, func(t *testing.T, r *rig) {
		for i := range 4 {
			s := newSet(setSpec{PerAgent: i%2 == 1})
			s.Name, s.Spec.Template.Spec.Needs.Selector = fmt.Sprint("web-", i), map[string]string{"zone": fmt.Sprint(i)}
			r.fill(s)
		}
		r.calls.Store(0)
		controllertest.Create(r.ControlPlane, hosts, readyHost("c"))
		controllertest.Mutate(r.ControlPlane, hosts, "", "a", func(h *host) { h.Labels["rack"] = "7" })
		require.Empty(t, r.on(""))
		require.Zero(t, r.calls.Load())

		controllertest.Mutate(r.ControlPlane, hosts, "", "c", func(h *host) { h.Labels["zone"] = "3" })
		require.Len(t, r.on(""), 1)
		controllertest.Delete(r.ControlPlane, hosts, "", "c")
		require.Empty(t, r.on(""))
	})
}

func TestCostOfAChangeDoesNotGrowWithTheSet(t *testing.T) {
	testenv.Long(t)
	cost := func(size int32) (calls int64) {
		inRig(t, func(t *testing.T, r *rig) {
			all := r.fill(newSet(setSpec{Replicas: &size}))
			require.Len(t, all, int(size))
			r.calls.Store(0)
			for _, s := range all[:200] {
				r.mark(s, func(s *serverStatus) { s.Busy = true })
				time.Sleep(20 * time.Millisecond)
			}
			calls = r.calls.Load()
			time.Sleep(2 * time.Second)
			require.EqualValues(t, 200, controllertest.List(r.ControlPlane, sets, "default")[0].Status.BusyReplicas)
		})
		return calls
	}
	require.LessOrEqual(t, cost(2000), cost(200)*3/2)
}

func TestLargeSetDelaysNoReplacement(t *testing.T) {
	inRig(t, func(t *testing.T, r *rig) {
		all := r.fill(newSet(setSpec{Replicas: new(int32(60)), MaxSurge: amount("10")}))
		start := time.Now()
		r.mark(all[0], func(s *serverStatus) { s.Busy = true })
		controllertest.Delete(r.ControlPlane, servers, "default", all[1].Name)
		require.Len(t, r.on(""), 1)
		controllertest.Mutate(r.ControlPlane, servers, "default", all[2].Name, func(s *server) { s.OwnerReferences = nil })
		require.Len(t, r.on(""), 2)
		r.mark(all[3], func(s *serverStatus) { s.Phase = agent.Canceled })
		require.Len(t, r.on(""), 3)
		r.place("a")

		controllertest.Mutate(r.ControlPlane, sets, "default", "web", func(s *set) { s.Spec.Template.Spec.Version = "2" })
		r.place("b")
		require.Zero(t, time.Since(start))
		time.Sleep(11 * time.Second) // only the first units prove the template
		start = time.Now()
		for range 5 {
			r.place("b")
		}
		require.Len(t, r.on("a"), 2, "the busy unit, and the one that has left the set")
		r.mark(all[0], func(s *serverStatus) { s.Busy = false })
		require.Len(t, r.on("a"), 1)
		require.Zero(t, time.Since(start))
	})
}
