package sets_test

import (
	"context"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/internal/tests/testenv"
)

// newFaultySite is newSite with units that never become ready if hangs returns true at their start. The first rollout need not complete.
func newFaultySite(f *farm, spec setSpec, hangs func(*server) bool) *site {
	s := &site{farm: f}
	f.addThreeHosts(func(ctx context.Context, task *agent.Task[*server]) error {
		if hangs(task.Unit) {
			return runUntilStopped(ctx, task)
		}
		return s.serve(ctx, task)
	})
	spec.Template.Spec.Needs.Ports = []agent.Port{{Name: "http"}}
	f.submit(spec)
	f.Advance(2*time.Duration(spec.MinReadySeconds)*time.Second + 2*time.Second)
	s.startClients(usualGap)
	f.Advance(6 * time.Second)
	return s
}

// pauseHalfway begins the rollout of "late", and pauses it when two of its units are available.
func (s *site) pauseHalfway() {
	s.t.Helper()
	s.roll("late")
	for range 300 {
		if s.Advance(100 * time.Millisecond); s.tally(version)["late"] == 2 {
			break
		}
	}
	s.change(func(spec *setSpec) { spec.Paused = true })
	s.Advance(10 * time.Second)
	require.Equal(s.t, 2, s.tally(versionAndState)["late ready"])
}

func TestASetWithoutAStableTemplateIsJudgedAgainstTheOneThatServes(t *testing.T) {
	for name, c := range map[string]struct {
		version string
		history *int32
	}{"worse": {version: "500"}, "worse, without a history": {version: "500", history: new(int32(0))}, "as good": {version: "2"}} {
		t.Run(name, func(t *testing.T) {
			if name != "worse" {
				testenv.Long(t)
			}
			inFarm(t, func(t *testing.T, f *farm) {
				var starts atomic.Int32
				spec := setSpec{Replicas: new(int32(4)), RevisionHistoryLimit: c.history}
				s := newFaultySite(f, spec, func(*server) bool { return starts.Add(1) == 4 })
				require.Zero(t, f.set().Status.StableRevision)
				f.roll(c.version)
				if c.version == "2" {
					require.EqualValues(t, 2, f.await("RolloutComplete").Status.StableRevision)
					return
				}
				s.awaitVerdict()
				s.requireWorse()
				f.requireStates(map[string]int{"1 ready": 4})
			})
		})
	}
}

func TestAPausedRolloutIsJudgedAndClaimsThenPreferTheStableTemplate(t *testing.T) {
	testenv.Long(t)
	inFarm(t, func(t *testing.T, f *farm) {
		spec := spareSpec("4", 0, 12)
		spec.MinReadySeconds, spec.MaxSurge, spec.MaxUnavailable = 8, amount("1"), amount("0")
		s := newSite(f, spec, agent.Needs{})
		s.pauseHalfway()
		s.broken.Store(true)
		f.await("ProgressDeadlineExceeded")
		f.Advance(time.Second)
		s.requireWorse()
		require.Equal(t, 1, f.tally(versionAndState)["late ready"])
		require.Equal(t, "1", version(f.claim("", nil)))
	})
}

func TestAWorseUnitStaysWhileTheStableTemplateCannotStart(t *testing.T) {
	testenv.Long(t)
	inFarm(t, func(t *testing.T, f *farm) {
		var gone atomic.Bool
		spec := setSpec{Replicas: new(int32(3)), MinReadySeconds: 8}
		s := newFaultySite(f, spec, func(unit *server) bool { return version(unit) == "1" && gone.Load() })
		gone.Store(true)
		s.pauseHalfway()
		s.broken.Store(true)
		s.awaitVerdict()
		s.requireWorse()
		f.requireStates(map[string]int{"1 ready": 2, "1 unready": 1, "late ready": 1})
		require.Contains(t, message(f.set(), "Stalled"), "1 of its units stay until stable ones are available")
	})
}

func TestAWorseTemplateGoesBackAtTheQuota(t *testing.T) {
	testenv.Long(t)
	for _, sleepAfter := range []time.Duration{0, 5 * time.Second} {
		t.Run(fmt.Sprint("SleepAfter ", sleepAfter), func(t *testing.T) {
			inFarm(t, func(t *testing.T, f *farm) {
				f.limit("count/servers.example.com", "3")
				s := newSite(f, setSpec{Replicas: new(int32(3)), MaxUnavailable: amount("1")}, agent.Needs{SleepAfter: sleepAfter})
				f.roll("500")
				s.awaitVerdict()
				s.stop()
				f.Advance(2 * time.Minute)
				require.Equal(t, map[string]int{"1": 3}, f.tally(version))
				require.NotContains(t, message(f.set(), "Stalled"), "quota")
				s.requireWorse()
			}, withQuotas)
		})
	}
}

