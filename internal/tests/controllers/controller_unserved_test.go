package controllers_test

import (
	"context"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/runtime/schema"

	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/controller/controllertest"
)

func TestServedKindKeepsItsViewThrough404(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cp := controllertest.New(t)
		cp.Apply(`{apiVersion: v1, kind: ConfigMap, metadata: {name: kept, namespace: default}}`)
		var faults controllertest.Faults
		m, err := controller.NewManager(faults.Wrap(cp.Client), controller.ManagerConfig{EmptyIfUnserved: true})
		require.NoError(t, err)
		maps := controller.InformerFor(m, kind.ConfigMap)
		var running sync.WaitGroup
		defer running.Wait()
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		running.Go(func() { require.NoError(t, m.Run(ctx)) })
		require.NoError(t, maps.Wait(ctx))

		faults.Inject(controllertest.Fault{Err: apierrors.NewNotFound(schema.GroupResource{}, "")})
		require.Positive(t, faults.EndWatches(context.DeadlineExceeded))
		time.Sleep(time.Minute)
		_, ok := maps.Get("default", "kept")
		require.True(t, ok)
	})
}
