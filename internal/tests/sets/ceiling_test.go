package sets_test

import (
	"context"
	"fmt"
	"maps"
	"math"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	"k8s.io/apimachinery/pkg/api/resource"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/controlplane"
	"github.com/keelson-dev/keelson/internal/rungroup"
	"github.com/keelson-dev/keelson/scheduler/plugins"
)

func (f *farm) wakeAll() { f.wake(math.MaxInt) }

// wake wakes units until the test ends, as a gateway does whose load needs n of them.
func (f *farm) wake(n int) {
	ctx, cancel := context.WithCancel(f.t.Context())
	var dials sync.WaitGroup
	dials.Go(func() {
		for rungroup.Sleep(ctx, time.Second) {
			page, _ := client.For(f.Client(), servers).List(ctx) // the next round repeats it
			missing := n
			for _, s := range page.Items {
				if woken := !s.Status.Asleep() && s.Status.LastStop() != nil; woken || s.Status.Available() {
					missing--
				}
			}
			for _, s := range page.Items {
				if !s.Status.Asleep() || missing <= 0 {
					continue
				}
				missing--
				dials.Go(func() {
					if conn, err := client.For(f.Client(), servers).Dial(ctx, s.Namespace, s.Name, "web"); err == nil {
						_ = conn.Close()
					}
				})
			}
		}
	})
	f.t.Cleanup(func() {
		cancel()
		dials.Wait()
	})
}

func withSlotQuota(slots int64) func(*controlplane.Config) {
	return func(cfg *controlplane.Config) {
		quota := plugins.Quota{"default": corev1.ResourceList{"slots": *resource.NewQuantity(slots, resource.DecimalSI)}}
		cfg.Agents[0].Stages = append(cfg.Agents[0].Stages, quota)
	}
}

func TestABusySetRollsOutAboveItsCapacity(t *testing.T) {
	for _, c := range []struct {
		replicas     int32
		slots, quota int64
		surge        string
		lateLoad     bool
	}{
		{replicas: 5, slots: 4, quota: 100},
		{replicas: 5, slots: 100, quota: 4},
		{replicas: 5, slots: 4, quota: 100, surge: "0"},
		{replicas: 12, slots: 4, quota: 100},
		{replicas: 12, slots: 4, quota: 100, lateLoad: true},
		{replicas: 40, slots: 4, quota: 100, surge: "1"},
	} {
		t.Run(fmt.Sprint(c), func(t *testing.T) {
			inFarm(t, func(t *testing.T, f *farm) {
				f.addHostThatRuns("a", c.slots, runListening)
				spec := sleepingSpec(c.replicas, time.Hour)
				spec.MaxSurge = amount(c.surge)
				f.create(spec)
				for _, s := range f.sleepers()[:3] {
					f.keepAwake(s)
				}
				if !c.lateLoad {
					f.wakeAll()
					f.Advance(30 * time.Second)
					f.requireReady()
				}

				bounds := f.observe()
				f.roll("2")
				if c.lateLoad {
					f.wakeAll()
				}
				for range 48 {
					f.Advance(5 * time.Second)
					s := f.set()
					require.True(t, c.lateLoad || meta.IsStatusConditionTrue(s.Status.Conditions, "Available"), message(s, "Available"))
				}
				f.requireReady()
				f.requireStates(map[string]int{"2 ready": 4, "2 unready": int(c.replicas) - 4})
				require.EqualValues(t, 2, f.set().Status.StableRevision)
				require.Contains(t, message(f.set(), "Ready"), fmt.Sprint(c.replicas-4, " beyond the capacity"))
				require.Equal(t, 3, bounds().fewestAvailable)
			}, withSlotQuota(c.quota))
		})
	}
}

func TestTemplatesThatFindNoAgentCostABusySetAtMostOneUnit(t *testing.T) {
	for name, c := range map[string]struct {
		hosts  []int64
		needs  []int64 // the slots of each template
		fewest int
	}{
		"larger than what can be freed": {hosts: []int64{6}, needs: []int64{4, 5, 6}, fewest: 5},
		"larger than any machine":       {hosts: []int64{2, 2}, needs: []int64{3, 4}, fewest: 4},
		"the only unit":                 {hosts: []int64{1}, needs: []int64{2}, fewest: 1},
	} {
		t.Run(name, func(t *testing.T) {
			inFarm(t, func(t *testing.T, f *farm) {
				for i, slots := range c.hosts {
					f.addHostThatRuns(fmt.Sprint("h", i), slots, runListening)
				}
				f.create(sleepingSpec(12, time.Hour))
				f.wakeAll()
				f.Advance(30 * time.Second)

				before, bounds := len(f.running()), f.observe()
				for _, slots := range c.needs {
					f.change(func(s *setSpec) { s.Template.Spec.Needs.Resources = agent.Resources{"slots": slots} })
					f.Advance(2 * time.Minute)
				}
				require.Equal(t, c.fewest, bounds().fewestAvailable)

				f.await("ProgressDeadlineExceeded")
				f.Advance(time.Minute)
				require.Len(t, f.running(), before)
			})
		})
	}
}

