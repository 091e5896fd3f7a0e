package sets_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/controlplane"
)

func TestDemand(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		pool, offer := config().Agents[0], agent.Offer{Resources: agent.Resources{"slots": 4}}
		demand := func(booting int) controlplane.Demand {
			f.Advance(5 * time.Second)
			d, err := pool.Demand(t.Context(), f.Client(), offer, booting)
			require.NoError(t, err)
			return d
		}
		add := func(name string, slots int64, needs agent.Needs) {
			s := servers.New()
			needs.Resources = agent.Resources{"slots": slots}
			s.Namespace, s.Name, s.Spec.Needs = "default", name, needs
			_, err := client.For(f.Client(), servers).Create(t.Context(), s)
			require.NoError(t, err)
		}
		f.addHost("a", 4)
		f.addHost("b", 1)
		f.addHost("c", 1)
		f.create(setSpec{PerAgent: true})
		require.Equal(t, controlplane.Demand{Empty: []string{"a", "b", "c"}}, demand(0))

		add("suspended", 2, agent.Needs{Suspended: true})
		add("pinned", 2, agent.Needs{Agent: "b"})
		add("giant", 4, agent.Needs{}) // beside the unit of the set
		for _, name := range []string{"one", "two", "three", "four"} {
			add(name, 2, agent.Needs{})
		}
		require.Equal(t, controlplane.Demand{More: 3, Unfit: 1, Empty: []string{"c"}}, demand(0))
		require.Equal(t, 1, demand(2).More)
		require.Zero(t, demand(7).More)

		_, err := pool.Demand(t.Context(), f.Client(), offer, -1)
		require.ErrorContains(t, err, "booting is -1")
		_, err = pool.Demand(t.Context(), f.Client(), agent.Offer{Resources: agent.Resources{"slots": -1}}, 0)
		require.ErrorContains(t, err, "the offer is invalid")
		_, err = controlplane.Agents{}.Demand(t.Context(), f.Client(), offer, 0)
		require.ErrorContains(t, err, "Runs")
		f.StopControlPlane()
		_, err = pool.Demand(t.Context(), f.Client(), offer, 0)
		require.Error(t, err)
	})
}

func TestAnAgentWithTheDataOfAMemberIsNotEmpty(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		f.addHost("a", 1)
		s := newSet(setSpec{Ordered: true})
		s.Spec.Template.Spec.Needs.Data.Keep = true
		_, err := client.For(f.Client(), sets).Create(t.Context(), s)
		require.NoError(t, err)
		f.await("RolloutComplete")
		f.addHost("b", 1)
		f.change(func(s *setSpec) { s.Replicas = new(int32(0)) })
		require.Zero(t, f.sizeAfter(10*time.Second))
		demand, err := config().Agents[0].Demand(t.Context(), f.Client(), agent.Offer{}, 0)
		require.NoError(t, err)
		require.Equal(t, []string{"b"}, demand.Empty)
	})
}
