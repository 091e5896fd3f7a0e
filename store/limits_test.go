package store_test

import (
	"bytes"
	"fmt"
	"runtime"
	"runtime/debug"
	"sync"
	"testing"
	"testing/synctest"
	"time"
	"weak"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/store"
)

const (
	mib = 1 << 20
	// smallMemory is a memory limit with a default quota of 64 MiB, and 16 MiB of history.
	smallMemory = 256 * mib
)

// withMemory calls open while the process has a memory limit.
func withMemory(limit int64, open func()) {
	defer debug.SetMemoryLimit(debug.SetMemoryLimit(limit))
	open()
}

func openSmall(t *testing.T, cfg store.Config) (s *store.Store) {
	t.Helper()
	var err error
	withMemory(smallMemory, func() { s, err = store.Open(t.Context(), cfg) })
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, s.Close()) })
	return s
}

func putSized(t *testing.T, s *store.Store, key any, size int) error {
	_, err := s.Put(t.Context(), store.PutRequest{Key: fmt.Append(nil, key), Value: make([]byte, size)})
	return err
}

// eachKindOfStore runs test in a bubble, with a store in memory, a durable one, and a follower among three members.
func eachKindOfStore(t *testing.T, cfg store.Config, test func(*testing.T, *store.Store)) {
	run := func(name string, open func(*testing.T) *store.Store) {
		t.Run(name, func(t *testing.T) { synctest.Test(t, func(t *testing.T) { test(t, open(t)) }) })
	}
	run("memory", func(t *testing.T) *store.Store { return openSmall(t, cfg) })
	run("durable", func(t *testing.T) *store.Store {
		durable := cfg
		durable.Dir, durable.MinFreeBytes = t.TempDir(), -1
		return openSmall(t, durable)
	})
	run("follower", func(t *testing.T) *store.Store {
		f := newFleet("a", "b", "c")
		t.Cleanup(func() { f.closeAll(t) })
		for _, p := range f.peers {
			f.open(t, p.Name, func(c *store.Config) { c.QuotaBytes, c.Retention = cfg.QuotaBytes, cfg.Retention })
		}
		if f.leader(t) == "a" {
			return f.members["b"]
		}
		return f.members["a"]
	})
}

func TestDefaultLimitOfHistory(t *testing.T) {
	for name, c := range map[string]struct {
		cfg     store.Config
		bounded bool
	}{
		"default":         {bounded: true},
		"Retention":       {cfg: store.Config{Retention: time.Hour}},
		"RetainRevisions": {cfg: store.Config{RetainRevisions: 100}},
		"no RetainBytes":  {cfg: store.Config{RetainBytes: -1}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := openSmall(t, c.cfg)
				for range 70 { // more than the default quota, which does not count history
					require.NoError(t, putSized(t, s, "k", mib))
				}
				time.Sleep(2 * time.Second)
				if c.bounded {
					require.InDelta(t, 15.5*mib, status(t, s).Bytes, 1.6*mib)
				} else {
					require.Zero(t, status(t, s).CompactRevision)
				}
				require.Empty(t, s.Health(t.Context()).Alarms)
			})
		})
	}
}

func TestDefaultQuota(t *testing.T) {
	s := openSmall(t, store.Config{})
	require.EqualValues(t, 64*mib, status(t, s).QuotaBytes)
	for i := range 63 {
		require.NoError(t, putSized(t, s, i, mib))
	}
	err := putSized(t, s, "more", mib)
	require.ErrorIs(t, err, store.ErrQuota)
	require.ErrorContains(t, err, "Config.QuotaBytes")
	require.NoError(t, putSized(t, s, 0, mib))
	require.Len(t, status(t, s).Alarms, 1, "an update does not show that there is space")

	_, err = s.Delete(t.Context(), store.DeleteRequest{Key: []byte("0")})
	require.NoError(t, err)
	require.Empty(t, status(t, s).Alarms)
	require.NoError(t, putSized(t, s, "more", mib))
}

