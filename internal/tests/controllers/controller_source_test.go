package controllers_test

import (
	"context"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/controller/controllertest"
)

func TestOwnsComparesGroupAndKind(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cp := controllertest.New(t)
		var reconciled sync.Map
		record := controller.ReconcilerFunc(func(_ context.Context, key controller.Key) (controller.Result, error) {
			reconciled.Store(key.Name, true)
			return controller.Result{}, nil
		})
		_, err := controller.New(cp.Manager, "owner", record, controller.Config{}, controller.Owns(kind.ConfigMap, kind.Deployment))
		require.NoError(t, err)
		cp.Start()
		for name, c := range map[string]struct {
			apiVersion string
			want       bool
		}{"same": {"apps/v1", true}, "older": {"apps/v1beta2", true}, "foreign": {"example.com/v1", false}, "core": {"v1", false}} {
			cp.Apply(`{apiVersion: v1, kind: ConfigMap, metadata: {name: ` + name + `,
  ownerReferences: [{apiVersion: ` + c.apiVersion + `, kind: Deployment, name: ` + name + `, uid: u, controller: true}]}}`)
			cp.Idle()
			_, got := reconciled.Load(name)
			require.Equal(t, c.want, got, name)
		}
	})
}
