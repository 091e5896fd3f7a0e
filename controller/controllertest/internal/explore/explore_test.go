package explore_test

import (
	"context"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"
	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/controller/controllertest"
	"github.com/keelson-dev/keelson/controller/controllertest/internal/explore"
)

// TestMutex makes two workers share a mutex during their requests, which stops the clock when one waits at the gate. The
// goroutines of that run are left behind, so this package cannot check for leaks.
func TestMutex(t *testing.T) {
	report := controllertest.Explorer{Only: []string{"delete-owned"}, Replays: -1}.Search(t, func(t *controllertest.T) {
		cp := controllertest.New(t)
		cp.Deploy(func(m *controller.Manager) error {
			var mu sync.Mutex
			parents := controller.InformerFor(m, kind.ConfigMap)
			_, err := controller.New(m, "secrets", controller.ReconcilerFunc(func(ctx context.Context, key controller.Key) (controller.Result, error) {
				mu.Lock()
				defer mu.Unlock()
				parent, ok := parents.Get(key.Namespace, key.Name)
				if !ok {
					return controller.Result{}, nil
				}
				secret := kind.Secret.New()
				secret.Namespace, secret.Name = key.Namespace, key.Name
				controller.SetOwner(parent, secret, kind.ConfigMap.Kind())
				if _, err := client.For(m.Client(), kind.Secret).Create(ctx, secret); !apierrors.IsAlreadyExists(err) {
					return controller.Result{}, err
				}
				return controller.Result{}, nil
			}), controller.Config{Workers: 2}, controller.For(kind.ConfigMap))
			return err
		})
		t.Step("create", func() {
			cp.Apply(`{apiVersion: v1, kind: ConfigMap, metadata: {name: a}}`)
			cp.Apply(`{apiVersion: v1, kind: ConfigMap, metadata: {name: b}}`)
			cp.Idle()
			controllertest.Get(cp, kind.Secret, "default", "b")
		})
	})
	require.Len(t, report.Findings, 1)
	require.Contains(t, report.String(), "Secret default/a: is missing")
	require.Contains(t, report.String(), "holds a mutex")
}

func TestMisuse(t *testing.T) {
	deploy := func(t testing.TB) {
		controllertest.New(t).Deploy(func(m *controller.Manager) error {
			controller.InformerFor(m, kind.Secret)
			return nil
		})
	}
	valid := func(t testing.TB) {
		deploy(t)
		explore.From(t).Step("nothing", func() {})
	}
	for want, c := range map[string]struct {
		cfg      explore.Config
		scenario func(testing.TB)
	}{
		`no fault class "crash"`:     {explore.Config{Skip: []string{"crash"}}, valid},
		"Quiet is -1ns":              {explore.Config{Quiet: -1}, valid},
		"want the line of a report":  {explore.Config{Replay: "restart@1"}, valid},
		`"restart" is not a fault`:   {explore.Config{Replay: "seed=1;restart"}, valid},
		"these faults do not occur":  {explore.Config{Replay: "seed=1;error@1:get Pod default/a#1"}, valid},
		"has no steps":               {explore.Config{}, deploy},
		"has no controllers":         {explore.Config{}, func(t testing.TB) { controllertest.New(t) }},
		"Step was called before New": {explore.Config{}, func(t testing.TB) { explore.From(t).Step("", func() {}) }},
	} {
		_, err := explore.Search(t, c.cfg, c.scenario, func(f *explore.Finding) { t.Error(f.Text) })
		require.ErrorContains(t, err, want)
	}
}
