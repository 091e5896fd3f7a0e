package managertest_test

import (
	"context"
	"crypto/rand"
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	rbacv1 "k8s.io/api/rbac/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/controller/controllertest"
	"github.com/keelson-dev/keelson/controller/controllertest/managertest"
	"github.com/keelson-dev/keelson/internal/tests/testenv"
)

type greetingSpec struct {
	Text    string `json:"text"`
	Title   string `json:"title,omitempty"`
	Signed  bool   `json:"signed,omitempty"`
	Comment string `json:"comment,omitempty"`
}

type greetingStatus struct {
	Conditions []metav1.Condition `json:"conditions,omitempty"`
}

type greeting = kind.Object[greetingSpec, greetingStatus]

var greetings = kind.Must(kind.Define[greetingSpec, greetingStatus]("example.com/v1", "Greeting"))

// addControllers keeps a ConfigMap for each Greeting. It refuses to change the text, signs with a random value, and ignores the comment.
// Its one bug is that it never removes a title.
func addControllers(m *controller.Manager) error {
	cache := controller.InformerFor(m, greetings)
	reconcile := func(ctx context.Context, key controller.Key) (controller.Result, error) {
		g, ok := cache.Get(key.Namespace, key.Name)
		if !ok || g.DeletionTimestamp != nil {
			return controller.Result{}, nil
		}
		ready := metav1.Condition{Type: "Ready", Status: metav1.ConditionTrue, Reason: "Written"}
		_, err := client.For(m.Client(), kind.ConfigMap).CreateOrUpdate(ctx, key.Namespace, key.Name, func(c *corev1.ConfigMap) error {
			if c.Data == nil {
				c.Data = map[string]string{"text": g.Spec.Text}
			}
			if c.Data["text"] != g.Spec.Text {
				ready.Status, ready.Reason = metav1.ConditionFalse, "TextChanged"
			}
			if g.Spec.Title != "" {
				c.Data["title"] = g.Spec.Title
			}
			if !g.Spec.Signed {
				delete(c.Data, "signature")
			} else if c.Data["signature"] == "" {
				c.Data["signature"] = rand.Text()
			}
			return controller.Own(g, c, greetings.Kind())
		})
		if err != nil {
			return controller.Result{}, err
		}
		return controller.Result{}, controller.WriteStatus(ctx, m.Client(), greetings, g, func(now *greeting) {
			controller.SetCondition(&now.Status.Conditions, g, ready)
		})
	}
	sources := []controller.Source{controller.For(greetings), controller.Owns(kind.ConfigMap, greetings)}
	_, err := controller.New(m, "greetings", controller.ReconcilerFunc(reconcile), controller.Config{}, sources...)
	return err
}

func greetingOperator() managertest.Operator {
	operator := managertest.Operator{
		Cluster: keelson.Config{Kinds: []*kind.Kind{greetings.Kind()}},
		Samples: []string{"testdata/greeting.yaml"},
		Main:    managertest.Controllers(controller.ManagerConfig{}, addControllers),
	}
	operator.Explorer = controllertest.Explorer{Only: []string{"edit"}, Replays: -1, Budget: -1}
	return operator
}

func TestOperatorTellsBugsFromRefusalsAndChance(t *testing.T) {
	operator := greetingOperator()
	report := operator.Search(t)
	require.Len(t, report.Findings, 1)
	require.False(t, report.Incomplete)
	for _, want := range []string{
		"a change is not fully applied if spec.title is removed",
		`ConfigMap team/hello: data.title is "alpha"; if created that way, unset`,
		"fields without a visible effect: spec.comment\n",
		"spec.text: Ready=False TextChanged",
		"differ between fault-free runs: ConfigMap data.signature",
	} {
		require.Contains(t, report.String(), want)
	}

	operator.Explorer.Replay = report.Findings[0].Replay
	require.Equal(t, report.Findings, operator.Search(t).Findings)
	operator.OneWay = []string{"spec.title"}
	require.Empty(t, operator.Search(t).Findings)
}

func TestOperatorReplaysFaultsAmongEdits(t *testing.T) {
	testenv.Long(t)
	operator := greetingOperator()
	operator.Explorer.Replay = "seed=0;step=spec.signed#1;step=recreate;slow-cluster@1-2;error@3:update ConfigMap team/hello#1"
	require.Empty(t, operator.Search(t).Findings)
}

