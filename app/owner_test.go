package app_test

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/app"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/controller/controllertest"
	"github.com/keelson-dev/keelson/controller/controllertest/agenttest"
	"github.com/keelson-dev/keelson/controlplane"
)

// deploy keeps a set for a site, unless its script names another outcome.
func deploy(ctx context.Context, c client.Client, s *site) (controller.Result, error) {
	s.Status = siteStatus{}
	switch s.Spec.Script {
	case "error":
		return controller.Result{}, errors.New("the registry is down")
	case "terminal":
		return controller.Result{}, controller.Terminal(errors.New("no such image"))
	case "wait":
		return controller.Result{Message: "the certificate is pending"}, nil
	}
	_, err := client.For(c, taskSets).CreateOrUpdate(ctx, s.Namespace, s.Name, func(set *taskSet) error {
		set.Spec.Template.Spec = s.Spec
		return controller.Own(s, set, sites.Kind())
	})
	return controller.Result{}, err
}

var siteController = controller.Define(sites, deploy).Owns(taskSets).WithReadyCondition()

func setScript(t *testing.T, c client.Client, script string) {
	_, err := client.For(c, sites).CreateOrUpdate(t.Context(), "default", "shop", func(s *site) error {
		s.Spec.Script = script
		return nil
	})
	require.NoError(t, err)
}

func TestAnOwnerFollowsItsSetAndItsErrors(t *testing.T) {
	prepare := func(_ context.Context, t *agent.Task[*task]) error {
		if t.Unit.Spec.Script == "broken" {
			return errors.New("it does not start")
		}
		return nil
	}
	synctest.Test(t, func(t *testing.T) {
		parts := app.Parts{hostsPart, tasksPart.WithRunner(agent.Runner[*task]{Run: serve, Prepare: prepare}), siteController}
		fleet := agenttest.New(t, controlplane.Config{Parts: parts})
		fleet.Join("a")
		after := func(d time.Duration) (*site, metav1.Condition) {
			fleet.Advance(d)
			s, err := client.For(fleet.Client(), sites).Get(t.Context(), "default", "shop")
			require.NoError(t, err)
			ready := meta.FindStatusCondition(s.Status.Conditions, "Ready")
			require.Equal(t, s.Generation, ready.ObservedGeneration)
			return s, *ready
		}
		for _, step := range []struct {
			script          string
			wait            time.Duration
			reason, message string
			stalled         bool
		}{
			{script: "one", wait: time.Minute, reason: "Reconciled"},
			{script: "two", wait: time.Second, reason: "RollingOut", message: "TaskSet shop: "},
			{script: "two", wait: time.Minute, reason: "Reconciled"},
			{script: "broken", wait: time.Hour, reason: "ProgressDeadlineExceeded", message: "TaskSet shop: ", stalled: true},
			{script: "two", wait: time.Hour, reason: "Reconciled"},
			{script: "wait", wait: time.Second, reason: "Progressing", message: "the certificate is pending"},
			{script: "error", wait: time.Second, reason: "ReconcileFailed", message: "the registry is down"},
			{script: "terminal", wait: time.Second, reason: "ReconcileFailed", message: "no such image", stalled: true},
			{script: "error", wait: time.Second, reason: "ReconcileFailed", message: "the registry is down"},
		} {
			setScript(t, fleet.Client(), step.script)
			s, ready := after(step.wait)
			require.Equal(t, step.reason, ready.Reason, "%+v: %s", step, ready.Message)
			require.Contains(t, ready.Message, step.message)
			require.Equal(t, step.reason == "Reconciled", ready.Status == metav1.ConditionTrue, "%+v", step)
			require.Equal(t, step.stalled, meta.IsStatusConditionTrue(s.Status.Conditions, "Stalled"), "%+v", step)
			set, err := client.For(fleet.Client(), taskSets).Get(t.Context(), "default", "shop")
			require.NoError(t, err)
			require.Equal(t, step.reason != "RollingOut" && step.script != "broken", agent.RolledOut(set), "%+v", step)
		}

		failing, _ := after(0)
		later, _ := after(time.Hour)
		require.Equal(t, failing.ResourceVersion, later.ResourceVersion, "a retry with the same error must write nothing")
	})
}

func TestAStaleViewDoesNotMakeAnOwnerReady(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cp := controllertest.New(t, controllertest.Kinds(sites.Kind(), taskSets.Kind()), controllertest.Remote(time.Second))
		require.NoError(t, siteController.Register(cp.Manager))
		cp.Start()
		setScript(t, cp.Client, "one") // no controller of sets runs, so the set never becomes ready
		for range 100 {
			time.Sleep(100 * time.Millisecond)
			s := controllertest.Get(cp, sites, "default", "shop")
			require.False(t, meta.IsStatusConditionTrue(s.Status.Conditions, "Ready"))
		}
		ready := meta.FindStatusCondition(controllertest.Get(cp, sites, "default", "shop").Status.Conditions, "Ready")
		require.Equal(t, "TaskSet shop: it has no condition Ready yet", ready.Message)
	})
}
