package controller

import (
	"context"
	"errors"
	"fmt"
	"slices"

	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/conn/writes"
)

// ListOwned returns the objects of a kind that the reconciled object controls, as set by [Own], including those that are being deleted.
// They are ordered by namespace and name, and are shared and read-only. ctx must come from the function of [Define] or its Cleanup, and the
// controller must watch the kind: see [Definition.Owns].
//
// The objects come from the controller's cache, by the owner's UID. The result includes what this call and earlier calls for the same
// object have written with their contexts, through [client.Typed] or [client.Transact]. If the cache lacks such a write, as it can outside
// the API server's process, ListOwned reads that object from the server, and needs the verb get.
func ListOwned[T kind.Instance](ctx context.Context, t kind.Type[T]) ([]T, error) {
	objects, err := listOwned(ctx, t.Kind())
	if err != nil {
		return nil, fmt.Errorf("controller: ListOwned: %w", err)
	}
	return allAs[T](objects), nil
}

// ownerCall is what ListOwned knows about one call of a Definition's function.
type ownerCall struct {
	controller *Controller
	owner      kind.Instance
	pending    *pendingWrites
}

type ownerCallKey struct{}

// beginOwnerCall returns the context for a function of a Definition. end must be called when that has returned.
func (c *Controller) beginOwnerCall(ctx context.Context, owner kind.Instance, pending *pendingWrites) (_ context.Context, end func()) {
	call := &ownerCall{controller: c, owner: owner, pending: pending}
	key := KeyOf(owner)
	return writes.Observe(context.WithValue(ctx, ownerCallKey{}, call), call.noteWrite), func() { pending.settle(key) }
}

func listOwned(ctx context.Context, k *kind.Kind) ([]kind.Instance, error) {
	call, _ := ctx.Value(ownerCallKey{}).(*ownerCall)
	switch {
	case call == nil:
		return nil, errors.New("the context is not from a function of Define; with New, use OwnedIn")
	case k == nil:
		return nil, errors.New("the kind is not defined")
	}
	watched := call.controller.watched
	at := slices.IndexFunc(watched, func(i *informer) bool { return i.hasAll(k) })
	if at < 0 {
		return nil, fmt.Errorf("the controller has no cache of %s: pass that kind to Definition.Owns", k)
	}
	if err := watched[at].wait(ctx); err != nil {
		return nil, err
	}
	return call.list(ctx, watched[at])
}

func (c *ownerCall) list(ctx context.Context, i *informer) ([]kind.Instance, error) {
	// The cache is read second, so that it has every write that is no longer pending.
	pending := c.pending.settle(KeyOf(c.owner))
	objects := c.cached(i)

	for _, w := range pending {
		if w.informer != i {
			continue
		}
		objects = slices.DeleteFunc(objects, func(obj kind.Instance) bool { return KeyOf(obj) == w.key })
		obj, err := client.For(i.client, kind.Untyped(i.kind)).Get(ctx, w.key.Namespace, w.key.Name)
		if apierrors.IsNotFound(err) {
			c.pending.confirm(KeyOf(c.owner), w, nil)
			continue
		}
		if err != nil {
			return nil, fmt.Errorf("read a write that the cache lacks: %w", err)
		}
		c.pending.confirm(KeyOf(c.owner), w, obj)
		if c.owns(obj) {
			objects = append(objects, obj)
		}
	}
	slices.SortFunc(objects, func(a, b kind.Instance) int { return compareKeys(KeyOf(a), KeyOf(b)) })
	return objects, nil
}

// cached returns the owned objects in a cache.
func (c *ownerCall) cached(i *informer) []kind.Instance {
	objects, _ := i.cache.byIndex(dependentsIndex, string(c.owner.GetUID()))
	return slices.DeleteFunc(objects, func(obj kind.Instance) bool { return !c.owns(obj) })
}

// owns ignores a reference from another namespace, as the garbage collector does. Any tenant could write one.
func (c *ownerCall) owns(obj kind.Instance) bool {
	namespace := c.owner.GetNamespace()
	return OwnedBy(obj, c.owner) && (namespace == "" || namespace == obj.GetNamespace())
}

func (c *ownerCall) noteWrite(w writes.Write) {
	owner := KeyOf(c.owner)
	for _, i := range c.controller.watched {
		if !i.kind.Is(w.Kind) || !i.hasAll(i.kind) {
			continue
		}
		if w.Name != "" {
			key := Key{Name: w.Name}
			if i.kind.Namespaced {
				key.Namespace = w.Namespace
			}
			c.pending.add(owner, writtenObject{informer: i, key: key}, w)
			continue
		}

		// The deletion of a collection may have removed any of the objects.
		for _, earlier := range c.pending.settle(owner) {
			c.pending.add(owner, earlier.writtenObject, w)
		}
		for _, obj := range c.cached(i) {
			c.pending.add(owner, writtenObject{informer: i, key: KeyOf(obj)}, w)
		}
	}
}
