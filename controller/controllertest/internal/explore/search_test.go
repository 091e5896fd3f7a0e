package explore_test

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"net"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/controller/controllertest"
	"github.com/keelson-dev/keelson/controller/controllertest/internal/explore"
	"github.com/keelson-dev/keelson/internal/tests/testenv"
)

// onEach returns a setup function for a controller that calls f for each object of a kind, and again every ten minutes.
func onEach[T kind.Instance](t kind.Type[T], f func(context.Context, client.Client, T) error) func(*controller.Manager) error {
	return func(m *controller.Manager) error {
		cache := controller.InformerFor(m, t)
		reconcile := func(ctx context.Context, key controller.Key) (controller.Result, error) {
			obj, ok := cache.Get(key.Namespace, key.Name)
			if !ok {
				return controller.Result{}, nil
			}
			return controller.Result{}, f(ctx, m.Client(), obj)
		}
		_, err := controller.New(m, "test", controller.ReconcilerFunc(reconcile), controller.Config{Resync: 10 * time.Minute}, controller.For(t))
		return err
	}
}

func annotate[T kind.Instance](ctx context.Context, c client.Client, t kind.Type[T], value string) error {
	_, err := client.For(c, t).CreateOrUpdate(ctx, "default", "a", func(obj T) error {
		obj.SetAnnotations(map[string]string{"value": value})
		return nil
	})
	return err
}

// copying is a scenario whose controller copies a value to a Secret, and passes its errors through handle.
func copying(handle func(error) error) func(testing.TB) {
	return func(t testing.TB) {
		cp := controllertest.New(t)
		cp.Deploy(onEach(kind.ConfigMap, func(ctx context.Context, c client.Client, cm *corev1.ConfigMap) error {
			return handle(annotate(ctx, c, kind.Secret, cm.Data["value"]))
		}))
		run := explore.From(t)
		run.Step("create", func() { cp.Apply(`{apiVersion: v1, kind: ConfigMap, metadata: {name: a}, data: {value: a, old: b}}`) })
		run.Step("change", func() { cp.Apply(`{apiVersion: v1, kind: ConfigMap, metadata: {name: a}, data: {value: b}}`) })
	}
}

func retry(err error) error { return err }

func TestKindThatIsFirstWrittenInALaterStep(t *testing.T) {
	controllertest.Explorer{Only: []string{"restart"}, Pairs: -1}.Explore(t, func(t *controllertest.T) {
		cp := controllertest.New(t)
		require.NoError(t, onEach(kind.ConfigMap, func(ctx context.Context, c client.Client, cm *corev1.ConfigMap) error {
			_, err := client.For(c, kind.Secret).CreateOrUpdate(ctx, cm.Namespace, cm.Name, func(*corev1.Secret) error { return nil })
			return err
		})(cp.Manager))
		cp.Start()
		cp.Deploy(onEach(kind.ConfigMap, func(ctx context.Context, c client.Client, cm *corev1.ConfigMap) (err error) {
			if cm.Data != nil {
				err = annotate(ctx, c, kind.Secret, "seen")
			}
			old := time.Since(cm.CreationTimestamp.Time) > 30*time.Minute
			return errors.Join(err, annotate(ctx, c, kind.ConfigMap, fmt.Sprint(old)))
		}))
		t.Step("create", func() { cp.Apply(`{apiVersion: v1, kind: ConfigMap, metadata: {name: a}}`) })
		t.Step("change", func() { cp.Apply(`{apiVersion: v1, kind: ConfigMap, metadata: {name: a}, data: {a: b}}`) })
	})
}

func TestFindingsAreAnnouncedAtOnce(t *testing.T) {
	scenario := copying(func(err error) error {
		if err != nil {
			panic(err)
		}
		return nil
	})
	runs, announcedAfter := 0, 0
	result, err := explore.Search(t, explore.Config{Only: []string{"error"}, Replays: -1}, func(t testing.TB) {
		runs++
		scenario(t)
	}, func(*explore.Finding) { announcedAfter = runs })
	require.NoError(t, err)
	require.Len(t, result.Findings, 1)
	require.Greater(t, result.Singles, 1)
	require.Equal(t, result.Singles-1, runs-announcedAfter)
	require.Contains(t, result.Summary, "Apply keeps data.old of ConfigMap a")
}

