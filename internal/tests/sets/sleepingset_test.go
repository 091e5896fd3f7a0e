package sets_test

import (
	"context"
	"fmt"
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
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller/controllertest/agenttest"
	"github.com/keelson-dev/keelson/controlplane"
)

// startCounter counts the starts of each version.
type startCounter struct {
	mu     sync.Mutex
	starts map[string]int
}

func (c *startCounter) run(ctx context.Context, t *agent.Task[*server]) error {
	c.mu.Lock()
	if c.starts == nil {
		c.starts = map[string]int{}
	}
	c.starts[t.Unit.Spec.Version]++
	c.mu.Unlock()
	return runListening(ctx, t)
}

func (c *startCounter) of(version string) int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.starts[version]
}

func sleepingSpec(replicas int32, after time.Duration) setSpec {
	spec := setSpec{Replicas: &replicas}
	spec.Template.Spec.Needs.Ports, spec.Template.Spec.Needs.SleepAfter = []agent.Port{{Name: "web"}}, after
	return spec
}

func versionAndState(s *server) string {
	switch {
	case s.Status.Asleep():
		return s.Spec.Version + " asleep"
	case s.Status.Available():
		return s.Spec.Version + " ready"
	}
	return s.Spec.Version + " unready"
}

func (f *farm) requireStates(want map[string]int) {
	f.t.Helper()
	require.Equal(f.t, want, f.tally(versionAndState))
}

func (f *farm) sleepers() []*server {
	return slices.DeleteFunc(f.servers(), func(s *server) bool { return !s.Status.Asleep() })
}

func (f *farm) requireReady() {
	f.t.Helper()
	s, err := client.For(f.Client(), sets).Get(f.t.Context(), "default", "web")
	require.NoError(f.t, err)
	require.True(f.t, agent.RolledOut(s) && meta.IsStatusConditionTrue(s.Status.Conditions, "Ready"), message(s, "Ready"))
}

func withQuotas(cfg *controlplane.Config) { cfg.APIs = []string{"resourcequotas"} }

func (f *farm) limit(name corev1.ResourceName, amount string) {
	quota := kind.ResourceQuota.New()
	quota.Namespace, quota.Name = "default", "tenant"
	quota.Spec.Hard = corev1.ResourceList{name: resource.MustParse(amount)}
	_, err := client.For(f.Client(), kind.ResourceQuota).Create(f.t.Context(), quota)
	require.NoError(f.t, err)
	f.Advance(time.Second)
}

func TestASleepingSetStartsOnlyWhatItsProofNeeds(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		var starts startCounter
		f.addHostThatRuns("a", 8, starts.run)
		f.submit(sleepingSpec(30, 5*time.Minute))
		f.Advance(5 * time.Second)
		f.requireReady()
		f.requireStates(map[string]int{"1 ready": 1, "1 asleep": 29})

		f.roll("2")
		f.Advance(5 * time.Second)
		f.RestartControlPlane()
		f.Advance(30 * time.Second)
		f.requireReady()
		f.requireStates(map[string]int{"2 ready": 1, "2 asleep": 29})

		f.Advance(6 * time.Minute)
		f.roll("3")
		f.resizeTo(40)
		f.requireReady()
		f.requireStates(map[string]int{"3 ready": 1, "3 asleep": 39})
		require.Equal(t, []int{1, 1, 1}, []int{starts.of("1"), starts.of("2"), starts.of("3")})

		f.keepAwake(f.sleepers()[0])
		f.requireStates(map[string]int{"3 ready": 2, "3 asleep": 38})
	})
}

func TestARolloutKeepsAsManyUnitsAwake(t *testing.T) {
	for name, c := range map[string]struct {
		slots              int64
		quota              bool
		surge, unavailable string
		fewest, awake      int
	}{
		"with capacity": {slots: 8, fewest: 3, awake: 3},
		"one by one":    {slots: 8, surge: "1", unavailable: "0", fewest: 3, awake: 3},
		"at the quota":  {slots: 8, quota: true, unavailable: "0", fewest: 3, awake: 3},
		"on full slots": {slots: 3, fewest: 2, awake: 3},
		"without surge": {slots: 8, surge: "0", unavailable: "1", fewest: 2, awake: 2},
	} {
		t.Run(name, func(t *testing.T) {
			inFarm(t, func(t *testing.T, f *farm) {
				f.addHostThatRuns("a", c.slots, runListening)
				spec := sleepingSpec(10, time.Hour)
				spec.MaxSurge, spec.MaxUnavailable = amount(c.surge), amount(c.unavailable)
				f.create(spec)
				for _, s := range f.sleepers()[:2] {
					f.keepAwake(s)
				}
				if c.quota {
					f.limit("count/servers.example.com", "10")
				}
				f.change(func(s *setSpec) { s.Template.Spec.Version = "2" })
				bounds := f.observe()
				f.Advance(3 * time.Minute)
				f.requireReady()
				f.requireStates(map[string]int{"2 ready": c.awake, "2 asleep": 10 - c.awake})
				require.Equal(t, c.fewest, bounds().fewestAvailable)
			}, withQuotas)
		})
	}
}

