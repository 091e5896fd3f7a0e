package managertest_test

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/controller/controllertest"
	"github.com/keelson-dev/keelson/controller/controllertest/managertest"
	"github.com/keelson-dev/keelson/internal/tests/testenv"
)

type formSpec struct {
	A int `json:"a"`
	B int `json:"b"`
	C int `json:"c"`
	D int `json:"d"`
}

type form = kind.Object[formSpec, greetingStatus]

var forms = kind.Must(kind.Define[formSpec, greetingStatus]("example.com/v1", "Form"))

func formOperator(t *testing.T, sync func(context.Context, client.Client, *form) error) managertest.Operator {
	add := func(m *controller.Manager) error {
		cache := controller.InformerFor(m, forms)
		reconcile := func(ctx context.Context, key controller.Key) (controller.Result, error) {
			if f, ok := cache.Get(key.Namespace, key.Name); ok && f.DeletionTimestamp == nil {
				return controller.Result{}, sync(ctx, m.Client(), f)
			}
			return controller.Result{}, nil
		}
		_, err := controller.New(m, "forms", controller.ReconcilerFunc(reconcile), controller.Config{}, controller.For(forms))
		return err
	}
	return managertest.Operator{
		Cluster:  keelson.Config{Kinds: []*kind.Kind{forms.Kind()}},
		Samples:  []string{tempFile(t, "{apiVersion: example.com/v1, kind: Form, metadata: {name: a}, spec: {a: 5, b: 5, c: 5, d: 5}}")},
		Main:     managertest.Controllers(controller.ManagerConfig{}, add),
		Explorer: controllertest.Explorer{Only: []string{"edit"}, Replays: -1},
	}
}

// copyForm writes all fields to a ConfigMap, but only if one has changed that is not among the overlooked.
func copyForm(overlooked ...string) func(context.Context, client.Client, *form) error {
	return func(ctx context.Context, c client.Client, f *form) error {
		spec := f.Spec
		want := map[string]string{"a": fmt.Sprint(spec.A), "b": fmt.Sprint(spec.B), "c": fmt.Sprint(spec.C), "d": fmt.Sprint(spec.D)}
		_, err := client.For(c, kind.ConfigMap).CreateOrUpdate(ctx, f.Namespace, f.Name, func(cm *corev1.ConfigMap) error {
			for key := range want {
				if cm.Data[key] != want[key] && !slices.Contains(overlooked, key) {
					cm.Data = want
				}
			}
			return controller.Own(f, cm, forms.Kind())
		})
		return err
	}
}

func TestEditsShareARunWithoutHidingEachOther(t *testing.T) {
	testenv.Long(t)
	report := formOperator(t, copyForm()).Search(t)
	require.Empty(t, report.Findings)
	require.GreaterOrEqual(t, report.Inputs, 4)
	const preparation = 5
	require.LessOrEqual(t, report.Runs, preparation+report.Inputs/4)

	for _, field := range []string{"a", "c", "d"} {
		found := formOperator(t, copyForm(field)).Search(t).Findings
		require.Len(t, found, 1, field)
		require.Equal(t, "seed=0;input=edit spec."+field+"#1", found[0].Replay)
	}
}

func TestAcceptingOneFieldDoesNotAcceptAnother(t *testing.T) {
	testenv.Long(t)
	path := filepath.Join(t.TempDir(), "accepted.txt")
	search := func(accept string, overlooked ...string) []controllertest.Finding {
		t.Setenv("KEELSON_ACCEPT", accept)
		operator := formOperator(t, copyForm(overlooked...))
		operator.Explorer.Accepted = path
		return operator.Search(t).Findings
	}
	require.Empty(t, search("1", "a"))
	require.Empty(t, search("", "a"))
	found := search("", "a", "c")
	require.Len(t, found, 1)
	require.Contains(t, found[0].Replay, "spec.c")
}

func TestSearchWithFewRunsRepeats(t *testing.T) {
	testenv.Long(t)
	operator := formOperator(t, copyForm("b"))
	operator.Explorer = controllertest.Explorer{Runs: 30, Replays: -1}
	report := operator.Search(t)
	require.Contains(t, report.String(), "the search is incomplete")
	require.NotContains(t, report.String(), "not fully tried")
	require.Positive(t, report.Singles)
	require.Equal(t, report.String(), operator.Search(t).String())
}

func TestSamplesThatLeaveTheControllerIdle(t *testing.T) {
	operator := formOperator(t, func(ctx context.Context, c client.Client, f *form) error {
		if _, err := client.For(c, kind.Node).List(ctx); err != nil {
			return err
		}
		return controller.WriteStatus(ctx, c, forms, f, func(now *form) {
			controller.SetCondition(&now.Status.Conditions, f, metav1.Condition{Type: "Ready", Status: "True", Reason: "Done"})
		})
	})
	operator.Explorer.Only = []string{"foreground"}
	require.Contains(t, operator.Search(t).String(), "has written nothing but the samples; it reads nodes: add such objects")
}

func TestManifestsMayHavePatches(t *testing.T) {
	dir := t.TempDir()
	for name, content := range map[string]string{
		"crd.yaml":           widgetCRD,
		"json.yaml":          "- {op: remove, path: /a}",
		"merge.yaml":         strings.Replace(widgetCRD, "served: true", "served: false", 1),
		"kustomization.yaml": "patches: [{path: ./merge.yaml}]",
	} {
		require.NoError(t, os.WriteFile(filepath.Join(dir, name), []byte(content), 0o600))
	}
	cp := managertest.New(t, managertest.Config{Manifests: []string{dir}})
	cp.Apply("{apiVersion: example.com/v1, kind: Widget, metadata: {name: a}}")
}
