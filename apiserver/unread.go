package apiserver

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/validation/field"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/private"
	"github.com/keelson-dev/keelson/store"
)

// verbIgnoreReadErrors is the verb that a user needs in addition to delete, as upstream, to delete an object that can't be read.
const verbIgnoreReadErrors client.Verb = "unsafe-delete-ignore-read-errors"

var ignoreReadError = field.NewPath("ignoreStoreReadErrorWithClusterBreakingPotential")

// failure records why a value in the store can't be read.
type failure struct {
	key string
	rev int64
	err error
}

// awaited reports whether an object could not be read because it must be converted by a webhook, which may be back soon. A Go conversion
// would just fail again.
func (c *cache) awaited(err error) bool {
	return errors.Is(err, kind.ErrUnconverted) && c.kind.IsDynamic()
}

func (f failure) Error() string {
	return fmt.Sprintf("%s, as stored at revision %d, can't be read: %v", f.key, f.rev, f.err)
}

func (c *cache) unreadAt(key string) *entry {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.unread[key]
}

// noteUnread applies the changes of a revision to unread. The caller holds mu.
func (c *cache) noteUnread(puts, gone []*entry) {
	concerned := func(e *entry) bool { return c.unread[e.key] != nil || (e.obj == nil && e.rev != 0) }
	if !slices.ContainsFunc(puts, concerned) && !slices.ContainsFunc(gone, concerned) {
		return
	}
	unread := maps.Clone(c.unread)
	for _, e := range puts {
		c.grow(-unread[e.key].charged())
		delete(unread, e.key)
	}
	for _, e := range gone {
		c.grow(-unread[e.key].charged())
		if delete(unread, e.key); e.rev != 0 {
			unread[e.key] = e
			c.grow(e.charged())
		}
	}
	c.unread = unread
}

