package apiserver

import (
	"context"
	"errors"
	"net/http"
	"sync/atomic"

	"go.uber.org/zap"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/apiserver/internal/objectmeta"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/host/heapsize"
	"github.com/keelson-dev/keelson/internal/private"
	"github.com/keelson-dev/keelson/store"
)

// The overheads that the storage quota charges in addition to encoded and decoded sizes. Leases and finalizers pay in advance, so that an
// election or the removal of a finalizer never makes an object larger, even though it may add a field manager.
const (
	keyBytes       = 384  // for the store's version, index and event of any key
	objectBytes    = 1024 // for those, the cache's entry, indexes and event, and the controllers' records
	finalizerBytes = 1024
	leaseBytes     = 4096 // a Lease is charged this much at least
)

// storageQuota accounts for the memory that the store's current content takes, here and in the caches. History is bounded separately, so
// a deletion frees its space at once. Every server of a cluster counts the same data and checks its own writes.
type storageQuota struct {
	limit   atomic.Int64 // 0 means none
	used    atomic.Int64
	pending atomic.Int64 // the growth of writes that were admitted and have not reached the caches
	warned  atomic.Bool

	others map[string]int64 // the sizes of keys that no cache has; owned by the feed
}

// SetStorageQuota limits StorageUsed from now on; 0, the default, means no limit. A write that would exceed it gets 507, unless it is one
// of those that keep a cluster alive and let it delete objects. See docs/limits.md.
func (s *Server) SetStorageQuota(bytes int64) {
	s.quota.limit.Store(max(0, bytes))
	s.warnOfQuota()
}

// StorageUsed estimates the bytes of memory that the store's current content takes: each object counts in its encoded and in its decoded
// form. It is valid once the server is ready.
func (s *Server) StorageUsed() int64 { return s.quota.used.Load() }

// warnOfQuota logs when 80% of the quota is used, and again only after usage has fallen below 70%.
func (s *Server) warnOfQuota() {
	q := &s.quota
	switch used, limit := q.used.Load(), q.limit.Load(); {
	case limit == 0 || used < limit/10*7:
		q.warned.Store(false)
	case used >= limit/10*8 && !q.warned.Swap(true):
		s.log.Warn("the storage quota is nearly used up: delete objects, give every control plane more memory, or raise Config.StorageQuota",
			zap.Int64("usedBytes", used), zap.Int64("quotaBytes", limit))
	}
}

// reserveSpace admits a write that adds growth bytes, which must be positive. Unless it fails, subtract them from pending after the write.
func (c *call) reserveSpace(ctx context.Context, old *entry, obj kind.Instance, growth int64) error {
	q := &c.server.quota
	limit := q.limit.Load()
	if limit == 0 {
		q.pending.Add(growth)
		return nil
	}
	if q.take(growth, limit) {
		return nil
	}
	allowed := limit
	switch c.reserveFor(old, obj, growth) {
	case unlimitedReserve:
		q.pending.Add(growth)
		return nil
	case joinReserve:
		allowed += limit / 4
	case adminReserve:
		allowed += limit / 8
	case controllerReserve:
		allowed += limit / 16
	}
	if _, err := c.server.feed.current(ctx); err != nil { // another member may have freed space
		return err
	}
	if q.take(growth, allowed) {
		return nil
	}
	if old == nil && c.cache.get(c.cache.key(obj.GetNamespace(), obj.GetName())) != nil { // callers that ensure an object rely on this
		return errExists
	}
	setBy := ""
	if source := private.Of(c.server).QuotaSource.Load(); source != nil && *source != "" {
		setBy = "; the quota is set by " + *source
	}
	return status(http.StatusInsufficientStorage, "InsufficientStorage",
		"storage quota exceeded: the cluster's data takes %d of %d bytes of memory, and this write needs %d more%s: "+
			"delete objects, give every control plane more memory, or raise Config.StorageQuota", q.used.Load(), limit, growth, setBy)
}

func isOverQuota(err error) bool {
	failure, ok := errors.AsType[*apierrors.StatusError](err)
	return ok && failure.ErrStatus.Code == http.StatusInsufficientStorage
}

// dropUpdaters removes the managed fields of updates, and reports whether there were any. That leaves a terminating object space for the
// writes that its operator needs to finish. The managed fields of applies stay, because an apply removes only a finalizer that it manages.
func dropUpdaters(obj kind.Instance) bool {
	entries := objectmeta.ManagedFields(obj)
	var applied []metav1.ManagedFieldsEntry
	for _, e := range entries {
		if e.Operation == metav1.ManagedFieldsOperationApply {
			applied = append(applied, e)
		}
	}
	obj.SetManagedFields(applied)
	return len(applied) < len(entries)
}

func (q *storageQuota) fits(growth int64) bool {
	limit := q.limit.Load()
	return limit == 0 || q.used.Load()+q.pending.Load()+growth <= limit
}

func (q *storageQuota) take(growth, allowed int64) bool {
	if q.pending.Add(growth)+q.used.Load() <= allowed {
		return true
	}
	q.pending.Add(-growth)
	return false
}

// setOther accounts for a key that no cache has. kv is nil if the key was deleted, or a cache has it now.
func (q *storageQuota) setOther(key string, kv *store.KV) {
	growth := -q.others[key]
	if kv == nil {
		delete(q.others, key)
	} else {
		q.others[key] = keyBytes + int64(2*len(key)+len(kv.Value))
		growth += q.others[key]
	}
	q.used.Add(growth)
}

// recount adds everything up again, after caches were filled or retired.
func (q *storageQuota) recount(now *served) {
	var used int64
	for _, size := range q.others {
		used += size
	}
	for _, c := range now.caches {
		used += c.bytes.Load()
	}
	q.used.Store(used)
}

// charge returns what an object without a resourceVersion counts towards the storage quota. encoded is its stored size before
// compression, which a client could otherwise defeat in an update. The key is held by the store and by the cache.
func (c *cache) charge(key string, obj kind.Instance, encoded int) int64 {
	size := heapsize.Of(obj)*max(1, c.copies) + int64(objectBytes+2*len(key)+encoded+finalizerBytes*len(obj.GetFinalizers()))
	if c.kind.Is(kind.Lease.Kind()) {
		return max(size, leaseBytes)
	}
	if c.kind.Prepaid != nil {
		prepaid, _ := c.kind.Prepaid(obj, nil)
		size += prepaid
	}
	return size
}

// charged returns what an entry, which may be nil, counts towards the storage quota.
func (e *entry) charged() int64 {
	switch {
	case e == nil:
		return 0
	case e.stored != nil:
		return e.stored.size
	case e.obj == nil:
		return objectBytes + int64(len(e.raw))
	}
	return e.size
}

// grow records a change in the size of the cache's objects.
func (c *cache) grow(bytes int64) {
	c.bytes.Add(bytes)
	c.server.quota.used.Add(bytes)
}
