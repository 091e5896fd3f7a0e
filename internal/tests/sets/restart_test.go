package sets_test

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/controller/controllertest/agenttest"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
	"github.com/keelson-dev/keelson/internal/unit/restart"
	"github.com/keelson-dev/keelson/internal/unit/unitstate"
)

func (f *farm) reread(s *server) *server {
	now, err := client.For(f.Client(), servers).Get(f.t.Context(), s.Namespace, s.Name)
	require.NoError(f.t, err)
	return now
}

func (f *farm) takeSteps(step func(context.Context) (string, error)) error {
	for range 300 {
		if pending, err := step(f.t.Context()); pending == "" {
			return err
		}
		f.Advance(time.Second)
	}
	return errors.New("the restart does not end")
}

func (f *farm) restartUnit(s *server) error {
	plan, err := restart.NewUnit(f.Client(), servers.Kind(), f.reread(s))
	require.NoError(f.t, err)
	return f.takeSteps(plan.Step)
}

func (f *farm) restartSet() error {
	plan, err := restart.NewSet(f.t.Context(), f.Client(), config().Agents[0].Runs[0].Untyped(), controller.KeyOf(f.set()))
	if err != nil {
		return err
	}
	return f.takeSteps(plan.Step)
}

func TestRestartKeepsAUnitAndNeverEndsIt(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		f.addHostThatRuns("a", 5, func(ctx context.Context, task *agent.Task[*server]) error {
			for _, dir := range []string{task.Dir, task.DataDir} {
				assert.Equal(t, task.Unit.Status.Starts > 1, os.IsExist(os.Mkdir(filepath.Join(dir, "kept"), 0o700)))
			}
			return errors.Join(runServer(ctx, task), errors.New("killed"))
		})
		spec := withData(setSpec{})
		spec.Template.Spec.Needs.Policy = agent.Policy{MaxStarts: 3, OnLost: agent.Exclusive}
		f.create(spec)
		claimed := f.claim("tenant", nil)
		for starts := int32(2); starts <= 3; starts++ {
			require.NoError(t, f.restartUnit(claimed))
			f.Advance(time.Minute)
			now := f.reread(claimed)
			require.Equal(t, starts, now.Status.Starts)
			require.Equal(t, unitstate.ReasonRestarted, now.Status.LastStop().Reason)
			require.Equal(t, claimed.Labels, now.Labels)
		}
		require.ErrorContains(t, f.restartUnit(claimed), "no start left")
		require.ErrorContains(t, f.annotateRestart(claimed, 3), "no start left")
		f.undisturbed(claimed)
	})
}

func (f *farm) annotateRestart(s *server, start int32) error {
	_, err := client.For(f.Client(), servers).Mutate(f.t.Context(), s.Namespace, s.Name, func(s *server) error {
		metav1.SetMetaDataAnnotation(&s.ObjectMeta, agentapi.RestartAnnotation, agentapi.RunID(s.Status.Fence, start))
		return nil
	})
	return err
}

// A member of release 2ca0ad0b accepts any request, so the agent has to reject it too.
func TestAgentDoesNotRestartALastStart(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		a := f.addHost("a", 5)
		var spec setSpec
		spec.Template.Spec.Needs.Policy.MaxStarts = 2
		f.create(spec)
		s := f.running()[0]
		require.NoError(t, f.annotateRestart(s, 2))
		a.Stop()
		a.Restart()
		f.Advance(time.Minute)
		require.EqualValues(t, 2, f.reread(s).Status.Starts)
		f.undisturbed(s)
	})
}

func TestRestartOfASetIsARollout(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		f.addHost("a", 5)
		f.create(setSpec{Replicas: new(int32(3))})
		before, bounds := f.running(), f.observe()
		require.NoError(t, f.restartSet())
		f.await("RolloutComplete")
		require.Equal(t, extremes{mostUnits: 4, fewestAvailable: 3}, bounds())
		for _, s := range before {
			agenttest.WaitGone(f.Fleet, servers, s.Namespace, s.Name)
		}
		f.change(func(s *setSpec) { s.Paused = true })
		require.ErrorContains(t, f.restartSet(), "rollout resume")
	})
}

func TestRestartOfASetFailsIfItIsUndone(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		f.addHost("a", 5)
		f.create(setSpec{})
		for range 2 { // without and with an earlier restart
			before := f.set().Spec.Template
			plan, err := restart.NewSet(t.Context(), f.Client(), config().Agents[0].Runs[0].Untyped(), controller.KeyOf(f.set()))
			require.NoError(t, err)
			require.NoError(t, f.takeSteps(plan.Step))
			require.NoError(t, plan.CheckRollout(f.set().Spec.Template.Metadata.Annotations))
			require.ErrorContains(t, plan.CheckRollout(before.Metadata.Annotations), "has undone the restart")
			f.Advance(time.Second)
		}
	})
}

func TestRestartOfASetKeepsTheDataOfReplicas(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		f.addHost("a", 5)
		f.create(withData(setSpec{Replicas: new(int32(3))}))
		before, bounds := f.running(), f.observe()
		f.setBusy(true, before[1])
		require.NoError(t, f.restartSet())
		require.Equal(t, extremes{mostUnits: 3, fewestAvailable: 2}, bounds())

		f.change(func(s *setSpec) { s.MinAvailable = amount("3") })
		require.ErrorContains(t, f.restartSet(), "lets none restart in place")
		f.undisturbed(before...)
		for i, want := range []int32{2, 1, 2} {
			require.Equal(t, want, f.reread(before[i]).Status.Starts)
		}
	})
}

// The turn of a unit in the restart of its set can come long after that was planned.
func TestRestartWaitsForAUnitThatHasSleptAndIsWaking(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		f.addHostThatRuns("a", 5, runListening)
		var spec setSpec
		spec.Template.Spec.Needs.Ports, spec.Template.Spec.Needs.SleepAfter = []agent.Port{{Name: "web"}}, 10*time.Second
		f.create(spec)
		s := f.running()[0]
		plan, err := restart.NewUnit(f.Client(), servers.Kind(), s)
		require.NoError(t, err)
		f.Advance(time.Minute)

		f.changeOffer("a", func(o *agent.Offer) { o.Unschedulable = true })
		f.Advance(time.Second)
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		_, err = client.For(f.Client(), servers).Dial(ctx, s.Namespace, s.Name, "web")
		require.Error(t, err)
		pending, err := plan.Step(t.Context())
		require.NoError(t, err)
		require.Contains(t, pending, "to be ready")

		f.changeOffer("a", func(o *agent.Offer) { o.Unschedulable = false })
		require.NoError(t, f.takeSteps(plan.Step))
		require.EqualValues(t, 2, f.reread(s).Status.Starts)
	})
}
