package sets_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/internal/tests/testenv"
)

func TestSparseTrafficHoldsABadTemplate(t *testing.T) {
	testenv.Long(t)
	for name, c := range map[string]struct {
		gap      time.Duration
		restarts bool
	}{
		"every 7 s": {gap: 7 * time.Second}, "every 30 s": {gap: 30 * time.Second}, "a new leader": {gap: 30 * time.Second, restarts: true},
	} {
		t.Run(name, func(t *testing.T) {
			inFarm(t, func(t *testing.T, f *farm) {
				newSiteWithGap(f, setSpec{Replicas: new(int32(3))}, agent.Needs{}, c.gap)
				stable := f.servers()
				f.roll("500")
				f.Advance(2 * time.Second)
				if c.restarts {
					f.RestartControlPlane()
				}
				f.Advance(90 * time.Second)
				require.EqualValues(t, 1, f.set().Status.StableRevision)
				f.undisturbed(stable...)
			})
		})
	}
}

func TestSilenceDoesNotExcuseATemplateThatHasCeasedToServe(t *testing.T) {
	testenv.Long(t)
	for name, restarts := range map[string]bool{"one leader": false, "a new leader": true} {
		t.Run(name, func(t *testing.T) {
			inFarm(t, func(t *testing.T, f *farm) {
				s := newSite(f, setSpec{Replicas: new(int32(3)), MinReadySeconds: 30}, agent.Needs{})
				stable := f.servers()
				f.roll("late")
				f.Advance(10 * time.Second)
				s.failed.Store(0)
				s.broken.Store(true)
				for s.failed.Load() < 4 {
					f.Advance(usualGap)
				}
				s.pause.Store(true)
				f.Advance(10 * time.Second)
				s.stop() // its gateway would not follow a restart
				if restarts {
					f.RestartControlPlane()
				}
				f.Advance(2 * time.Minute)
				f.undisturbed(stable...)

				s.pause.Store(false)
				s.startClients(usualGap)
				s.awaitVerdict()
				s.requireWorse()
			})
		})
	}
}

func TestWaitingForTrafficDoesNotUseUpTheDeadline(t *testing.T) {
	testenv.Long(t)
	for name, c := range map[string]struct {
		gap  time.Duration
		ends bool
	}{
		"sparse": {gap: 30 * time.Second}, "sparse, and it ends": {gap: 30 * time.Second, ends: true},
		"dense, and it ends": {gap: 100 * time.Millisecond, ends: true},
	} {
		t.Run(name, func(t *testing.T) {
			inFarm(t, func(t *testing.T, f *farm) {
				s := newSiteWithGap(f, setSpec{Replicas: new(int32(3)), ProgressDeadlineSeconds: 20}, agent.Needs{}, c.gap)
				for _, name := range []string{"a", "b", "c"} { // so that only the stable template serves at first
					f.changeOffer(name, func(o *agent.Offer) { o.Unschedulable = true })
				}
				f.roll("2")
				f.Advance(4 * time.Second)
				if c.ends {
					f.Advance(time.Second / 2)
					s.pause.Store(true)
				}
				for _, name := range []string{"a", "b", "c"} {
					f.changeOffer(name, func(o *agent.Offer) { o.Unschedulable = false })
				}
				require.EqualValues(t, 2, f.awaitOutcome().Status.StableRevision, message(f.set(), "Progressing"))
			})
		})
	}
}

func TestATemplateHasToServeAlthoughNoStableUnitIsLeft(t *testing.T) {
	testenv.Long(t)
	for name, spec := range map[string]setSpec{
		"one replica": {MaxSurge: amount("0"), MaxUnavailable: amount("1")},
		"all at once": {Replicas: new(int32(2)), MaxSurge: amount("0"), MaxUnavailable: amount("100%")},
		"ordered":     orderedSpec(1),
	} {
		t.Run(name, func(t *testing.T) {
			inFarm(t, func(t *testing.T, f *farm) {
				spec.ProgressDeadlineSeconds = 30
				s := newSite(f, spec, agent.Needs{})
				s.broken.Store(true)
				f.roll("late")
				stalled := f.awaitOutcome()
				require.EqualValues(t, 1, stalled.Status.StableRevision)
				require.Regexp(t, `\d+ of \d+ requests failed`, message(stalled, "Stalled"))

				s.broken.Store(false) // the cause was not the template after all
				require.EqualValues(t, 2, f.await("RolloutComplete").Status.StableRevision)
			})
		})
	}
}

func TestASingleReplicaThatNeverRespondsDoesNotBecomeStable(t *testing.T) {
	testenv.Long(t)
	inFarm(t, func(t *testing.T, f *farm) {
		newSite(f, setSpec{MaxSurge: amount("0"), MaxUnavailable: amount("1"), ProgressDeadlineSeconds: 150}, agent.Needs{})
		f.roll("mute")
		require.EqualValues(t, 1, f.awaitOutcome().Status.StableRevision)
	})
}

func TestScalingToZeroProvesNoTemplate(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		f.addHost("a", 4)
		scale := func(n int32) *set {
			f.change(func(s *setSpec) { s.Replicas = &n })
			return f.await("RolloutComplete")
		}
		f.create(setSpec{Replicas: new(int32(2))})
		f.roll("2")
		f.Advance(3 * time.Second)
		require.EqualValues(t, 1, scale(0).Status.StableRevision)
		require.Equal(t, "InProgress", f.results()["2"])
		require.EqualValues(t, 2, scale(2).Status.StableRevision)

		scale(0)
		f.roll("3")
		require.EqualValues(t, 3, f.await("RolloutComplete").Status.StableRevision, "an empty set has nothing to protect")
	})
}
