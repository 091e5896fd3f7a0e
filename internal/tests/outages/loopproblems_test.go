package outages

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/controller/controllertest/agenttest"
	"github.com/keelson-dev/keelson/controlplane"
	"github.com/keelson-dev/keelson/internal/plane/problems"
)

type widgetStatus struct {
	Conditions []metav1.Condition `json:"conditions,omitempty"`
}

type widget = kind.Object[struct{}, widgetStatus]

var widgets = kind.Must(kind.Define[struct{}, widgetStatus]("example.com/v1", "Widget"))

// widgetConfig has the controller billing.
func widgetConfig(reconcile func(context.Context, controller.Key) error) controlplane.Config {
	add := func(m *controller.Manager) error {
		r := func(ctx context.Context, key controller.Key) (controller.Result, error) {
			return controller.Result{}, reconcile(ctx, key)
		}
		_, err := controller.New(m, "billing", controller.ReconcilerFunc(r), controller.Config{}, controller.For(widgets))
		return err
	}
	return controlplane.Config{Kinds: []*kind.Kind{widgets.Kind()}, Controllers: []func(*controller.Manager) error{add}}
}

// failWhile returns a reconcile that fails while a flag is set, and sets it.
func failWhile(broken *atomic.Bool) func(context.Context, controller.Key) error {
	broken.Store(true)
	return func(context.Context, controller.Key) error {
		if broken.Load() {
			return errInjected
		}
		return nil
	}
}

// touchWidget creates or changes a widget.
func (s *scene) touchWidget(namespace, name string) {
	_, err := client.For(s.client(), widgets).CreateOrUpdate(s.t.Context(), namespace, name, func(w *widget) error {
		w.Annotations = map[string]string{"after": w.ResourceVersion}
		return nil
	})
	s.must(err)
}

func (s *scene) setReady(status metav1.ConditionStatus) {
	_, err := client.For(s.client(), widgets).MutateStatus(s.t.Context(), "default", "w", func(w *widget) error {
		w.Status.Conditions = []metav1.Condition{{Type: "Ready", Status: status, Reason: "Database", LastTransitionTime: metav1.Now()}}
		return nil
	})
	s.must(err)
}

func degradeObject(s *scene) func() {
	s.fleet = agenttest.New(s.t, controlplane.Config{Kinds: []*kind.Kind{widgets.Kind()}})
	s.touchWidget("default", "w")
	s.setReady(metav1.ConditionFalse)
	return func() { s.setReady(metav1.ConditionTrue) }
}

func (s *scene) setFinalizers(finalizers ...string) {
	_, err := client.For(s.client(), widgets).Mutate(s.t.Context(), "default", "w", func(w *widget) error {
		w.Finalizers = finalizers
		return nil
	})
	s.must(err)
}

func holdDeletion(s *scene) func() {
	s.fleet = agenttest.New(s.t, controlplane.Config{Kinds: []*kind.Kind{widgets.Kind()}})
	s.touchWidget("default", "w")
	s.setFinalizers("example.com/hold")
	s.must(client.For(s.client(), widgets).Delete(s.t.Context(), "default", "w"))
	time.Sleep(5 * time.Minute)
	require.Nil(s.t, find(s.list().Current, problems.DeletionStuck))
	return func() { s.setFinalizers() }
}

func TestAFailingOwnerIsListedOnce(t *testing.T) {
	inScene(t, func(s *scene) {
		fail := func(context.Context, client.Client, *widget) (controller.Result, error) {
			return controller.Result{}, errInjected
		}
		add := controller.Define(widgets, fail).WithReadyCondition().Register
		s.fleet = agenttest.New(s.t, controlplane.Config{Kinds: widgets.Kinds(), Controllers: []func(*controller.Manager) error{add}})
		s.touchWidget("default", "w")
		for range 2 {
			time.Sleep(3 * time.Minute)
			list := s.list()
			require.Equal(s.t, 1, list.Count().Warnings, describe(list.Current))
			require.Equal(s.t, problems.ReconcileFailing, list.Current[0].Cause)
			require.Empty(s.t, list.Ended)
			s.fleet.RestartControlPlane()
		}
	})
}

// The condition is the only sign of a controller in another process.
func TestAFailedReconcileOfAnotherProcessIsListed(t *testing.T) {
	inScene(t, func(s *scene) {
		s.fleet = agenttest.New(s.t, controlplane.Config{Kinds: widgets.Kinds()})
		s.touchWidget("default", "w")
		_, err := client.For(s.client(), widgets).MutateStatus(s.t.Context(), "default", "w", func(w *widget) error {
			controller.SetCondition(&w.Status.Conditions, w, metav1.Condition{Type: "Ready", Status: "False", Reason: "ReconcileFailed"})
			return nil
		})
		s.must(err)
		s.awaitProblem(problems.ObjectUnhealthy)
	})
}

func failReconciles(s *scene) func() {
	var broken atomic.Bool
	s.startSite(widgetConfig(failWhile(&broken)))
	s.touchWidget("default", "w")
	return func() {
		broken.Store(false)
		s.touchWidget("default", "w")
	}
}

func hangReconciles(s *scene) func() {
	repaired := make(chan struct{})
	s.fleet = agenttest.New(s.t, widgetConfig(func(ctx context.Context, _ controller.Key) error {
		select {
		case <-repaired:
		case <-ctx.Done():
		}
		return nil
	}))
	s.touchWidget("default", "w")
	return func() { close(repaired) }
}

// faultyClient fails all requests until it is repaired.
type faultyClient struct {
	client.Client
	repaired *atomic.Bool
}

func (c faultyClient) Do(ctx context.Context, req *client.Request) (*client.Response, error) {
	if !c.repaired.Load() {
		return nil, errInjected
	}
	return c.Client.Do(ctx, req)
}

func (c faultyClient) Watch(ctx context.Context, req *client.Request) (client.Watcher, error) {
	if !c.repaired.Load() {
		return nil, errInjected
	}
	return c.Client.Watch(ctx, req)
}

// failInformer lets an informer fail from the start, so that its controller never runs.
func failInformer(s *scene) func() {
	var repaired atomic.Bool
	add := func(m *controller.Manager) error {
		source := controller.NewInformer(faultyClient{Client: m.Client(), repaired: &repaired}, kind.Namespace, controller.InformerConfig{})
		m.AddStandby(source)
		r := func(context.Context, controller.Key) (controller.Result, error) { return controller.Result{}, nil }
		keys := func(*corev1.Namespace) []controller.Key { return nil }
		_, err := controller.New(m, "billing", controller.ReconcilerFunc(r), controller.Config{}, controller.From(source, keys))
		return err
	}
	s.startSite(controlplane.Config{Controllers: []func(*controller.Manager) error{add}})
	return func() { repaired.Store(true) }
}