func TestSleepingReplicasRollOutAtTheQuota(t *testing.T) {
	for _, name := range []corev1.ResourceName{"count/servers.example.com", "requests.slots"} {
		t.Run(string(name), func(t *testing.T) {
			inFarm(t, func(t *testing.T, f *farm) {
				var starts startCounter
				f.addHostThatRuns("a", 20, starts.run)
				f.limit(name, "10")
				f.createSleepers(setSpec{Replicas: new(int32(10)), MaxUnavailable: amount("0")})
				f.roll("hangs")
				f.Advance(time.Minute)
				f.requireStates(map[string]int{"hangs unready": 1, "1 asleep": 9})

				f.roll("2")
				f.Advance(time.Minute)
				f.requireReady()
				f.requireStates(map[string]int{"2 asleep": 10})
				require.Equal(t, 1, starts.of("2"))
			}, withQuotas)
		})
	}
}

func TestAStallNamesTheQuota(t *testing.T) {
	for name, spec := range map[string]setSpec{
		"awake":                 sleepingSpec(2, 0),
		"the only sleeper":      sleepingSpec(1, time.Second),
		"sleepers, in a budget": sleepingSpec(2, time.Second),
	} {
		t.Run(name, func(t *testing.T) {
			inFarm(t, func(t *testing.T, f *farm) {
				f.addHostThatRuns("a", 5, runListening)
				f.limit("count/servers.example.com", fmt.Sprint(*spec.Replicas))
				spec.MaxUnavailable, spec.ProgressDeadlineSeconds = amount("0"), 60
				if *spec.Replicas > 1 {
					spec.MinAvailable = amount("100%")
				}
				f.create(spec)
				f.Advance(10 * time.Second)
				f.roll("2")
				f.await("ProgressDeadlineExceeded")
				f.RestartControlPlane()
				f.Advance(2 * time.Minute)
				s := f.await("ProgressDeadlineExceeded")
				for _, text := range []string{message(s, "Stalled"), message(s, "Progressing"), s.Status.History[1].Message} {
					require.Contains(t, text, "exceeded quota: tenant")
				}
				require.Equal(t, map[string]int{"1": int(*spec.Replicas)}, f.tally(version))
			}, withQuotas)
		})
	}
}

func TestABadTemplateReplacesNoSleeper(t *testing.T) {
	for _, bad := range []string{"hangs", "fails"} {
		t.Run(bad, func(t *testing.T) {
			inFarm(t, func(t *testing.T, f *farm) {
				f.addHostThatRuns("a", 8, runListening)
				f.createSleepers(setSpec{Replicas: new(int32(8)), ProgressDeadlineSeconds: 60})
				f.roll(bad)
				f.await("ProgressDeadlineExceeded")
				require.Len(t, f.sleepers(), 8)
				require.Equal(t, 8, f.tally(versionAndState)["1 asleep"])
			})
		})
	}
}

func TestASleepingSetBacksOffFromAFailingTemplate(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		var starts startCounter
		f.addHostThatRuns("a", 8, starts.run)
		s := newSet(sleepingSpec(30, time.Minute))
		s.Spec.Template.Spec.Version = "fails"
		_, err := client.For(f.Client(), sets).Create(t.Context(), s)
		require.NoError(t, err)
		f.Advance(20 * time.Second)
		require.Equal(t, 4, starts.of("fails"), "after 0, 2, 6 and 14 seconds")
		require.Empty(t, f.sleepers())
	})
}