// TestStoreLargerThanItsQuota reopens a store with less than it holds.
func TestStoreLargerThanItsQuota(t *testing.T) {
	for name, c := range map[string]struct{ quota, size int }{"default": {0, mib}, "explicit": {64_000, 1000}} {
		t.Run(name, func(t *testing.T) {
			ctx := t.Context()
			cfg := store.Config{Dir: t.TempDir(), MinFreeBytes: -1, QuotaBytes: 1 << 40}
			s := openSmall(t, cfg)
			for i := range 70 {
				require.NoError(t, putSized(t, s, 100+i, c.size))
			}
			require.NoError(t, s.Close())

			cfg.QuotaBytes = int64(c.quota)
			s = openSmall(t, cfg)
			require.EqualValues(t, 70, status(t, s).Keys)
			s.Disarm()
			health := s.Health(ctx)
			require.NoError(t, health.Err())
			require.Len(t, health.Alarms, 1)
			require.Regexp(t, `Config.QuotaBytes allows \d+.*: quota exceeded$`, health.Alarms[0])

			put := func(key string) store.Op {
				return store.Op{Put: &store.PutRequest{Key: []byte(key), Value: make([]byte, c.size)}}
			}
			remove := store.Op{Delete: &store.DeleteRequest{Key: []byte("101")}}
			txn := func(txn store.Txn) error {
				_, err := s.Txn(ctx, txn)
				return err
			}
			require.ErrorIs(t, putSized(t, s, "new", 1), store.ErrQuota)
			require.ErrorIs(t, putSized(t, s, 100, c.size+1), store.ErrQuota)
			require.ErrorIs(t, txn(store.Txn{Then: []store.Op{remove, remove, put("201"), put("202")}}), store.ErrQuota)
			require.NoError(t, txn(store.Txn{Then: []store.Op{remove, {Txn: &store.Txn{Then: []store.Op{put("201")}}}}}), "a rename")
			require.NoError(t, txn(store.Txn{Then: []store.Op{put("100")}, Else: []store.Op{put("new")}}))
			for range 20 {
				require.NoError(t, putSized(t, s, 100, c.size))
			}
			require.Less(t, status(t, s).CompactRevision, status(t, s).Revision-3, "watchers can still be a little behind")

			lease, err := s.Grant(ctx, 0, time.Hour)
			require.NoError(t, err)
			_, err = s.Put(ctx, store.PutRequest{Key: []byte("100"), IgnoreValue: true, Lease: lease.ID})
			require.NoError(t, err)
			_, err = s.Delete(ctx, store.DeleteRequest{Key: []byte("110"), End: []byte("130")})
			require.NoError(t, err)
			require.Empty(t, s.Health(ctx).Alarms)
			require.NoError(t, putSized(t, s, "new", c.size))
		})
	}
}

// TestHistoryGivesWayToTheQuota rewrites keys concurrently so that writes take each other's space.
func TestHistoryGivesWayToTheQuota(t *testing.T) {
	const quota = 20_000
	eachKindOfStore(t, store.Config{QuotaBytes: quota}, func(t *testing.T, s *store.Store) {
		const writers, rounds = 8, 20
		for range rounds {
			results := make(chan error, writers)
			var writing sync.WaitGroup
			for i := range writers {
				writing.Go(func() { results <- putSized(t, s, i, 1000) })
			}
			writing.Wait()
			for range writers {
				require.NoError(t, <-results)
			}
			require.LessOrEqual(t, status(t, s).Bytes, int64(quota))
		}
		require.EqualValues(t, 1+writers*rounds, status(t, s).Revision, "each write is applied once")
		require.Empty(t, status(t, s).Alarms)
	})
}

func TestQuotaWaitsForAnExplicitRetention(t *testing.T) {
	eachKindOfStore(t, store.Config{QuotaBytes: 20_000, Retention: time.Second}, func(t *testing.T, s *store.Store) {
		for range 3 {
			var err error
			for i := 0; err == nil; i++ {
				require.Less(t, i, 1000)
				err = putSized(t, s, "k", 5000)
			}
			require.ErrorIs(t, err, store.ErrQuota)
			require.ErrorContains(t, err, "Config.Retention")
			require.ErrorContains(t, err, "Compact")
			require.NotEmpty(t, status(t, s).Alarms)

			time.Sleep(3 * time.Second)
			require.Empty(t, status(t, s).Alarms)
			require.NoError(t, putSized(t, s, "k", 5000))
		}
	})
}

func TestQuotaKeepsExplicitRevisions(t *testing.T) {
	s := openSmall(t, store.Config{QuotaBytes: 20_000, RetainRevisions: 10})
	for range 50 {
		require.NoError(t, putSized(t, s, "k", 1000))
	}
	require.ErrorIs(t, putSized(t, s, "k", 10_000), store.ErrQuota)
	require.Equal(t, status(t, s).Revision-10, status(t, s).CompactRevision)
}

// TestEmptiedStoreAcceptsWrites deletes keys whose tombstones are as large as they were, and which no compaction can discard yet.
func TestEmptiedStoreAcceptsWrites(t *testing.T) {
	eachKindOfStore(t, store.Config{QuotaBytes: 5000}, func(t *testing.T, s *store.Store) {
		for i := 0; putSized(t, s, i, 0) == nil; i++ {
			require.Less(t, i, 100)
		}
		_, err := s.Delete(t.Context(), store.DeleteRequest{Key: []byte{0}, End: []byte{0}})
		require.NoError(t, err)
		require.NoError(t, putSized(t, s, "a", 2000))
		require.NoError(t, putSized(t, s, "b", 2000))
		require.LessOrEqual(t, status(t, s).Bytes, int64(5000))
	})
}

