package apiserver

import (
	"context"
	"errors"
	"net/http"
	"slices"
	"strings"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/apiserver/packed"
	"github.com/keelson-dev/keelson/internal/telemetry/tracing"
	"github.com/keelson-dev/keelson/store"
)

const (
	maxObjectBytes = 3 << 20 // kube-apiserver's limit on a request body
)

// Why a transaction did not happen.
var (
	errRaced   = errors.New("another writer was faster")
	errExists  = errors.New("the key exists")
	errClaimed = errors.New("a claim is taken")
)

// store writes an object: over old, or as a new one when old is nil. The object is given away. It answers the object
// as stored, which is old's when nothing differs.
func (c *call) store(ctx context.Context, old *entry, obj kind.Instance) (kind.Instance, error) {
	key := c.cache.key(obj.GetNamespace(), obj.GetName())
	obj.SetResourceVersion("")
	obj.SetSelfLink("")
	differs := old != nil && c.differsOnceRead(obj)
	obj, err := c.kind.Reread(obj)
	if err != nil {
		return nil, badRequest("%v", err)
	}
	if c.hold, err = c.cache.hold(ctx); err != nil {
		return nil, err
	}
	defer func() { c.hold = nil }()
	stored, raw, err := c.encode(ctx, old, obj, differs)
	if err != nil {
		return nil, err
	}
	size := len(raw)
	if raw == nil {
		size = packed.Size(old.raw)
	}
	if err := c.joint.weigh(c.place, size); err != nil {
		return nil, err
	}
	if raw == nil {
		if c.joint != nil { // the others are written only if it still is as it was
			if _, err := c.commit(ctx, key, old, c.transaction(key, old, stored)); err != nil {
				return nil, err
			}
		}
		return old.obj, nil
	}
	if c.req.DryRun {
		if err := c.rehearse(ctx, key, old, stored); err != nil {
			return nil, err
		}
		switch {
		case old != nil:
			obj.SetResourceVersion(old.obj.GetResourceVersion())
		case c.cache.get(key) != nil, c.cache.unreadAt(key) != nil:
			return nil, errExists
		}
		return c.readBack(ctx, obj, stored)
	}
	charge := c.cache.charge(key, stored, size)
	growth := charge - old.charged()
	if growth > 0 {
		if !c.server.quota.fits(growth) && c.prepaid(old, stored) && dropUpdaters(obj) {
			return c.store(ctx, old, obj)
		}
		if err := c.reserveSpace(ctx, old, stored, growth); err != nil {
			if isOverQuota(err) && obj.GetDeletionTimestamp() != nil && dropUpdaters(obj) {
				return c.store(ctx, old, obj)
			}
			return nil, err
		}
		defer c.server.quota.pending.Add(-growth)
	}
	lease, err := c.server.leaseFor(ctx, c.cache.kind)
	if err != nil {
		return nil, err
	}
	value := packed.Pack(raw)
	txn := c.transaction(key, old, stored)
	txn.Then = append(txn.Then, store.Op{Put: &store.PutRequest{Key: []byte(key), Value: value, Lease: lease}})
	txn.UseReserve = c.usesReserve(old, obj, growth)
	w := &written{obj: stored, value: value, kind: c.cache.kind, size: charge, cost: c.cost, version: c.nextVersion(old)}
	if c.hold == nil { // otherwise raw is not the encoding of stored, and the feed decodes it as on every other member
		c.server.sharing.share(stored, raw, false)
		c.server.feed.expect(key, w)
	}
	revision, err := c.commit(ctx, key, old, txn)
	if err != nil {
		c.server.feed.forget(key, w)
		return nil, err
	}
	w.finish(revision)
	if obj != stored {
		obj.SetResourceVersion(stored.GetResourceVersion())
	}
	return c.readBack(ctx, obj, stored)
}

// remove deletes an object. It answers the last state, at the revision of the deletion.
func (c *call) remove(ctx context.Context, old *entry) (kind.Instance, error) {
	if err := c.joint.weigh(c.place, packed.Size(old.raw)); err != nil {
		return nil, err
	}
	if c.req.DryRun {
		return old.obj, c.rehearse(ctx, old.key, old, nil)
	}
	txn := c.transaction(old.key, old, nil)
	txn.Then = append(txn.Then, store.Op{Delete: &store.DeleteRequest{Key: []byte(old.key)}})
	txn.UseReserve = true // for what is written beside it
	revision, err := c.commit(ctx, old.key, old, txn)
	if err != nil {
		return nil, err
	}
	return atRevision(old.obj, revision), nil
}

// rehearse has a dry run meet the others of its transaction: together they may be more than a quota has left, or want the same name.
func (c *call) rehearse(ctx context.Context, key string, old *entry, obj kind.Instance) error {
	if c.joint == nil {
		return nil
	}
	_, err := c.commit(ctx, key, old, c.transaction(key, old, obj))
	return err
}

