package sets_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/internal/rungroup"
	"github.com/keelson-dev/keelson/internal/tests/testenv"
)

// runUntilCrash is ready at once. If its version is a duration, it fails after that.
func runUntilCrash(ctx context.Context, t *agent.Task[*server]) error {
	_ = t.UpdateStatus(ctx, func(s *server) { s.Status.Ready = true }) // fails only if the unit is stopped
	if lifetime, err := time.ParseDuration(t.Unit.Spec.Version); err == nil && rungroup.Sleep(ctx, lifetime) {
		return errors.New("crashed")
	}
	<-ctx.Done()
	return nil
}

func TestOrderedTemplateThatCrashesWhenReady(t *testing.T) {
	testenv.Long(t)
	for _, lifetime := range []string{"0s", "300ms", "9s"} {
		t.Run(lifetime, func(t *testing.T) {
			inFarm(t, func(t *testing.T, f *farm) {
				f.addHostThatRuns("a", 3, runUntilCrash)
				s := newSet(orderedSpec(3))
				s.Spec.ProgressDeadlineSeconds, s.Spec.Template.Spec.Needs.Policy.Restart = 40, agent.Always
				_, err := client.For(f.Client(), sets).Create(t.Context(), s)
				require.NoError(t, err)
				f.await("RolloutComplete")
				before := f.servers()

				f.roll(lifetime)
				f.Advance(5 * time.Second)
				f.RestartControlPlane()
				require.EqualValues(t, 1, f.await("ProgressDeadlineExceeded").Status.StableRevision)
				f.undisturbed(before[:2]...)
				f.roll("1")
				f.await("RolloutComplete")
				f.undisturbed(before[:2]...)
			})
		})
	}
}

func TestOrderedTrialPeriod(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		f.addHostThatRuns("a", 2, runUntilCrash)
		f.create(orderedSpec(2))
		f.roll("2")
		f.Advance(9 * time.Second)
		require.Equal(t, map[string]int{"1": 1, "2": 1}, f.tally(version))
		f.Advance(9 * time.Second)
		require.Equal(t, map[string]int{"2": 2}, f.tally(version))
		require.EqualValues(t, 1, f.claimedSet().Status.StableRevision)
		f.Advance(6 * time.Second)
		require.EqualValues(t, 2, f.claimedSet().Status.StableRevision)

		f.change(func(s *setSpec) { s.MinReadySeconds, s.Template.Spec.Version = 1, "3" })
		f.Advance(6 * time.Second)
		require.EqualValues(t, 3, f.claimedSet().Status.StableRevision)

		f.change(func(s *setSpec) { s.MinReadySeconds, s.ProgressDeadlineSeconds, s.Template.Spec.Version = 0, 8, "4" })
		f.await("RolloutComplete")
	})
}

func TestOrderedMemberDoesNotWaitForItself(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		e := newEnsemble(f, "a", "b")
		spec := orderedSpec(2)
		spec.MinReadySeconds = 30
		f.create(spec)
		e.setCost(1, 1)
		f.roll("2")
		f.Advance(10 * time.Second)
		e.history()
		f.roll("1")
		f.Advance(5 * time.Second)
		require.Equal(t, "-0@2 +0@1", e.history())
		f.await("RolloutComplete")

		e.remove(0, 1)
		f.Advance(10 * time.Second)
		f.roll("3")
		e.awaitMessage("Progressing", "web-1 stays until web-0 is available")
		e.setCost(1, 1)
		e.awaitMessage("Progressing", "web-0 stays until web-1 is available")
	})
}

func TestOrderedSetKeepsItsData(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		f.submit(orderedSpec(2))
		f.change(func(s *setSpec) { s.Template.Spec.Needs.Data.Keep = true })
		f.roll("2")
		_, err := client.For(f.Client(), sets).Mutate(t.Context(), "default", "web", func(s *set) error {
			s.Spec.Template.Spec.Needs.Data.Keep = false
			return nil
		})
		require.True(t, apierrors.IsInvalid(err), "%v", err)
		require.ErrorContains(t, err, "spec.template.spec: Forbidden: the members keep data")
	})
}

func TestAMemberWithDataOnAStuckTemplateIsNamedForHoldingUpADrain(t *testing.T) {
	testenv.Long(t)
	inFarm(t, func(t *testing.T, f *farm) {
		f.addHost("a", 2)
		f.create(orderedSpec(2))
		f.changeOffer("a", func(o *agent.Offer) { o.Unschedulable = true })
		f.addHost("b", 2)
		f.change(func(s *setSpec) { s.Template.Spec.Version, s.Template.Spec.Needs.Data.Keep = "hangs", true })
		f.Advance(5 * time.Second)
		f.setEvacuated(true, "a")
		text := message(f.set(), "Progressing")
		const remedy = `run "rollout undo fleet/web -n default"`
		require.Contains(t, text, "web-1 has lasting data, so it keeps this template and holds up the drain: "+remedy)
		require.NotContains(t, text, "a drain goes first")
		f.roll("1")
		f.Advance(30 * time.Second)
		require.Equal(t, map[string]int{"b/1": 2}, f.tally(hostAndVersion))
	})
}