// TestMembersWithDifferentLimits has a leader without limits, as those of earlier releases are, and followers with different ones.
func TestMembersWithDifferentLimits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFleet("a", "b", "c")
		defer f.closeAll(t)
		f.open(t, "a", func(c *store.Config) { c.QuotaBytes, c.Retention = 0, -1 })
		withMemory(smallMemory, func() { f.open(t, "b", func(c *store.Config) { c.Retention = 0 }) })
		f.open(t, "c", func(c *store.Config) { c.QuotaBytes, c.Retention = 1000, 0 })
		if leader := f.leader(t); leader != "a" {
			require.NoError(t, f.members[leader].TransferLeadership(t.Context(), "a"))
		}
		f.until(t, "a leads", func() bool { return f.leader(t) == "a" })

		for range 40 {
			require.NoError(t, putSized(t, f.members["a"], "k", mib))
		}
		time.Sleep(3 * time.Second)
		require.Less(t, status(t, f.members["b"]).Bytes, int64(38*mib))

		require.ErrorIs(t, putSized(t, f.members["c"], "new", 1), store.ErrQuota)
		require.NoError(t, putSized(t, f.members["b"], "new", 1))
		require.NoError(t, putSized(t, f.members["c"], "k", mib))
		f.same(t)
	})
}

// TestCompactFreesMemory keeps every kind of result, while the watch log keeps its newest event.
func TestCompactFreesMemory(t *testing.T) {
	eachKindOfStore(t, store.Config{}, func(t *testing.T, s *store.Store) {
		ctx, key := t.Context(), []byte("k")
		req := store.PutRequest{Key: key, Value: bytes.Repeat(key, 1000), PrevKV: true}
		var discarded []weak.Pointer[byte]
		for range 5 {
			_, err := s.Put(ctx, req)
			require.NoError(t, err)
			kv, _, err := s.Get(ctx, key)
			require.NoError(t, err)
			discarded = append(discarded, weak.Make(&kv.Value[0]))
		}
		_, err := s.Put(ctx, req)
		require.NoError(t, err)

		put, err := s.Put(ctx, req)
		require.NoError(t, err)
		txn, err := s.Txn(ctx, store.Txn{Then: []store.Op{{Put: &req}, {Range: &store.RangeRequest{Key: key}}}})
		require.NoError(t, err)
		kv, _, err := s.Get(ctx, key)
		require.NoError(t, err)
		kept := []any{put, txn, kv}
		for _, watch := range []store.WatchRequest{{Key: key, Initial: true}, {Key: key, Revision: put.Revision, PrevKV: true}} {
			w, err := s.Watch(ctx, watch)
			require.NoError(t, err)
			batch, err := w.Next(ctx)
			require.NoError(t, err)
			require.NotEmpty(t, batch.Events)
			kept = append(kept, batch, w)
			defer w.Close()
		}

		require.NoError(t, s.Compact(ctx, txn.Revision))
		synctest.Wait()
		runtime.GC()
		for i, value := range discarded {
			require.True(t, value.Value() == nil, "version %d is still in memory", i+1)
		}
		runtime.KeepAlive(kept)
	})
}

// TestCompactFreesDeletedValues compacts at the revision of a deletion, whose events stay available and had the values as PrevKV.
func TestCompactFreesDeletedValues(t *testing.T) {
	ctx, all := t.Context(), []byte{0}
	s := openSmall(t, store.Config{Retention: -1})
	var value weak.Pointer[byte]
	const keys = 20
	for i := range keys {
		require.NoError(t, putSized(t, s, i, mib))
		kv, _, err := s.Get(ctx, fmt.Append(nil, i))
		require.NoError(t, err)
		value = weak.Make(&kv.Value[0])
	}
	w, err := s.Watch(ctx, store.WatchRequest{Key: all, End: all, PrevKV: true})
	require.NoError(t, err)
	deleted, err := s.Delete(ctx, store.DeleteRequest{Key: all, End: all})
	require.NoError(t, err)
	batch, err := w.Next(ctx)
	require.NoError(t, err)
	require.Len(t, batch.Events, keys)
	require.Len(t, batch.Events[0].PrevKV.Value, mib)
	require.NoError(t, w.Close()) // an open watcher holds its last batch

	require.NoError(t, s.Compact(ctx, deleted.Revision))
	runtime.GC()
	require.True(t, value.Value() == nil, "the value is still in memory")
}