func TestShardsPartitionTheFaults(t *testing.T) {
	singles := func(shard, shards int) int {
		cfg := explore.Config{Only: []string{"error", "restart"}, Pairs: -1, Shard: shard, Shards: shards}
		result, err := explore.Search(t, cfg, copying(retry), func(f *explore.Finding) { t.Error(f.Text) })
		require.NoError(t, err)
		require.Positive(t, result.Singles)
		return result.Singles
	}
	require.Equal(t, singles(0, 0), singles(0, 2)+singles(1, 2))
}

func TestSearchThatProvesNothingFails(t *testing.T) {
	unseen := func(t testing.TB) {
		controllertest.New(t).Deploy(func(*controller.Manager) error { return nil })
		explore.From(t).Step("nothing", func() {})
	}
	for want, c := range map[string]struct {
		cfg      explore.Config
		scenario func(testing.TB)
	}{
		"has made no request":              {explore.Config{}, unseen},
		"no fault of the selected classes": {explore.Config{Only: []string{"failover"}}, copying(retry)},
		"raise Explorer.Budget":            {explore.Config{Budget: time.Nanosecond}, copying(retry)},
		"want a Shard from 0":              {explore.Config{Shard: 2, Shards: 2}, copying(retry)},
	} {
		_, err := explore.Search(t, c.cfg, c.scenario, func(f *explore.Finding) { t.Error(f.Text) })
		require.ErrorContains(t, err, want)
	}
}

func TestRealConnection(t *testing.T) {
	testenv.Long(t)
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	defer listener.Close()
	_, err = explore.Search(t, explore.Config{}, copying(func(error) error {
		_, err := listener.Accept()
		return err
	}), func(f *explore.Finding) { t.Error(f.Text) })
	require.ErrorContains(t, err, "a real connection is open")
}

type (
	widgetSpec struct {
		Value string `json:"value"`
	}
	widgetStatus struct {
		Conditions []metav1.Condition `json:"conditions,omitempty"`
	}
	widget = kind.Object[widgetSpec, widgetStatus]
)

// TestHarmThatHeals has a controller that keeps a Secret with a value and a password.
func TestHarmThatHeals(t *testing.T) {
	widgets := kind.Must(kind.Define[widgetSpec, widgetStatus]("example.com/v1", "Widget"))
	setup := func(bug string, m *controller.Manager) error {
		password, started := rand.Text(), false
		return onEach(widgets, func(ctx context.Context, c client.Client, w *widget) error {
			report := func(status metav1.ConditionStatus) error {
				return controller.WriteStatus(ctx, c, widgets, w, func(now *widget) {
					if bug == "resets conditions" {
						now.Status.Conditions = nil
					}
					controller.SetCondition(&now.Status.Conditions, w, metav1.Condition{Type: "Ready", Status: status, Reason: "Checked"})
				})
			}
			if bug == "starts unready" && !started {
				started = report(metav1.ConditionFalse) == nil
			}
			_, err := client.For(c, kind.Secret).CreateOrUpdate(ctx, w.Namespace, w.Name, func(s *corev1.Secret) error {
				if s.Data == nil || bug == "new password" {
					s.Data = map[string][]byte{"password": []byte(password)}
				}
				s.Data["value"] = []byte(w.Spec.Value)
				return controller.Own(w, s, widgets.Kind())
			})
			if err != nil && bug != "ready too early" {
				return err
			}
			return errors.Join(err, report(metav1.ConditionTrue))
		})(m)
	}
	for bug, want := range map[string]string{
		"":                  "no findings",
		"resets conditions": "gets a new lastTransitionTime without a transition",
		"starts unready":    "is False for a while, although nothing has changed",
		"new password":      "data.password is generated again",
		"ready too early":   "before that generation was applied",
	} {
		report := controllertest.Explorer{Only: []string{"restart", "outage"}, Pairs: -1, Replays: -1}.Search(t, func(t *controllertest.T) {
			cp := controllertest.New(t, controllertest.Kinds(widgets.Kind()))
			cp.Deploy(func(m *controller.Manager) error { return setup(bug, m) })
			t.Step("create", func() { cp.Apply(`{apiVersion: example.com/v1, kind: Widget, metadata: {name: a}, spec: {value: a}}`) })
		})
		require.Contains(t, report.String(), want, bug)
	}
}
