package managertest_test

import (
	"context"
	"errors"
	"net"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/go-logr/logr"
	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/controller/controllertest/managertest"
)

// errDial has only the text of the error, as those of many controllers do.
var errDial = errors.New("configure: " + (&net.OpError{Op: "dial", Net: "tcp", Err: errors.New("network is unreachable")}).Error())

func TestSearchContinuesWithoutTheApplication(t *testing.T) {
	operator := formOperator(t, func(ctx context.Context, c client.Client, f *form) error {
		if f.Spec.B == 6 {
			panic("six")
		}
		return errors.Join(copyForm("a")(ctx, c, f), errDial) // it may be waiting for the application before it applies a
	})
	operator.Values = map[string][]any{"spec.a": {6}, "spec.b": {6}, "spec.c": {}, "spec.d": {}}
	report := operator.Search(t)
	require.Len(t, report.Findings, 1, report)
	require.Equal(t, "panic", report.Findings[0].Check)
	require.Contains(t, report.String(), "cannot connect to its application")
}

func TestConnectionErrorIsAFindingIfTheSamplesConnect(t *testing.T) {
	operator := formOperator(t, func(ctx context.Context, c client.Client, f *form) error {
		if f.Spec.A == 6 {
			return errDial
		}
		return copyForm()(ctx, c, f)
	})
	operator.Values = map[string][]any{"spec.a": {6}, "spec.b": {}, "spec.c": {}, "spec.d": {}}
	report := operator.Search(t)
	require.Len(t, report.Findings, 1, report)
	require.Equal(t, "errors", report.Findings[0].Check)
}

func TestFinalizerMayWaitForTheApplication(t *testing.T) {
	for cleanupErr, want := range map[error][]string{errDial: nil, nil: {"finalizer"}} {
		add := func(m *controller.Manager) error {
			cache := controller.InformerFor(m, forms)
			reconcile := func(ctx context.Context, key controller.Key) (controller.Result, error) {
				if f, ok := cache.Get(key.Namespace, key.Name); !ok || f.DeletionTimestamp != nil {
					return controller.Result{}, cleanupErr
				}
				_, err := client.For(m.Client(), forms).Mutate(ctx, key.Namespace, key.Name, func(f *form) error {
					if !slices.Contains(f.Finalizers, "example.com/form") {
						f.Finalizers = append(f.Finalizers, "example.com/form")
					}
					return nil
				})
				return controller.Result{}, errors.Join(err, errDial)
			}
			_, err := controller.New(m, "forms", controller.ReconcilerFunc(reconcile), controller.Config{}, controller.For(forms))
			return err
		}
		operator := formOperator(t, nil)
		operator.Main, operator.Explorer.Only = managertest.Controllers(controller.ManagerConfig{}, add), []string{"foreground", "restart"}
		report := operator.Search(t)
		var checks []string
		for _, f := range report.Findings {
			checks = append(checks, f.Check)
		}
		require.Equal(t, want, checks, report)
	}
}

// TestControllerMayLookUpNames shows its fault only if no earlier test has looked up a name.
func TestControllerMayLookUpNames(t *testing.T) {
	resolver := &net.Resolver{PreferGo: true, Dial: func(context.Context, string, string) (net.Conn, error) { return nil, errDial }}
	operator := formOperator(t, func(ctx context.Context, c client.Client, f *form) error {
		_, err := resolver.LookupHost(ctx, "form.default.svc.invalid.")
		return errors.Join(copyForm()(ctx, c, f), err)
	})
	operator.Explorer.Only = []string{"foreground"}
	report := operator.Search(t)
	require.Empty(t, report.Findings)
	require.Contains(t, report.String(), "lookup form.default.svc.invalid.")
}

func TestOtherControllersMayWaitForTheApplication(t *testing.T) {
	type secrets = client.Typed[*corev1.Secret]
	for want, depend := range map[int]func(context.Context, secrets) error{
		0: func(context.Context, secrets) error { return errors.New("no instance is ready") },
		1: func(ctx context.Context, c secrets) error {
			_, err := c.CreateOrUpdate(ctx, "default", "Invalid", func(*corev1.Secret) error { return nil })
			return err
		},
	} {
		operator := formOperator(t, func(ctx context.Context, c client.Client, f *form) error {
			if f.Name == "a" {
				return errors.Join(copyForm()(ctx, c, f), errDial)
			}
			return depend(ctx, client.For(c, kind.Secret))
		})
		const other = "{apiVersion: example.com/v1, kind: Form, metadata: {name: b}, spec: {a: 5, b: 5, c: 5, d: 5}}"
		operator.Samples, operator.Explorer.Only = append(operator.Samples, tempFile(t, other)), []string{"foreground"}
		report := operator.Search(t)
		require.Len(t, report.Findings, want, report)
	}
}

func TestHotLoopShowsTheError(t *testing.T) {
	operator := formOperator(t, func(ctx context.Context, c client.Client, f *form) error {
		_, err := client.For(c, forms).Mutate(ctx, f.Namespace, f.Name, func(f *form) error {
			f.Spec.A++
			return nil
		})
		return errors.Join(err, errDial)
	})
	report := operator.Search(t)
	require.Len(t, report.Findings, 1, report)
	require.Equal(t, "writes", report.Findings[0].Check)
	require.Contains(t, report.Findings[0].String(), errDial.Error())
}

func TestChangeMayWaitForTheApplication(t *testing.T) {
	for logged, want := range map[error]int{errDial: 0, errors.New("other"): 1} {
		var logger atomic.Pointer[logr.Logger]
		operator := formOperator(t, func(ctx context.Context, c client.Client, f *form) error {
			if f.Generation > 1 {
				logger.Load().Error(logged, "cannot drain the instance")
			}
			return copyForm("a")(ctx, c, f)
		})
		main := operator.Main
		operator.Main = func(ctx context.Context, p managertest.Process) error {
			logger.Store(&p.Logger)
			return main(ctx, p)
		}
		operator.Values = map[string][]any{"spec.a": {6}, "spec.b": {}, "spec.c": {}, "spec.d": {}}
		report := operator.Search(t)
		require.Len(t, report.Findings, want, report)
		require.Equal(t, want == 0, strings.Contains(report.String(), "spec.a: the controller cannot connect"), report)
	}
}