// revive retries the objects that could not be read. That is worthwhile for webhook conversion, since the webhook was not called before.
// The objects enter the cache without an event: while they are missing, no list or watch that would include them can begin, and older
// watches have ended with the former version.
func (c *cache) revive(ctx context.Context, unread []*entry) []failure {
	var failed []failure
	var read []*entry
	for _, was := range unread {
		e, err := c.decode(ctx, &store.KV{Key: []byte(was.key), Value: was.raw, ModRevision: was.rev})
		if err == nil {
			read = append(read, e)
			continue
		}
		failed = append(failed, failure{was.key, was.rev, err})
		if c.awaited(err) { // the others would wait for the same webhook
			break
		}
	}
	if len(read) == 0 {
		return failed
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	left := maps.Clone(c.unread)
	for _, e := range read {
		if was := left[e.key]; was != nil && was.rev == e.rev { // else it was written meanwhile, or another goroutine has revived it
			delete(left, e.key)
			c.grow(e.size - was.charged())
			c.tree.ReplaceOrInsert(e)
			c.index.replace(nil, e)
			c.counts.replace(nil, e)
			c.objects[e.key] = e
			c.snapshot, c.snapshotIndex = nil, nil
		}
	}
	c.unread = left
	return failed
}

// missing returns why the cache does not have the named object, which may be readable by now.
func (c *call) missing(ctx context.Context) (*entry, error) {
	key := c.cache.key(c.req.Namespace, c.req.Name)
	if was := c.cache.unreadAt(key); was != nil {
		if failed := c.cache.revive(ctx, []*entry{was}); len(failed) > 0 {
			if e := c.unconverted(was, failed[0].err); e != nil {
				return e, c.readHeldClaims(ctx, e)
			}
			return nil, c.unreadable(ctx, failed[0])
		}
	}
	if e := c.cache.get(key); e != nil {
		return e, nil
	}
	return nil, notFound(c.kind, c.req.Name)
}

// unconverted returns an object whose conversion fails to a caller that asks for its stored version, so that the caller can inspect and
// repair it. It returns nil for other versions.
func (c *call) unconverted(was *entry, failed error) *entry {
	if !errors.Is(failed, kind.ErrUnconverted) || c.kind.Hub == nil {
		return nil
	}
	obj, err := c.kind.Decode(was.raw)
	if err != nil {
		return nil
	}
	if c.kind.Default != nil {
		c.kind.Default(obj)
	}
	obj.SetResourceVersion(client.FormatRevision(was.rev))
	e := &entry{key: was.key, rev: was.rev, raw: was.raw, former: c.kind}
	e.remember(c.kind, obj)
	return e
}

// readHeldClaims prepares a write of an unconverted object, which Strategy.Claims cannot read.
func (c *call) readHeldClaims(ctx context.Context, e *entry) (err error) {
	if c.cache.kind.Claims != nil && writes(c.req.Verb) {
		c.mended = e
		c.mendedClaims, err = c.claimsHeldBy(ctx, e.key)
	}
	return err
}

// claimsHeldBy returns the claims that the store has for the object with a key.
func (c *call) claimsHeldBy(ctx context.Context, key string) (names []string, _ error) {
	all, err := c.server.store.Range(ctx, store.RangeRequest{Key: []byte(claims), End: store.PrefixEnd([]byte(claims))})
	if err != nil {
		return nil, storeError(err)
	}
	for _, claim := range all.KVs {
		if string(claim.Value) == key {
			names = append(names, string(claim.Key[len(claims):]))
		}
	}
	return names, nil
}

// whole returns a view for a list. It fails if an object that may belong to the list can't be read.
func (c *call) whole(ctx context.Context, sel *selector) (view, error) {
	v, failed := c.revived(ctx, sel)
	if len(failed) > 0 {
		return v, c.unreadableList(ctx, failed)
	}
	return v, nil
}

// readable returns a view for watches, which skip corrupt objects: otherwise one such object would stop every controller. An object that
// only waits for its conversion is not skipped, because watchers would not learn of it later. Nor does a control plane skip one in a
// version that it lacks: the object is intact, and the watcher can get it from another member.
func (c *call) readable(ctx context.Context, sel *selector) (view, error) {
	v, failed := c.revived(ctx, sel)
	if n := len(failed); n > 0 && c.cache.awaited(failed[n-1].err) {
		return v, c.unreadableList(ctx, failed[n-1:])
	}
	if len(failed) > 0 && private.Of(&c.server.cfg).PublishesKinds && c.cache.checkVersions() != nil {
		return v, c.unreadableList(ctx, failed)
	}
	return v, nil
}

// revived returns a view of the cache after retrying the unreadable objects that may belong to the call's collection.
func (c *call) revived(ctx context.Context, sel *selector) (view, []failure) {
	v := c.cache.view()
	if len(v.unread) == 0 {
		return v, nil
	}
	scope, end := c.cache.scope(c.req.Namespace), "/"+sel.name
	var unread []*entry
	for key, e := range v.unread {
		if strings.HasPrefix(key, scope) && (sel.name == "" || strings.HasSuffix(key, end)) {
			unread = append(unread, e)
		}
	}
	if len(unread) == 0 {
		return v, nil
	}
	slices.SortFunc(unread, func(a, b *entry) int { return cmp.Compare(a.key, b.key) })
	failed := c.cache.revive(ctx, unread)
	return c.cache.view(), failed
}

// unreadable returns the error for a request for one object that can't be read.
func (c *call) unreadable(ctx context.Context, f failure) error {
	if ctx.Err() != nil {
		return ctx.Err()
	}
	if c.req.Verb == client.Delete {
		f.err = fmt.Errorf("%w (it can be deleted with %s)", f.err, ignoreReadError)
	}
	return apierrors.NewInternalError(f)
}

// unreadableList returns the error for a request for a collection with such objects. Its code, reason and causes match upstream's.
func (c *call) unreadableList(ctx context.Context, failed []failure) error {
	if ctx.Err() != nil {
		return ctx.Err()
	}
	more := ""
	if len(failed) > 1 {
		more = fmt.Sprintf(" (and %d more)", len(failed)-1)
	}
	err := status(http.StatusInternalServerError, metav1.StatusReasonStoreReadError, "failed to read one or more %s from the storage: %v%s", c.kind, failed[0], more)
	err.ErrStatus.Details = &metav1.StatusDetails{Group: c.kind.Group, Kind: c.kind.Plural, Name: "list"}
	for _, f := range failed[:min(len(failed), maxErrors)] {
		err.ErrStatus.Details.Causes = append(err.ErrStatus.Details.Causes, metav1.StatusCause{
			Type: metav1.CauseTypeUnexpectedServerResponse, Field: f.key, Message: f.Error(),
		})
	}
	return err
}

// deleteUnread deletes an object that can't be read, so finalizers, preconditions and admission cannot apply.
func (c *call) deleteUnread(ctx context.Context) (*client.Response, error) {
	if c.server.authorizer != nil {
		d, err := c.server.authorizer.Authorize(ctx, c.attributes(verbIgnoreReadErrors))
		if err == nil && !d.Allowed {
			err = fmt.Errorf("not permitted to do %q, reason: %s", verbIgnoreReadErrors, d.Reason)
		}
		if err != nil {
			return nil, apierrors.NewForbidden(c.kind.GroupResource(), c.req.Name, err)
		}
	}
	for {
		_, err := c.current(ctx)
		if err == nil {
			return nil, conflict(c.kind, c.req.Name, "the object can be read: delete it without %s", ignoreReadError)
		}
		old := c.cache.unreadAt(c.cache.key(c.req.Namespace, c.req.Name))
		if old == nil || errors.Is(err, errRetired) {
			return nil, err
		}
		if c.req.DryRun && c.joint == nil {
			return &client.Response{Deleted: true}, nil
		}
		txn := store.Txn{
			Compares: []store.Compare{{Key: []byte(old.key), Target: store.CompareMod, Op: store.Equal, Number: old.rev}},
			Then:     []store.Op{{Delete: &store.DeleteRequest{Key: []byte(old.key)}}},
			Else:     []store.Op{{Range: &store.RangeRequest{Key: []byte(old.key), KeysOnly: true}}},
		}
		held, err := c.claimsHeldBy(ctx, old.key)
		if err != nil {
			return nil, err
		}
		for _, claim := range held {
			txn.Then = append(txn.Then, store.Op{Delete: &store.DeleteRequest{Key: claimKey(claim)}})
		}
		ops, err := c.withDeletion(ctx, nil)
		if err != nil {
			return nil, err
		}
		txn.Then = append(txn.Then, ops...)
		if _, err = c.commit(ctx, old.key, old, txn); err == nil {
			return &client.Response{Deleted: true}, nil
		}
		if retry, err := c.again(ctx, err); !retry {
			return nil, err
		}
	}
}

// decodeErrorSource is the optional interface that informers look for in a watcher.
type decodeErrorSource interface {
	DecodeError(namespace, name string) error
}

// DecodeError returns why an object that the watcher omits, or has reported as deleted, cannot be read. It returns nil for any other name.
// Informers call it, so that controllers do not treat such an object as deleted.
func (w *watcher) DecodeError(namespace, name string) error {
	c := w.call.cache
	e := c.unreadAt(c.key(namespace, name))
	if e == nil || c.retired.Load() { // a retired cache would never learn of a repair
		return nil
	}
	return failure{key: e.key, rev: e.rev, err: errors.New("get the object to see why")}
}