func TestOperatorRejectsBadInput(t *testing.T) {
	file := func(content string) []string {
		path := filepath.Join(t.TempDir(), "file.yaml")
		require.NoError(t, os.WriteFile(path, []byte(content), 0o600))
		return []string{path}
	}
	const sample = "apiVersion: example.com/v1\nkind: Greeting\nmetadata: {name: a}\n"
	idle := managertest.Controllers(controller.ManagerConfig{}, func(m *controller.Manager) error {
		controller.InformerFor(m, greetings)
		return nil
	})
	type operator = managertest.Operator
	for want, change := range map[string]func(*operator){
		"Samples is empty":           func(o *operator) { o.Samples = nil },
		"nowhere":                    func(o *operator) { o.Manifests = []string{"nowhere"} },
		"file.yaml has no objects":   func(o *operator) { o.Samples = file("# nothing\n") },
		`"Greeting" of apiVersion`:   func(o *operator) { o.Cluster.Kinds = nil },
		`unknown field "spec.txt"`:   func(o *operator) { o.Samples = file(sample + "spec: {txt: a}") },
		"another Greeting default/a": func(o *operator) { o.Samples = file(sample + "---\n" + sample) },
		`has a field "spec.txt"`:     func(o *operator) { o.Values = map[string][]any{"spec.txt": {"a"}} },
		"the value 7 is rejected":    func(o *operator) { o.Values = map[string][]any{"spec.text": {7}} },
		"has no object of the kinds": func(o *operator) { o.RBAC = o.Samples },
		"add its CRD to Manifests": func(o *operator) {
			o.Main = func(context.Context, managertest.Process) error {
				return errors.New("failed to wait for caches to sync: timed out waiting for cache to be synced for Kind *v1.Other")
			}
		},
		"has written nothing": func(o *operator) { o.Main = idle },
	} {
		o := greetingOperator()
		change(&o)
		require.ErrorContains(t, managertest.SearchError(t, o), want)
	}
}

// TestOperatorFindsHarmToOthers has a controller that prunes all Secrets but its current one, draws a password for each generation, and
// expects the garbage collector to delete a ClusterRole.
func TestOperatorFindsHarmToOthers(t *testing.T) {
	testenv.Long(t)
	sync := func(ctx context.Context, c client.Client, g *greeting) error {
		secrets := client.For(c, kind.Secret)
		all, err := secrets.List(ctx, client.InNamespace(g.Namespace))
		for _, s := range all.Items {
			if s.Name != g.Name {
				err = errors.Join(err, secrets.Delete(ctx, s.Namespace, s.Name))
			}
		}
		_, secretErr := secrets.CreateOrUpdate(ctx, g.Namespace, g.Name, func(s *corev1.Secret) error {
			s.Data = map[string][]byte{"password": []byte(rand.Text())}
			return controller.Own(g, s, greetings.Kind())
		})
		_, roleErr := client.For(c, kind.ClusterRole).CreateOrUpdate(ctx, "", g.Name, func(r *rbacv1.ClusterRole) error {
			r.OwnerReferences = []metav1.OwnerReference{*metav1.NewControllerRef(g, greetings.Kind().GroupVersionKind())}
			return nil
		})
		return errors.Join(err, secretErr, roleErr)
	}
	operator := greetingOperator()
	operator.Explorer.Only = []string{"edit", "neighbor"}
	operator.Values = map[string][]any{"spec.title": {}, "spec.signed": {}, "spec.comment": {}}
	operator.Main = managertest.Controllers(controller.ManagerConfig{}, func(m *controller.Manager) error {
		cache := controller.InformerFor(m, greetings)
		reconcile := func(ctx context.Context, key controller.Key) (controller.Result, error) {
			if g, ok := cache.Get(key.Namespace, key.Name); ok {
				return controller.Result{}, sync(ctx, m.Client(), g)
			}
			return controller.Result{}, nil
		}
		_, err := controller.New(m, "greetings", controller.ReconcilerFunc(reconcile), controller.Config{}, controller.For(greetings))
		return err
	})
	var checks []string
	for _, f := range operator.Search(t).Findings {
		checks = append(checks, f.Check)
	}
	require.Equal(t, []string{"deleted", "regenerated", "orphaned"}, checks)
}
