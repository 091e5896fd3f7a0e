package managertest_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/controller/controllertest"
	"github.com/keelson-dev/keelson/controller/controllertest/managertest"
	"github.com/keelson-dev/keelson/internal/tests/testenv"
)

// keepChild creates or updates the child of a form that has the given name.
func keepChild[T kind.Instance](ctx context.Context, c client.Client, t kind.Type[T], f *form, name string, change func(T)) error {
	_, err := client.For(c, t).CreateOrUpdate(ctx, f.Namespace, name, func(child T) error {
		change(child)
		return controller.Own(f, child, forms.Kind())
	})
	return err
}

// ignoring returns a Setup with the calls of Ignore that a finding prints.
func ignoring(f controllertest.Finding) func(*controllertest.T, *managertest.ControlPlane) {
	return func(t *controllertest.T, _ *managertest.ControlPlane) {
		for _, call := range regexp.MustCompile(`t\.Ignore\("(.*)"\)`).FindAllStringSubmatch(f.String(), -1) {
			args := strings.Split(call[1], `", "`)
			t.Ignore(args[0], args[1:]...)
		}
	}
}

func TestSymptomsOfOneFieldAreOneFinding(t *testing.T) {
	testenv.Long(t)
	operator := formOperator(t, func(ctx context.Context, c client.Client, f *form) (err error) {
		if f.Spec.A == 6 {
			err = keepChild(ctx, c, kind.Secret, f, f.Name, func(*corev1.Secret) {})
		}
		if f.Spec.A == 7 {
			err = keepChild(ctx, c, kind.ServiceAccount, f, f.Name, func(*corev1.ServiceAccount) {})
		}
		return errors.Join(err, copyForm("b")(ctx, c, f))
	})
	operator.Values = map[string][]any{"spec.a": {6, 7}, "spec.b": {6}, "spec.c": {}, "spec.d": {}}
	found := operator.Search(t).Findings
	require.Len(t, found, 2)
	require.Regexp(t, `probably with the same cause: .* spec.a changes from 7 to 5\n +replay: .*spec.a#2`, found[1].String())
	require.Contains(t, found[0].Replay, "spec.b")

	operator.Setup = ignoring(found[1])
	require.Len(t, operator.Search(t).Findings, 1)
}

func TestEditThatSwitchesAnotherOffDoesNotHideIt(t *testing.T) {
	operator := formOperator(t, func(ctx context.Context, c client.Client, f *form) error {
		return keepChild(ctx, c, kind.ConfigMap, f, f.Name, func(cm *corev1.ConfigMap) {
			if f.Spec.B != 5 {
				cm.Data = nil
			} else if cm.Data == nil {
				cm.Data = map[string]string{"a": fmt.Sprint(f.Spec.A)}
			}
		})
	})
	operator.Values = map[string][]any{"spec.a": {6}, "spec.b": {6}, "spec.c": {6}, "spec.d": {}}
	report := operator.Search(t)
	require.Len(t, report.Findings, 1)
	require.Contains(t, report.Findings[0].Replay, "spec.a")
	require.Equal(t, 3, report.Inputs)
}

func TestKnownInvalidWriteDoesNotSplitEdits(t *testing.T) {
	testenv.Long(t)
	operator := formOperator(t, func(ctx context.Context, c client.Client, f *form) error {
		_ = keepChild(ctx, c, kind.Secret, f, "Invalid", func(*corev1.Secret) {})
		return copyForm()(ctx, c, f)
	})
	report := operator.Search(t)
	require.Contains(t, report.String(), "no condition or event says so")
	require.Equal(t, formOperator(t, copyForm()).Search(t).Runs, report.Runs)
}

