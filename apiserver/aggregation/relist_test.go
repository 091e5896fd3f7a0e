package aggregation_test

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/apiserver"
	"github.com/keelson-dev/keelson/apiserver/aggregation"
	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/builtin"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/wire"
	"github.com/keelson-dev/keelson/controller/controllertest"
	"github.com/keelson-dev/keelson/store"
)

func TestAPIServiceDeletedBetweenWatches(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		st, err := store.Open(t.Context(), store.Config{})
		require.NoError(t, err)
		defer func() { require.NoError(t, st.Close()) }()
		s, err := apiserver.New(st, apiserver.Config{Kinds: append(builtin.Kinds(), aggregation.Type().Kind())})
		require.NoError(t, err)
		admin := s.Client(authn.System("admin"))
		var faults controllertest.Faults
		var served atomic.Bool
		c, err := aggregation.New(faults.Wrap(admin), aggregation.Config{Versions: s.Versions, Publish: func(all []wire.Delegate) {
			served.Store(slices.ContainsFunc(all, func(d wire.Delegate) bool { return d.Group == "far.example.com" }))
		}})
		require.NoError(t, err)
		var running sync.WaitGroup
		defer running.Wait()
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		running.Go(func() { require.NoError(t, s.Run(ctx)) })
		running.Go(func() { require.NoError(t, c.Run(ctx)) })

		_, err = client.Apply(ctx, admin, s.Kinds(), []byte(`
---
{apiVersion: apiregistration.k8s.io/v1, kind: APIService, metadata: {name: v1.far.example.com},
  spec: {group: far.example.com, version: v1, groupPriorityMinimum: 1, versionPriority: 1, insecureSkipTLSVerify: true, service: {namespace: default, name: far}}}`))
		require.NoError(t, err)
		time.Sleep(5 * time.Second)
		require.True(t, served.Load())

		require.Positive(t, faults.EndWatches(context.DeadlineExceeded))
		synctest.Wait()
		require.NoError(t, client.For(admin, aggregation.Type()).Delete(ctx, "", "v1.far.example.com"))
		time.Sleep(5 * time.Second)
		require.False(t, served.Load())
	})
}
