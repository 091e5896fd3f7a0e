package sets_test

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"k8s.io/apimachinery/pkg/api/meta"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/admission"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/controlplane"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
)

func readyAtStart(cfg *controlplane.Config) {
	needs := func(s *server) agent.Needs { return s.Spec.Needs }
	cfg.Agents[0].Runs = []agent.AnyUnits{agent.Units[*server]{Kind: servers, Needs: needs, Sets: sets.Kind()}}
}

func runUntilStopped(ctx context.Context, _ *agent.Task[*server]) error {
	<-ctx.Done()
	return nil
}

func TestRestartKeepsAUnitThatADrainSpares(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		f.addHostThatRuns("a", 1, runUntilStopped)
		f.create(withData(setSpec{MinAvailable: amount("1")}))
		s := f.running()[0]
		f.changeOffer("a", func(o *agent.Offer) { o.Evacuate = true })
		f.Advance(time.Minute)
		f.undisturbed(s)
		require.NoError(t, f.restartUnit(s))
		f.Advance(time.Minute)
		f.undisturbed(s)
	}, readyAtStart)
}

func TestRestartOfASetKeepsTheUnitsThatADrainSpares(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		f.addHostThatRuns("a", 3, runUntilStopped)
		f.create(withData(setSpec{Replicas: new(int32(3)), MaxUnavailable: amount("0")}))
		units := f.running()
		f.changeOffer("a", func(o *agent.Offer) { o.Evacuate = true })
		f.Advance(time.Minute)
		f.undisturbed(units...)
		require.NoError(t, f.restartUnit(units[0]))
		f.Advance(time.Minute)
		f.undisturbed(units...)
	}, readyAtStart)
}

func TestPerAgentRestartCountsEachSleeper(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		for _, name := range []string{"a", "b", "c"} {
			h := hosts.New()
			h.Name, h.Spec.Offer.Resources = name, oneSlot
			runner := agent.Runner[*server]{Kind: servers, Run: runListening}
			f.AddAgent(agent.Config{Kind: hosts.Kind(), Object: h, Ephemeral: true, Runners: []agent.AnyRunner{runner}})
		}
		spec := withData(setSpec{PerAgent: true})
		spec.Template.Spec.Needs.Ports, spec.Template.Spec.Needs.SleepAfter = []agent.Port{{Name: "web"}}, time.Minute
		f.create(spec)
		s := f.running()[0]
		conn, err := client.For(f.Client(), servers).Dial(t.Context(), s.Namespace, s.Name, "web")
		require.NoError(t, err)
		defer conn.Close()
		f.Advance(3 * time.Minute)
		require.EqualValues(t, 2, f.set().Status.SleepingReplicas)
		pending, err := f.planRestart(f.Client()).Step(t.Context())
		require.NoError(t, err)
		require.Equal(t, s.Name+" to restart", pending)
	})
}

func TestRestartFailsIfOnlyAUserMayRequestIt(t *testing.T) {
	restrict := func(_ context.Context, r *admission.Request) error {
		s, ok := r.Object.(*server)
		if ok && s.Annotations[agentapi.RestartAnnotation] != "" && r.User.Name == "system:kube-controller-manager" {
			return admission.Forbidden(r, "only operators restart servers")
		}
		return nil
	}
	inFarm(t, func(t *testing.T, f *farm) {
		units, _ := f.spreadOut(withData(setSpec{}))
		for range 2 { // the second finds the denial of the first
			require.ErrorContains(t, f.restartSet(), "only operators restart servers")
			require.True(t, meta.IsStatusConditionTrue(f.set().Status.Conditions, agentapi.Ready))
		}
		require.Equal(t, []int32{1, 1, 1}, f.starts(units...))
		require.NoError(t, f.restartUnit(units[0]))
	}, func(cfg *controlplane.Config) {
		cfg.Admission = []admission.Plugin{{Name: "Operators", Validate: restrict}}
	})
}
