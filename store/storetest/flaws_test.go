package storetest_test

import (
	"context"
	"io"
	"testing"
	"time"

	"github.com/keelson-dev/keelson/internal/tests/testenv"
	"github.com/keelson-dev/keelson/store"
	"github.com/keelson-dev/keelson/store/storetest"
)

// flawed is a store with one flaw: a method ignores a part of its request, or loses a part of its result.
type flawed struct {
	storetest.Store
	flaw string
}

// drop zeroes a value if the store's flaw has that name.
func drop[T any](f flawed, name string, value *T) {
	if f.flaw == name {
		*value = *new(T)
	}
}

func (f flawed) context(ctx context.Context, method string) context.Context {
	if f.flaw == method+" context" {
		return context.WithoutCancel(ctx)
	}
	return ctx
}

func (f flawed) Range(ctx context.Context, req store.RangeRequest) (store.RangeResult, error) {
	drop(f, "Range End", &req.End)
	drop(f, "Range Limit", &req.Limit)
	drop(f, "Range KeysOnly", &req.KeysOnly)
	drop(f, "Range CountOnly", &req.CountOnly)
	drop(f, "Range SortBy", &req.SortBy)
	drop(f, "Range SortDescend", &req.SortDescend)
	drop(f, "Range MinModRevision", &req.MinModRevision)
	drop(f, "Range MaxModRevision", &req.MaxModRevision)
	drop(f, "Range MinCreateRevision", &req.MinCreateRevision)
	drop(f, "Range MaxCreateRevision", &req.MaxCreateRevision)
	res, err := f.Store.Range(f.context(ctx, "Range"), req)
	drop(f, "Range More", &res.More)
	return res, err
}

func (f flawed) Get(ctx context.Context, key []byte) (store.KV, bool, error) {
	kv, found, err := f.Store.Get(ctx, key)
	drop(f, "Get Lease", &kv.Lease)
	return kv, found, err
}

func (f flawed) Txn(ctx context.Context, txn store.Txn) (store.TxnResult, error) {
	drop(f, "Txn Else", &txn.Else)
	res, err := f.Store.Txn(f.context(ctx, "Txn"), txn)
	drop(f, "Txn Revision", &res.Revision)
	return res, err
}

func (f flawed) Put(ctx context.Context, req store.PutRequest) (store.PutResult, error) {
	drop(f, "Put Lease", &req.Lease)
	drop(f, "Put IgnoreLease", &req.IgnoreLease)
	drop(f, "Put IgnoreValue", &req.IgnoreValue)
	drop(f, "Put PrevKV", &req.PrevKV)
	return f.Store.Put(f.context(ctx, "Put"), req)
}

func (f flawed) Delete(ctx context.Context, req store.DeleteRequest) (store.DeleteResult, error) {
	drop(f, "Delete End", &req.End)
	drop(f, "Delete PrevKV", &req.PrevKV)
	return f.Store.Delete(f.context(ctx, "Delete"), req)
}

func (f flawed) Compact(ctx context.Context, revision int64) error {
	err := f.Store.Compact(f.context(ctx, "Compact"), revision)
	drop(f, "Compact error", &err)
	return err
}

func (f flawed) Status(ctx context.Context) (store.Status, error) {
	status, err := f.Store.Status(ctx)
	drop(f, "Status CompactRevision", &status.CompactRevision)
	return status, err
}

func (f flawed) Snapshot(ctx context.Context, w io.Writer) error {
	if f.flaw == "Snapshot write error" {
		w = ignoringErrors{w}
	}
	return f.Store.Snapshot(f.context(ctx, "Snapshot"), w)
}

type ignoringErrors struct{ io.Writer }

func (w ignoringErrors) Write(p []byte) (int, error) {
	_, _ = w.Writer.Write(p)
	return len(p), nil
}

func (f flawed) Watch(ctx context.Context, req store.WatchRequest) (*store.Watcher, error) {
	drop(f, "Watch End", &req.End)
	drop(f, "Watch PrevKV", &req.PrevKV)
	drop(f, "Watch NoPut", &req.NoPut)
	drop(f, "Watch NoDelete", &req.NoDelete)
	return f.Store.Watch(ctx, req)
}

func (f flawed) Grant(ctx context.Context, id int64, ttl time.Duration) (store.Lease, error) {
	drop(f, "Grant ID", &id)
	return f.Store.Grant(f.context(ctx, "Grant"), id, ttl)
}

func (f flawed) Revoke(ctx context.Context, id int64) (int64, error) {
	revision, err := f.Store.Revoke(f.context(ctx, "Revoke"), id)
	drop(f, "Revoke revision", &revision)
	return revision, err
}

func (f flawed) TimeToLive(ctx context.Context, id int64) (store.LeaseStatus, error) {
	status, err := f.Store.TimeToLive(ctx, id)
	drop(f, "TimeToLive Keys", &status.Keys)
	return status, err
}

func (f flawed) Leases(ctx context.Context) ([]int64, error) {
	ids, err := f.Store.Leases(ctx)
	drop(f, "Leases result", &ids)
	return ids, err
}

func TestSuiteCatchesWhatAStoreDrops(t *testing.T) {
	for _, flaw := range []string{
		"Range End", "Range Limit", "Range KeysOnly", "Range CountOnly", "Range SortBy", "Range SortDescend", "Range More", "Range context",
		"Range MinModRevision", "Range MaxModRevision", "Range MinCreateRevision", "Range MaxCreateRevision",
		"Get Lease", "Txn Else", "Txn Revision", "Txn context",
		"Put Lease", "Put IgnoreLease", "Put IgnoreValue", "Put PrevKV", "Put context", "Delete End", "Delete PrevKV", "Delete context",
		"Compact error", "Compact context", "Status CompactRevision", "Snapshot write error", "Snapshot context",
		"Watch End", "Watch PrevKV", "Watch NoPut", "Watch NoDelete",
		"Grant ID", "Grant context", "Revoke revision", "Revoke context", "TimeToLive Keys", "Leases result",
	} {
		t.Run(flaw, func(t *testing.T) {
			testenv.MustFail(t, func(t *testing.T) {
				storetest.Run(t, func(t *testing.T, cfg store.Config) (storetest.Store, error) {
					s, err := store.Open(t.Context(), cfg)
					return flawed{Store: s, flaw: flaw}, err
				})
			})
		})
	}
}