func TestMinAwake(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		agents := map[string]*agenttest.Agent{}
		for _, name := range []string{"a", "b", "c", "d"} {
			agents[name] = f.addHostThatRuns(name, 8, runListening)
		}
		spec := setSpec{Replicas: new(int32(6))}
		spec.Template.Spec.Needs.Policy.OnLost = agent.Stay
		f.createSleepers(spec)
		settle := func(want map[string]int) {
			t.Helper()
			f.Advance(2 * time.Minute)
			f.requireStates(want)
		}
		f.change(func(s *setSpec) { s.MinAwake = 2 })
		settle(map[string]int{"1 ready": 2, "1 asleep": 4})
		awake := f.running()
		f.RestartControlPlane()
		f.Advance(time.Minute)
		f.undisturbed(awake...)

		bounds := f.observe()
		f.roll("hangs")
		f.Advance(time.Minute)
		f.undisturbed(awake...)
		f.roll("2")
		settle(map[string]int{"2 ready": 2, "2 asleep": 4})
		f.changeOffer(hostOf(f.running()[0]), func(o *agent.Offer) { o.Evacuate = true })
		settle(map[string]int{"2 ready": 2, "2 asleep": 4})
		require.Equal(t, 2, bounds().fewestAvailable)

		require.NoError(t, client.For(f.Client(), servers).Delete(t.Context(), "default", f.running()[0].Name))
		settle(map[string]int{"2 ready": 2, "2 asleep": 4})

		lost := agents[hostOf(f.running()[0])]
		lost.Crash()
		settle(map[string]int{"2 ready": 2, "2 unready": 1, "2 asleep": 3})
		lost.Restart()
		settle(map[string]int{"2 ready": 2, "2 asleep": 4})

		f.keepAwake(f.claim("", nil))
		settle(map[string]int{"2 ready": 3, "2 asleep": 3})
		f.change(func(s *setSpec) { s.MinAwake = 7 })
		settle(map[string]int{"2 ready": 6})
		f.change(func(s *setSpec) { s.MinAwake = 0 })
		settle(map[string]int{"2 ready": 1, "2 asleep": 5})
	})
}

func TestMinAwakeInOtherSets(t *testing.T) {
	for name, spec := range map[string]setSpec{"ordered": orderedSpec(3), "perAgent": {PerAgent: true}, "spare": spareSpec("3", 0, 5)} {
		t.Run(name, func(t *testing.T) {
			inFarm(t, func(t *testing.T, f *farm) {
				for _, name := range []string{"a", "b", "c"} {
					f.addHostThatRuns(name, 8, runListening)
				}
				spec.MinAwake, spec.Template = 1, sleepingSpec(0, 10*time.Second).Template
				f.create(spec)
				f.roll("2")
				f.Advance(3 * time.Minute)
				f.requireStates(map[string]int{"2 ready": 1, "2 asleep": 2})
			})
		})
	}
}

func TestMinAwakeWakesFewSubstitutes(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		outage := make(chan struct{})
		f.addHostThatRuns("a", 8, func(ctx context.Context, t *agent.Task[*server]) error {
			select {
			case <-outage:
				<-ctx.Done()
				return nil
			default:
				return runListening(ctx, t)
			}
		})
		f.createSleepers(setSpec{Replicas: new(int32(6))})
		close(outage)
		f.change(func(s *setSpec) { s.MinAwake = 1 })
		f.Advance(10 * time.Minute)
		f.requireStates(map[string]int{"1 unready": 2, "1 asleep": 4})
	})
}

func TestMinAwakeIsValidated(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		for _, spec := range []setSpec{{MinAwake: -1}, {MinAwake: 100_001}, {MinAwake: 1, Completions: new(int32(2))}} {
			_, err := client.For(f.Client(), sets).Create(t.Context(), newSet(spec))
			require.ErrorContains(t, err, "spec.minAwake")
		}
	})
}

func TestMinAwakeHoldsIfUnitsCouldSleepAfterTheirProof(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		f.addHostThatRuns("a", 8, runListening)
		spec := sleepingSpec(4, time.Second)
		spec.MinAwake, spec.MaxUnavailable = 2, amount("0")
		f.create(spec)
		f.Advance(5 * time.Second)
		bounds := f.observe()
		f.roll("2")
		f.Advance(40 * time.Second)
		require.Equal(t, 2, bounds().fewestAvailable)
		f.requireStates(map[string]int{"2 ready": 2, "2 asleep": 2})
	})
}
