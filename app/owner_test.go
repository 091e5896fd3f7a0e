package app_test

import (
	"context"
	"errors"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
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
	case "panic":
		panic("a bug")
	case "invalid":
		s.Status.Conditions = []metav1.Condition{{Type: "Own"}}
		return controller.Result{}, nil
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
		// The predicate hides the changes of a set's status from the function, but not from the condition.
		filtered := controller.Define(sites, deploy, controller.Owns(taskSets, sites, controller.GenerationChanged)).WithReadyCondition()
		parts := app.Parts{hostsPart, tasksPart.WithRunner(agent.Runner[*task]{Run: serve, Prepare: prepare}), filtered}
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
			{script: "invalid", wait: time.Second, reason: "ReconcileFailed", message: "write the status: "},
			{script: "panic", wait: time.Second, reason: "ReconcileFailed", message: "panicked"},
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

		for script, isProblem := range map[string]bool{"wait": false, "terminal": true} {
			setScript(t, fleet.Client(), script)
			fleet.Advance(time.Minute)
			current, _, err := fleet.ControlPlane().Problems(t.Context())
			require.NoError(t, err)
			aboutSite := func(p controlplane.Problem) bool { return p.Resource == "sites.example.com" }
			require.Equal(t, isProblem, slices.ContainsFunc(current, aboutSite), "%s: %+v", script, current)
		}

		setScript(t, fleet.Client(), "error")
		failing, _ := after(time.Second)
		later, _ := after(time.Hour)
		require.Equal(t, failing.ResourceVersion, later.ResourceVersion, "a retry with the same error must write nothing")
	})
}

// ownerSite runs a controller of sites without a controller of sets, so that the test sets their status.
type ownerSite struct {
	*controllertest.ControlPlane
	t *testing.T
}

func newOwnerSite(t *testing.T, d controller.Definition[*site], options ...controllertest.Option) ownerSite {
	cp := controllertest.New(t, append(options, controllertest.Kinds(sites.Kind(), taskSets.Kind()))...)
	require.NoError(t, d.Register(cp.Manager))
	cp.Start()
	return ownerSite{ControlPlane: cp, t: t}
}

// report gives a set a true condition, for its current spec.
func (o ownerSite) report(name, condition string) {
	_, err := client.For(o.Client, taskSets).MutateStatus(o.t.Context(), "default", name, func(set *taskSet) error {
		conditions := &set.Status.Conditions
		*conditions = nil
		controller.SetCondition(conditions, set, metav1.Condition{Type: "Ready", Status: metav1.ConditionFalse, Reason: "Test"})
		controller.SetCondition(conditions, set, metav1.Condition{Type: condition, Status: metav1.ConditionTrue, Reason: "Test"})
		return nil
	})
	require.NoError(o.t, err)
}

// everTrue lets ten seconds pass, and reports whether the site had a true condition for its current spec meanwhile.
func (o ownerSite) everTrue(condition string) (seen bool) {
	for range 100 {
		time.Sleep(100 * time.Millisecond)
		s := controllertest.Get(o.ControlPlane, sites, "default", "shop")
		c := meta.FindStatusCondition(s.Status.Conditions, condition)
		seen = seen || (c != nil && c.Status == metav1.ConditionTrue && c.ObservedGeneration == s.Generation)
	}
	return seen
}

func (o ownerSite) ready() metav1.Condition {
	return *meta.FindStatusCondition(controllertest.Get(o.ControlPlane, sites, "default", "shop").Status.Conditions, "Ready")
}

func TestAStaleViewMakesAnOwnerNeitherReadyNorStalled(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := newOwnerSite(t, siteController, controllertest.Remote(time.Second))
		setScript(t, o.Client, "one")
		require.False(t, o.everTrue("Ready"))
		require.Equal(t, "TaskSet shop: it has no condition Ready yet", o.ready().Message)
		for script, condition := range map[string]string{"two": "Ready", "three": "Stalled"} {
			o.report("shop", condition)
			require.True(t, o.everTrue(condition))
			setScript(t, o.Client, script)
			require.False(t, o.everTrue(condition), condition)
		}
	})
}

func TestAnOwnerIsNotReadyBetweenItsSteps(t *testing.T) {
	inSteps := func(ctx context.Context, c client.Client, s *site) (controller.Result, error) {
		for _, name := range []string{"first", "second"} {
			set, err := client.For(c, taskSets).CreateOrUpdate(ctx, s.Namespace, name, func(set *taskSet) error {
				return controller.Own(s, set, sites.Kind())
			})
			if err != nil || !meta.IsStatusConditionTrue(set.Status.Conditions, "Ready") {
				time.Sleep(time.Second)
				return controller.Result{}, err
			}
		}
		return controller.Result{}, nil
	}
	synctest.Test(t, func(t *testing.T) {
		o := newOwnerSite(t, controller.Define(sites, inSteps).Owns(taskSets, kind.Service).WithReadyCondition())
		setScript(t, o.Client, "one")
		time.Sleep(1500 * time.Millisecond) // the second call has found the first set unready
		o.report("first", "Ready")
		require.False(t, o.everTrue("Ready"))

		service := kind.Service.New() // it has conditions, but never Ready
		service.Namespace, service.Name, service.Spec.ClusterIP = "default", "shop", "None"
		require.NoError(t, controller.Own(controllertest.Get(o.ControlPlane, sites, "default", "shop"), service, sites.Kind()))
		_, err := client.For(o.Client, kind.Service).Create(t.Context(), service)
		require.NoError(t, err)
		o.report("second", "Ready")
		require.True(t, o.everTrue("Ready"))
	})
}

func TestNothingThatIsBeingDeletedIsReady(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := siteController
		d.Finalizer = "example.com/bucket"
		d.Cleanup = func(context.Context, client.Client, *site) error { return errors.New("the bucket is not empty") }
		o := newOwnerSite(t, d)
		setScript(t, o.Client, "one")
		time.Sleep(time.Second)
		o.report("shop", "Ready")
		require.True(t, o.everTrue("Ready"))

		sets := client.For(o.Client, taskSets)
		_, err := sets.Mutate(t.Context(), "default", "shop", func(set *taskSet) error {
			set.Finalizers = []string{"example.com/hold"}
			return nil
		})
		require.NoError(t, errors.Join(err, sets.Delete(t.Context(), "default", "shop")))
		require.False(t, o.everTrue("Ready"))
		require.Equal(t, "TaskSet shop: it is being deleted", o.ready().Message)

		require.NoError(t, client.For(o.Client, sites).Delete(t.Context(), "default", "shop"))
		time.Sleep(time.Second)
		require.Equal(t, "Deleting: the bucket is not empty", o.ready().Reason+": "+o.ready().Message)
	})
}
