package store_test

import (
	"context"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/store"
	"github.com/keelson-dev/keelson/store/storetest"
)

func TestWatchInitial(t *testing.T) {
	ctx := t.Context()
	s := storetest.Open(t, storetest.Memory, store.Config{})
	req := store.WatchRequest{Key: []byte("a/"), End: store.PrefixEnd([]byte("a/")), Initial: true}
	outside, err := s.Put(ctx, store.PutRequest{Key: []byte("b")})
	require.NoError(t, err)
	w, err := s.Watch(ctx, req)
	require.NoError(t, err)
	batch, err := w.Next(ctx)
	require.NoError(t, err)
	require.Equal(t, store.WatchBatch{Revision: outside.Revision, Initial: true}, batch)

	// Each watcher sees each key once, whenever it is opened.
	const keys = 50
	var watchers []*store.Watcher
	for i := range keys {
		written := make(chan error)
		go func() {
			_, err := s.Put(ctx, store.PutRequest{Key: fmt.Appendf(nil, "a/%02d", i)})
			written <- err
		}()
		w, err := s.Watch(ctx, req)
		require.NoError(t, err)
		require.NoError(t, <-written)
		watchers = append(watchers, w)
	}
	for _, w := range watchers {
		for seen, first := 0, true; seen < keys; first = false {
			batch, err := w.TryNext()
			require.NoError(t, err)
			require.Equal(t, first, batch.Initial)
			require.True(t, first || len(batch.Events) > 0)
			for _, e := range batch.Events {
				require.Equal(t, fmt.Sprintf("a/%02d", seen), string(e.KV.Key))
				seen++
			}
		}
	}

	req.RequireLeader = true
	w, err = s.Watch(ctx, req)
	require.NoError(t, err)
	require.NoError(t, w.Close())
	_, err = w.Next(ctx)
	require.ErrorIs(t, err, store.ErrClosed)
	for _, bad := range []store.WatchRequest{{Revision: 1}, {NoPut: true}} {
		bad.Key, bad.Initial = req.Key, true
		_, err := s.Watch(ctx, bad)
		require.ErrorIs(t, err, store.ErrInvalid)
	}
}

func TestWatchRequireLeader(t *testing.T) {
	for role, leader := range map[string]string{"leader": "a", "follower": "b"} {
		t.Run(role, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
				defer cancel()
				c := storetest.NewCluster(t, nil, "a", "b", "c")
				s, req := c.Member("a"), store.WatchRequest{Key: []byte("k"), RequireLeader: true}
				w, err := s.Watch(ctx, req)
				require.NoError(t, err)
				for _, next := range []string{"c", "a", leader} {
					require.NoError(t, s.TransferLeadership(ctx, next))
					time.Sleep(5 * time.Second)
				}
				last, err := w.TryNext()
				require.NoError(t, err, "a change of leader does not end a watch")

				c.Isolate("a")
				opened := make(chan error)
				go func() {
					_, err := s.Watch(ctx, req)
					opened <- err
				}()
				_, err = w.Next(ctx)
				require.ErrorIs(t, err, store.ErrNoLeader)
				require.ErrorIs(t, <-opened, store.ErrNoLeader)
				w.Progress()
				_, err = w.Next(ctx)
				require.ErrorIs(t, err, store.ErrNoLeader)
				req.Revision = last.Revision + 1
				_, err = s.Watch(ctx, req)
				require.ErrorIs(t, err, store.ErrNoLeader)

				_, err = c.Member("b").Put(ctx, store.PutRequest{Key: req.Key})
				require.NoError(t, err)
				c.Heal()
				require.NoError(t, s.Health(ctx).Err())
				w, err = s.Watch(ctx, req)
				require.NoError(t, err)
				missed, err := w.Next(ctx)
				require.NoError(t, err)
				require.Len(t, missed.Events, 1)
				c.Stop("a")
				_, err = w.Next(ctx)
				require.ErrorIs(t, err, store.ErrClosed)
			})
		})
	}
}
