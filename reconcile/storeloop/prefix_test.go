package storeloop_test

import (
	"context"
	"path"
	"strconv"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/reconcile"
	"github.com/keelson-dev/keelson/reconcile/storeloop"
	"github.com/keelson-dev/keelson/store"
	"github.com/keelson-dev/keelson/store/storetest"
)

func TestKeyThatIsStoredAndThenEnqueuedExists(t *testing.T) {
	check := func(t *testing.T, writer, reader *store.Store) {
		var absent atomic.Int32
		loop := run(t, func(_ context.Context, req reconcile.Request[string]) (reconcile.Result, error) {
			if !req.Exists {
				absent.Add(1)
			}
			return reconcile.Result{}, nil
		}, nil, storeloop.Prefix(reader, "/p/", path.Base))
		require.NoError(t, loop.WaitSynced(t.Context()))
		for n := range 200 {
			_, err := writer.Put(t.Context(), store.PutRequest{Key: []byte("/p/" + strconv.Itoa(n))})
			require.NoError(t, err)
			loop.Enqueue(strconv.Itoa(n))
		}
		require.NoError(t, loop.Idle(t.Context()))
		require.Zero(t, absent.Load())

		loop.Enqueue("never stored")
		require.NoError(t, loop.Idle(t.Context()))
		require.EqualValues(t, 1, absent.Load())
	}
	t.Run("one member", func(t *testing.T) {
		s := open(t)
		check(t, s, s)
	})
	t.Run("another member", func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			cluster := storetest.NewCluster(t, nil, "a", "b", "c")
			check(t, cluster.Member("a"), cluster.Member("b"))
		})
	})
}

func TestOnlyUnknownKeysWaitForAPartitionedMember(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := storetest.NewCluster(t, nil, "a", "b", "c")
		put(t, cluster.Member("b"), "/p/known")
		loop := start(t, nil, storeloop.Prefix(cluster.Member("a"), "/p/", path.Base))
		require.NoError(t, loop.Idle(t.Context()))
		cluster.Isolate("a")
		time.Sleep(30 * time.Second)
		put(t, cluster.Member("b"), "/p/new")
		for _, key := range []string{"new", "absent", "known"} {
			loop.Enqueue(key)
		}
		time.Sleep(time.Minute)
		require.Equal(t, "enqueued true", state(loop, "known"))
		require.Zero(t, loop.Status("new").Began)
		require.Zero(t, loop.Status("absent").Began)
		cluster.Heal()
		require.NoError(t, loop.Idle(t.Context()))
		require.Equal(t, "listed true", state(loop, "new"))
		require.Equal(t, "enqueued false", state(loop, "absent"))
	})
}