func TestASetThatHasGoneBackIsScaledByItsStableTemplate(t *testing.T) {
	testenv.Long(t)
	inFarm(t, func(t *testing.T, f *farm) {
		s := newSite(f, setSpec{Replicas: new(int32(3))}, agent.Needs{Spread: []agent.Spread{{}}})
		f.change(func(spec *setSpec) { spec.Template.Spec.Version, spec.Template.Spec.Needs.Spread = "500", nil })
		s.awaitVerdict()
		s.stop()
		f.resizeTo(0)
		for _, name := range []string{"b", "c"} {
			f.changeOffer(name, func(o *agent.Offer) { o.Resources = agent.Resources{"slots": 0} })
		}
		f.resizeTo(3)
		for _, name := range []string{"b", "c"} {
			f.changeOffer(name, func(o *agent.Offer) { o.Resources = agent.Resources{"slots": 4} })
		}
		f.resizeTo(5)
		f.resizeTo(3)
		s.requireWorse()
		require.Equal(t, map[string]int{"a/1": 1, "b/1": 1, "c/1": 1}, f.tally(hostAndVersion))
	})
}

func TestATemplateThatWasWorseIsNotJudgedAgainAfterAnUndo(t *testing.T) {
	testenv.Long(t)
	inFarm(t, func(t *testing.T, f *farm) {
		s := newSite(f, setSpec{Replicas: new(int32(3))}, agent.Needs{})
		s.broken.Store(true)
		f.roll("late")
		f.await("ProgressDeadlineExceeded")
		s.broken.Store(false)
		f.roll("1")
		f.Advance(time.Second)
		f.roll("late")
		s.awaitVerdict()
		require.Equal(t, map[string]int{"1": 3}, f.tally(version))
	})
}

func TestScalingDuringARolloutSkipsNoJudgment(t *testing.T) {
	testenv.Long(t)
	for _, c := range []struct{ from, to int32 }{{from: 8, to: 1}, {from: 2, to: 9}} {
		t.Run(fmt.Sprint(c.from, " to ", c.to), func(t *testing.T) {
			inFarm(t, func(t *testing.T, f *farm) {
				s := newSite(f, setSpec{Replicas: &c.from}, agent.Needs{})
				f.roll("500")
				f.Advance(time.Second)
				f.resizeTo(c.to)
				s.awaitVerdict()
				s.requireWorse()
				require.Equal(t, map[string]int{"1": int(c.to)}, f.tally(version))
			})
		})
	}
}

func TestTheStableTemplateCountsOnTheWayBack(t *testing.T) {
	testenv.Long(t)
	rollOutWorse := func(s *site, change func(*agent.Needs)) {
		s.change(func(spec *setSpec) {
			spec.Template.Spec.Version = "500"
			change(&spec.Template.Spec.Needs)
		})
		s.await("ProgressDeadlineExceeded")
	}
	t.Run("demand", func(t *testing.T) {
		inFarm(t, func(t *testing.T, f *farm) {
			s := newSite(f, setSpec{PerAgent: true}, agent.Needs{})
			rollOutWorse(s, func(needs *agent.Needs) { needs.Resources = agent.Resources{"slots": 4} })
			large := servers.New()
			large.Namespace, large.Name, large.Spec.Needs.Resources = "default", "large", agent.Resources{"slots": 5}
			_, err := client.For(f.Client(), servers).Create(t.Context(), large)
			require.NoError(t, err)
			offer := agent.Offer{Resources: agent.Resources{"slots": 6}}
			demand, err := config().Agents[0].Demand(t.Context(), f.Client(), offer, 0)
			require.NoError(t, err)
			require.Zero(t, demand.Unfit)
		})
	})
	t.Run("with lasting data, a unit stops before its successor starts", func(t *testing.T) {
		inFarm(t, func(t *testing.T, f *farm) {
			s := newSite(f, setSpec{PerAgent: true, MaxSurge: amount("1"), MinReadySeconds: 8}, keepsData)
			f.change(func(spec *setSpec) { spec.Template.Spec.Version, spec.Template.Spec.Needs.Data.Keep = "late", false })
			s.pauseHalfway()
			bounds := f.observe()
			s.broken.Store(true)
			s.awaitVerdict()
			f.Advance(15 * time.Second)
			f.requireStates(map[string]int{"1 ready": 3})
			require.Equal(t, 2, bounds().fewestAvailable)
		})
	})
	t.Run("claims", func(t *testing.T) {
		inFarm(t, func(t *testing.T, f *farm) {
			s := newSite(f, orderedSpec(3), agent.Needs{})
			rollOutWorse(s, func(needs *agent.Needs) { needs.Data.Keep = true })
			f.setBusy(true, f.servers()...)
			_, err := f.tryClaim("", time.Second, nil)
			require.ErrorContains(t, err, "it wants 3 units")
		})
	})
}
