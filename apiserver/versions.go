package apiserver

import (
	"cmp"
	"context"
	"errors"
	"net/http"

	"k8s.io/apimachinery/pkg/api/equality"
	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
)

// convertAtOnce is how many objects one conversion gets at most: a webhook reads them in one body.
const convertAtOnce = 500

// version is an entry's object in another version than the stored one. An entry has a list of them, made as they are asked for,
// which lists and watches share.
type version struct {
	kind *kind.Kind
	obj  kind.Instance
	enc  client.Forms
	next *version
}

// as is the entry's object in k's version, nil when it has not been converted yet.
func (e *entry) as(k *kind.Kind) kind.Instance {
	if k.Hub == nil {
		return e.obj
	}
	for v := e.versions.Load(); v != nil; v = v.next {
		if v.kind == k {
			return v.obj
		}
	}
	return nil
}

// forms are the encodings of the entry's object in k's version; nil when it has not been converted yet.
func (e *entry) forms(k *kind.Kind) *client.Forms {
	if k.Hub == nil {
		return &e.enc
	}
	for v := e.versions.Load(); v != nil; v = v.next {
		if v.kind == k {
			return &v.enc
		}
	}
	return nil
}

// remember keeps the entry's object in k's version, and answers the one that is kept.
func (e *entry) remember(k *kind.Kind, obj kind.Instance) kind.Instance {
	kind.Settle(obj)
	for {
		if had := e.as(k); had != nil {
			return had
		}
		head := e.versions.Load()
		if e.versions.CompareAndSwap(head, &version{kind: k, obj: obj, next: head}) {
			return obj
		}
	}
}

// convert converts entries to the call's version, those that are not yet.
func (c *call) convert(ctx context.Context, entries []*entry) error {
	if c.kind.Hub == nil {
		return nil
	}
	var missing []*entry
	for _, e := range entries {
		if e.as(c.kind) == nil {
			missing = append(missing, e)
		}
	}
	for len(missing) > 0 {
		n := min(len(missing), convertAtOnce)
		out, err := c.fromStored(ctx, missing[:n]...)
		if err != nil {
			return err
		}
		for i, e := range missing[:n] {
			e.remember(c.kind, out[i])
		}
		missing = missing[n:]
	}
	return nil
}

// fromStored converts the objects of entries to the call's version.
func (c *call) fromStored(ctx context.Context, entries ...*entry) ([]kind.Instance, error) {
	objects := make([]kind.Instance, len(entries))
	for i, e := range entries {
		objects[i] = c.source(e)
	}
	out, err := c.kind.FromStored(ctx, objects)
	if err != nil {
		return nil, c.conversionError(ctx, err)
	}
	for i, e := range entries {
		if c.kind.Default != nil && c.kind.Custom == nil {
			c.kind.Default(out[i])
		}
		out[i].SetResourceVersion(e.obj.GetResourceVersion())
	}
	return out, nil
}

// source is the object that other versions of an entry are converted from. For a custom resource that is stored in a former
// version it is that one, because the storage version may lack some of its fields.
func (c *call) source(e *entry) kind.Instance {
	if e.former == nil || c.kind.Custom == nil {
		return e.obj
	}
	for _, k := range c.cache.kind.Former {
		if obj, err := k.Decode(e.raw); err == nil {
			if k.Default != nil {
				k.Default(obj)
			}
			return obj
		}
	}
	return e.obj
}

// readBack is the response to a write of obj. For a custom resource it is what a later read returns, which the storage version
// has pruned and defaulted.
func (c *call) readBack(ctx context.Context, obj, stored kind.Instance) (kind.Instance, error) {
	if c.kind.Custom == nil {
		return obj, nil
	}
	if c.kind.Hub == nil {
		if c.req.DryRun {
			stored.SetResourceVersion(obj.GetResourceVersion())
		}
		return stored, nil
	}
	out, err := c.kind.FromStored(ctx, []kind.Instance{stored})
	if err != nil {
		return nil, c.conversionError(ctx, err)
	}
	out[0].SetResourceVersion(obj.GetResourceVersion())
	return out[0], nil
}

// convertsAnew reports whether a request for one object ignores earlier conversions: a webhook may answer differently by now.
// kube-apiserver uses its watch cache only if the request has a resourceVersion.
func (c *call) convertsAnew() bool { return c.kind.Custom != nil && c.req.List.ResourceVersion == "" }