func TestABusySetKeepsItsOnlyUnitThatFits(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		f.addHostThatRuns("a", 1, runListening)
		f.create(sleepingSpec(4, time.Hour))
		f.wakeAll()
		f.Advance(30 * time.Second)
		only := f.running()

		f.roll("hangs")
		f.Advance(5 * time.Minute)
		f.undisturbed(only...)
		require.Contains(t, message(f.set(), "Progressing"), "add capacity")
	})
}

func TestABusySetBelowItsMinAvailableIsNotReady(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		f.addHostThatRuns("a", 2, runListening)
		spec := sleepingSpec(8, time.Hour)
		spec.MinAvailable = amount("6")
		f.create(spec)
		f.wakeAll()
		f.Advance(30 * time.Second)
		require.False(t, meta.IsStatusConditionTrue(f.set().Status.Conditions, "Ready"))
	})
}

func TestASetWhoseWokenUnitsAllFitNowhereIsUnavailable(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		f.addHostThatRuns("a", 1, runListening)
		f.createSleepers(setSpec{Replicas: new(int32(2))})
		f.addLoner("loner", func(*server) {})
		f.wakeAll()
		f.Advance(30 * time.Second)
		require.False(t, meta.IsStatusConditionTrue(f.set().Status.Conditions, "Available"))
		require.False(t, meta.IsStatusConditionTrue(f.set().Status.Conditions, "Ready"))
	})
}

func TestASetNamesTheQuotaThatHoldsItsUnitBack(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		f.addHost("a", 10)
		f.submit(setSpec{Replicas: new(int32(3))})
		f.Advance(10 * time.Second)
		require.Regexp(t, `; web-\w+ is held back: namespace default would exceed its quota of 2 slots$`, message(f.set(), "Ready"))
	}, withSlotQuota(2))
}

func TestARolloutWithoutCapacityNamesRemediesThatWork(t *testing.T) {
	for name, remedy := range map[string]func(*farm){
		"add capacity":         func(f *farm) { f.addHost("b", 1) },
		"raise maxUnavailable": func(f *farm) { f.change(func(s *setSpec) { s.MaxUnavailable = amount("2") }) },
		"lower replicas":       func(f *farm) { f.change(func(s *setSpec) { s.Replicas = new(int32(4)) }) },
	} {
		t.Run(name, func(t *testing.T) {
			inFarm(t, func(t *testing.T, f *farm) {
				f.addHost("a", 4)
				f.create(setSpec{Replicas: new(int32(4))})
				f.resizeTo(5)
				f.roll("2")
				f.Advance(time.Minute)
				require.Contains(t, message(f.set(), "Progressing"), name)

				remedy(f)
				f.Advance(3 * time.Minute)
				require.Equal(t, []string{"2"}, slices.Collect(maps.Keys(f.tally(version))))
			})
		})
	}
}

func TestAGoodTemplateFollowsOneThatHasFilledTheMachines(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		f.addHost("a", 8)
		s := newSet(setSpec{Replicas: new(int32(12))})
		s.Spec.Template.Spec.Version = "hangs"
		_, err := client.For(f.Client(), sets).Create(t.Context(), s)
		require.NoError(t, err)
		f.Advance(time.Minute)

		f.roll("2")
		f.Advance(5 * time.Minute)
		require.Equal(t, 8, f.tally(versionAndState)["2 ready"])
	})
}

func TestATemplateThatExceedsTheQuotaLeavesAUnitServing(t *testing.T) {
	for clients := 1; clients <= 3; clients++ {
		t.Run(fmt.Sprint(clients, " clients"), func(t *testing.T) {
			inFarm(t, func(t *testing.T, f *farm) {
				f.addHostThatRuns("a", 10, runListening)
				f.create(sleepingSpec(5, time.Hour))
				f.wake(clients)
				f.Advance(30 * time.Second)

				f.change(func(s *setSpec) { s.Template.Spec.Needs.Resources = agent.Resources{"slots": 2} })
				f.Advance(3 * time.Minute)
				serving := f.running()
				require.Len(t, serving, 1)
				f.Advance(15 * time.Minute)
				f.undisturbed(serving...)
			}, withSlotQuota(1))
		})
	}
}