func TestInvalidWriteForAGuessedValueHasAReason(t *testing.T) {
	type spec struct {
		Flavor string `json:"flavor,omitempty"`
	}
	dishes := kind.Must(kind.Define[spec, greetingStatus]("example.com/v1", "Dish"))
	add := func(m *controller.Manager) error {
		cache := controller.InformerFor(m, dishes)
		reconcile := func(ctx context.Context, key controller.Key) (controller.Result, error) {
			if d, ok := cache.Get(key.Namespace, key.Name); ok {
				_, _ = client.For(m.Client(), kind.Secret).CreateOrUpdate(ctx, d.Namespace, d.Name, func(s *corev1.Secret) error {
					s.Labels = map[string]string{"flavor": strings.Repeat(d.Spec.Flavor, 64)}
					return controller.Own(d, s, dishes.Kind())
				})
			}
			return controller.Result{}, nil
		}
		_, err := controller.New(m, "dishes", controller.ReconcilerFunc(reconcile), controller.Config{}, controller.For(dishes))
		return err
	}
	operator := formOperator(t, nil)
	operator.Cluster.Kinds, operator.Main = []*kind.Kind{dishes.Kind()}, managertest.Controllers(controller.ManagerConfig{}, add)
	operator.Samples = []string{tempFile(t, "{apiVersion: example.com/v1, kind: Dish, metadata: {name: a}, spec: {}}")}
	require.Regexp(t, `spec.flavor: a generated value may be invalid .* create is rejected`, operator.Search(t).String())
}

func TestPrintedIgnoreCoversEditsThatShareARun(t *testing.T) {
	operator := formOperator(t, func(ctx context.Context, c client.Client, f *form) error {
		secrets := client.For(c, kind.Secret)
		_, err := secrets.CreateOrUpdate(ctx, f.Namespace, "a-first", func(*corev1.Secret) error { return nil })
		if f.Spec.A == 5 {
			if _, absent := secrets.Get(ctx, f.Namespace, "a-second"); absent != nil {
				return errors.Join(err, client.IgnoreNotFound(absent))
			}
			return errors.Join(err, secrets.Delete(ctx, f.Namespace, "a-second"))
		}
		_, other := secrets.CreateOrUpdate(ctx, f.Namespace, "a-second", func(*corev1.Secret) error { return nil })
		return errors.Join(err, other)
	})
	operator.Values = map[string][]any{"spec.a": {6}, "spec.b": {6}, "spec.c": {}, "spec.d": {}}
	found := operator.Search(t).Findings
	require.Len(t, found, 1)
	require.Contains(t, found[0].String(), "results of similar cases:\n      Secret default/a-second: was created for")
	operator.Setup = ignoring(found[0])
	report := operator.Search(t)
	require.Empty(t, report.Findings)
	require.Contains(t, report.String(), "without a visible effect, apart from what is ignored: ")
}

func TestAcceptedFindingSurvivesAnotherSample(t *testing.T) {
	operator := formOperator(t, copyForm("a"))
	operator.Values = map[string][]any{"spec.a": {6}, "spec.b": {}, "spec.c": {}, "spec.d": {}}
	operator.Explorer.Accepted = filepath.Join(t.TempDir(), "accepted.txt")
	t.Setenv("KEELSON_ACCEPT", "1")
	operator.Search(t)
	t.Setenv("KEELSON_ACCEPT", "")
	const sample = "{apiVersion: example.com/v1, kind: Form, metadata: {name: other}, spec: {a: 5, b: 5, c: 5, d: 5}}"
	operator.Samples = append(operator.Samples, tempFile(t, sample))
	require.Empty(t, operator.Search(t).Findings)
}

func TestSamplesMayHavePatches(t *testing.T) {
	dir := t.TempDir()
	for name, content := range map[string]string{
		"form.yaml":         "{apiVersion: example.com/v1, kind: Form, metadata: {name: a}, spec: {a: 5, b: 5, c: 5, d: 5}}",
		"json.yaml":         "- {op: remove, path: /a}",
		"kustomization.yml": "patchesJson6902: [{path: json.yaml}]",
	} {
		require.NoError(t, os.WriteFile(filepath.Join(dir, name), []byte(content), 0o600))
	}
	operator := formOperator(t, copyForm())
	operator.Samples, operator.Explorer.Only = []string{dir}, []string{"foreground"}
	require.Equal(t, 1, operator.Search(t).Inputs)
}