// form is an entry's object in the call's version, for a request about that one object.
func (c *call) form(ctx context.Context, e *entry) (kind.Instance, error) {
	if c.kind.Hub == nil || e.obj == nil || !c.convertsAnew() {
		return c.shared(ctx, e)
	}
	out, err := c.fromStored(ctx, e)
	if err != nil {
		return nil, err
	}
	kind.Settle(out[0])
	return out[0], nil
}

// shared is an entry's object in the call's version, for lists and watches. It is converted once.
func (c *call) shared(ctx context.Context, e *entry) (kind.Instance, error) {
	if c.kind.Hub == nil {
		return e.obj, nil
	}
	if obj := e.as(c.kind); obj != nil {
		return obj, nil
	}
	if err := c.convert(ctx, []*entry{e}); err != nil {
		return nil, err
	}
	return e.as(c.kind), nil
}

// convertScope converts what a page may be made of: the candidates from a key on.
func (c *call) convertScope(ctx context.Context, v view, sel *selector, from string) error {
	if c.kind.Hub == nil {
		return nil
	}
	var entries []*entry
	c.candidates(v, sel, from, func(e *entry) bool {
		entries = append(entries, e)
		return true
	})
	return c.convert(ctx, entries)
}

// stored is an object of the call's version as it is stored.
func (c *call) stored(ctx context.Context, obj kind.Instance) (kind.Instance, error) {
	out, err := c.kind.ToStored(ctx, obj)
	switch {
	case err == nil:
		return out, nil
	case c.kind.Custom != nil && ctx.Err() == nil: // kube-apiserver gives this error no reason
		return nil, status(http.StatusInternalServerError, "", "%v", webhookError(err))
	}
	return nil, c.conversionError(ctx, err)
}

// keepUnchangedSpec returns stored with the old object's spec if they differ only by what the conversions drop, as after a write of a
// label or a finalizer. It compares in the storage version, because an annotation of the call's version may stand for a field.
// Built-in kinds and custom resources behave as in Kubernetes instead.
func (c *call) keepUnchangedSpec(ctx context.Context, old *entry, stored kind.Instance) kind.Instance {
	hub, was := c.cache.kind, old.stored.obj
	if hub.Protobuf() || kind.MetaOf(stored) == nil || hub.SameSpec(stored, was) {
		return stored
	}
	if unchanged, err := c.kind.ToStored(ctx, old.obj); err != nil || !hub.SameSpec(stored, unchanged) {
		return stored // the write may repair what cannot be converted
	}
	return withSpecOf(hub, was, stored)
}

// withSpecOf returns a copy of was with the metadata of obj, and with its status if that is a subresource.
func withSpecOf(k *kind.Kind, was, obj kind.Instance) kind.Instance {
	kept := k.Copy(was)
	*kind.MetaOf(kept) = *kind.MetaOf(obj)
	if k.Status {
		k.KeepStatus(kept, obj)
	}
	return kept
}

// keepUnwritten returns stored, which was converted from obj, with the spec or status of the old object if the request does not write
// it: converting there and back may have changed it. If the request does write the spec, such a change counts as a new generation.
func (c *call) keepUnwritten(old *entry, obj, stored kind.Instance) kind.Instance {
	hub, was := c.cache.kind, old.stored.obj
	if !hub.Status || !kind.StatusOf(obj).IsValid() || !kind.StatusOf(stored).IsValid() || kind.MetaOf(stored) == nil {
		return stored
	}
	status := c.req.Subresource == subStatus
	switch writesSpec := !status && (c.req.Verb == client.Update || c.req.Verb == client.Patch); {
	case !writesSpec && c.kind.SameSpec(obj, old.obj):
		stored = withSpecOf(hub, was, stored)
	case writesSpec && hub.CountsGeneration() && !hub.SameSpec(stored, was):
		obj.SetGeneration(was.GetGeneration() + 1)
		stored.SetGeneration(obj.GetGeneration())
	}
	if !status && equality.Semantic.DeepEqual(kind.StatusOf(obj).Interface(), kind.StatusOf(old.obj).Interface()) {
		hub.KeepStatus(stored, was)
	}
	return stored
}

func (c *call) conversionError(ctx context.Context, err error) error {
	if ctx.Err() != nil {
		return ctx.Err()
	}
	if c.kind.Custom != nil {
		err = webhookError(err)
	}
	return apierrors.NewInternalError(err)
}

// webhookError is the error of a custom resource's conversion without the prefix that package kind adds. It names the kind itself.
func webhookError(err error) error { return cmp.Or(errors.Unwrap(err), err) }