// transaction begins a transaction that compares the object's version and moves its claims from old to obj, which is in the stored
// version.
func (c *call) transaction(key string, old *entry, obj kind.Instance) store.Txn {
	txn := store.Txn{Else: []store.Op{{Range: &store.RangeRequest{Key: []byte(key), KeysOnly: true}}}}
	unchanged := store.Compare{Key: []byte(key), Target: store.CompareMod, Op: store.Equal}
	if old != nil {
		unchanged.Number = old.rev
	}
	txn.Compares = append(txn.Compares, unchanged)
	for i := range c.beside {
		b := &c.beside[i]
		txn.Compares = append(txn.Compares, store.Compare{Key: []byte(b.key), Target: store.CompareMod, Op: store.Equal, Number: b.rev})
		txn.Then = append(txn.Then, b.put())
		txn.Else = append(txn.Else, store.Op{Range: &store.RangeRequest{Key: []byte(b.key), KeysOnly: true}})
	}
	txn.Then = append(txn.Then, c.ops...)
	holds := c.cache.kind.Claims
	if holds == nil {
		return txn
	}
	var had, wants []string
	if old != nil {
		before := old
		if old.stored != nil {
			before = old.stored
		}
		if had = c.mendedClaims; before != c.mended {
			had = holds(before.obj)
		}
	}
	if obj != nil {
		wants = slices.Compact(slices.Sorted(slices.Values(holds(obj))))
	}
	for _, claim := range slices.Compact(slices.Sorted(slices.Values(had))) {
		if !slices.Contains(wants, claim) {
			txn.Then = append(txn.Then, store.Op{Delete: &store.DeleteRequest{Key: claimKey(claim)}})
		}
	}
	c.claims = slices.DeleteFunc(wants, func(claim string) bool { return slices.Contains(had, claim) })
	for _, claim := range c.claims {
		txn.Compares = append(txn.Compares, store.Compare{Key: claimKey(claim), Target: store.CompareCreate, Op: store.Equal})
		txn.Then = append(txn.Then, store.Op{Put: &store.PutRequest{Key: claimKey(claim), Value: []byte(key)}})
	}
	return txn
}

// commit writes the object, or nothing when others have changed what the transaction depends on.
func (c *call) commit(ctx context.Context, key string, old *entry, txn store.Txn) (revision int64, err error) {
	defer func() {
		if err == nil && c.asked != nil && !c.req.DryRun && len(txn.Then) > 0 {
			c.asked.Written(revision)
		}
	}()
	fences, err := c.fences(ctx)
	if err != nil {
		return 0, err
	}
	if c.cache.retired.Load() { // or an object could be stored in a version that has been migrated since
		return 0, errRetired
	}
	for _, fence := range fences {
		txn.Compares = append(txn.Compares, store.Compare{Key: []byte(fence.key), Target: store.CompareMod, Op: store.Equal, Number: fence.rev})
		txn.Else = append(txn.Else, store.Op{Range: &store.RangeRequest{Key: []byte(fence.key), KeysOnly: true}})
	}
	if c.joint != nil {
		return c.joint.commit(ctx, &part{place: c.place, key: key, old: old, beside: c.beside, fences: fences, txn: txn})
	}
	res, err := c.server.commit(ctx, txn)
	if err != nil || res.Succeeded {
		return res.Revision, err
	}
	return 0, lost(old, c.beside, fences, res.Responses)
}

// commit runs a transaction and waits until the caches show its outcome, whichever it is.
func (s *Server) commit(ctx context.Context, txn store.Txn) (_ store.TxnResult, err error) {
	ctx, span := tracing.Child(ctx, s.tracer, "commit")
	defer func() { tracing.End(span, err) }()
	res, err := s.store.Txn(ctx, txn)
	if errors.Is(err, store.ErrLeaseNotFound) { // it ran out meanwhile, or was revoked
		s.forgetLease()
		return res, errRaced
	}
	if err != nil {
		return res, storeError(err)
	}
	if waiting := s.feed.wait(ctx, res.Revision); waiting != nil && !res.Succeeded {
		return res, waiting // what is stored is no failure, though the wait ended early
	}
	return res, nil
}

// lost tells why an object was not written, from what the store had in its place and in those of what would be written beside it.
func lost(old *entry, others []beside, fences []*entry, found []store.OpResult) error {
	stored := func(i int) int64 {
		if kvs := found[i].Range.KVs; len(kvs) > 0 {
			return kvs[0].ModRevision
		}
		return 0
	}
	switch {
	case old == nil && stored(0) != 0:
		return errExists
	case old != nil && stored(0) != old.rev:
		return errRaced
	}
	for i, b := range others {
		if stored(i+1) != b.rev {
			return errRaced
		}
	}
	for i, fence := range fences {
		if stored(len(others)+1+i) != fence.rev {
			return errRaced
		}
	}
	return errClaimed
}

// again reports whether a write that failed with err should be made again from the start, and else what the client
// hears. What the server has chosen, such as an address, it chooses anew; what the client wants stays taken.
func (c *call) again(ctx context.Context, err error) (bool, error) {
	switch {
	case ctx.Err() != nil:
		return false, ctx.Err()
	case errors.Is(err, errRaced):
		return true, nil
	case errors.Is(err, errClaimed):
		if len(c.claims) == 0 {
			return false, conflict(c.kind, c.req.Name, "another write of the same transaction wants a name that this object gives up")
		}
		if !slices.Equal(c.claims, c.refused) {
			c.refused = c.claims
			return true, nil
		}
		return false, status(http.StatusUnprocessableEntity, metav1.StatusReasonInvalid, "%s %q is invalid: only one object may hold %s, and another one does",
			c.kind.Name, c.req.Name, strings.Join(c.claims, ", "))
	}
	return false, err
}

// now is the time as objects carry it, in whole seconds.
func now() metav1.Time { return metav1.Now().Rfc3339Copy() }
