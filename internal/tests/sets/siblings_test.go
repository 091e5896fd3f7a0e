package sets_test

import (
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/controlplane"
	"github.com/keelson-dev/keelson/scheduler"
)

func TestReplicasSpreadByDefault(t *testing.T) {
	for name, slots := range map[string][]int64{"equal": {1e6, 1e6, 1e6, 1e6}, "different": {50, 100, 200, 1000}, "small": {3, 3, 3, 3}} {
		t.Run(name, func(t *testing.T) {
			inFarm(t, func(t *testing.T, f *farm) {
				for i, n := range slots {
					f.addHostThatRuns(string(rune('a'+i)), n, runListening)
				}
				onEach := func(n int) map[string]int { return map[string]int{"a": n, "b": n, "c": n, "d": n} }
				spec := sleepingSpec(4, 0)
				spec.MaxSurge = amount("1")
				f.create(spec)
				require.Equal(t, onEach(1), f.tally(hostOf), "created")
				for _, next := range []string{"2", "3"} {
					f.roll(next)
					f.Advance(time.Minute)
					require.Equal(t, onEach(1), f.tally(hostOf), "rolled out")
				}
				f.change(func(s *setSpec) { s.Template.Spec.Needs.SleepAfter = time.Second })
				f.Advance(2 * time.Minute)
				f.resizeTo(8)
				require.Len(t, f.sleepers(), 8)
				f.change(func(s *setSpec) { s.MinAwake = 8 })
				f.Advance(time.Minute)
				require.Equal(t, onEach(2), f.tally(hostOf), "woken")
			})
		})
	}
}

// favorites gives one point to some hosts.
type favorites []string

func (favorites) Name() string { return "Favorites" }

func (f favorites) Score(_ *scheduler.Cycle, t *scheduler.Target) int64 {
	if slices.Contains(f, t.Name) {
		return 1
	}
	return 0
}

type groupedFavorites struct{ favorites }

func (groupedFavorites) Group(*scheduler.Unit) (scheduler.Grouping, bool) {
	return scheduler.Grouping{}, true
}

func TestSpreadingOnlyBreaksTheTiesOfAnApplicationsScore(t *testing.T) {
	liked := favorites{"a", "b", "c"}
	for name, plugin := range map[string]scheduler.Plugin{"ungrouped": liked, "grouped": groupedFavorites{liked}} {
		t.Run(name, func(t *testing.T) {
			inFarm(t, func(t *testing.T, f *farm) {
				for _, name := range []string{"a", "b", "c", "d", "e"} {
					f.addHost(name, 1e6)
				}
				f.createWithNeeds(setSpec{Replicas: new(int32(15))}, agent.Needs{})
				require.Equal(t, map[string]int{"a": 5, "b": 5, "c": 5}, f.tally(hostOf))
			}, func(cfg *controlplane.Config) { cfg.Agents[0].Stages = []scheduler.Plugin{plugin} })
		})
	}
}
