package apiserver

import (
	"context"
	"math"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/apis/meta/internalversion"
	metavalidation "k8s.io/apimachinery/pkg/apis/meta/internalversion/validation"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime/schema"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/store"
)

// storePage is how many keys are read from the store at once when a selector leaves out some.
const storePage = 500

// find is the named object at a version that fits the request.
func (c *call) find(ctx context.Context) (*entry, error) {
	if c.req.List.ResourceVersionMatch == metav1.ResourceVersionMatchExact {
		return c.findAt(ctx)
	}
	if err := c.reach(ctx, c.req.List.ResourceVersion); err != nil {
		return nil, err
	}
	e := c.cache.named(c.req.Namespace, c.req.Name)
	switch {
	case e == nil:
		return c.missing(ctx)
	case e.former != nil && c.kind.Hub == nil && c.convertsAnew():
		return c.decode(ctx, &store.KV{Key: []byte(e.key), Value: e.raw, ModRevision: e.rev})
	}
	return e, nil
}

// decode makes an entry of the named object as the store has it.
func (c *call) decode(ctx context.Context, kv *store.KV) (*entry, error) {
	e, err := c.cache.decode(ctx, kv)
	if err != nil {
		return nil, c.unreadable(ctx, failure{string(kv.Key), kv.ModRevision, err})
	}
	return e, nil
}

// findAt is find at exactly one revision, as long as the store remembers it.
func (c *call) findAt(ctx context.Context) (*entry, error) {
	past := call{server: c.server, kind: c.kind, user: c.user, req: c.req}
	past.req.Subresource = subHistory // or who may get an object could read what it was all the same
	if err := past.authorize(ctx, client.Get); err != nil {
		return nil, err
	}
	revision, err := client.ParseRevision(c.req.List.ResourceVersion)
	if err != nil {
		return nil, badRequest("%v", err)
	}
	if err := c.reachRevision(ctx, revision); err != nil {
		return nil, err
	}
	key := c.cache.key(c.req.Namespace, c.req.Name)
	res, err := c.server.store.Range(ctx, store.RangeRequest{Key: []byte(key), Revision: revision})
	switch {
	case err != nil:
		return nil, storeError(err)
	case len(res.KVs) == 0:
		return nil, notFound(c.kind, c.req.Name)
	}
	if e := c.cache.get(key); e != nil && e.rev == res.KVs[0].ModRevision {
		return e, nil
	}
	return c.decode(ctx, &res.KVs[0])
}

// get answers the named object.
func (c *call) get(ctx context.Context) (*client.Response, error) {
	e, err := c.find(ctx)
	if err != nil {
		return nil, err
	}
	obj, err := c.form(ctx, e)
	if err != nil {
		return nil, err
	}
	resp := &client.Response{Object: obj, Revision: e.rev}
	if obj == e.as(c.kind) {
		resp.Forms = e.forms(c.kind)
	}
	return resp, nil
}

// add puts an object, in the call's version, on a page.
func (c *call) add(resp *client.Response, e *entry, obj kind.Instance) {
	resp.Items = append(resp.Items, obj)
	if c.req.WantForms {
		resp.ItemForms = append(resp.ItemForms, e.forms(c.kind))
	}
}

// matching are the entries of a snapshot that a selector selects; they have been converted to the call's version.
func (c *call) matching(v view, sel *selector) []*entry {
	var out []*entry
	if c.req.Namespace == "" && sel.everything() {
		out = make([]*entry, 0, v.tree.Len())
	}
	c.candidates(v, sel, "", func(e *entry) bool {
		c.cache.verify(e)
		if sel.matches(e.as(c.kind)) {
			out = append(out, e)
		}
		return true
	})
	return out
}

// reach waits until the caches are as new as a resourceVersion asks: empty is now, 0 is any, others are not older than.
func (c *call) reach(ctx context.Context, resourceVersion string) error {
	switch resourceVersion {
	case "":
		if _, err := c.server.feed.current(ctx); err != nil {
			return err
		}
		return c.alive()
	case "0":
		return c.alive()
	}
	revision, err := client.ParseRevision(resourceVersion)
	if err != nil {
		return badVersion(resourceVersion, err)
	}
	return c.reachRevision(ctx, revision)
}

// alive fails when the kind was removed or replaced since the request came.
func (c *call) alive() error {
	if c.cache.retired.Load() {
		return errRetired
	}
	return nil
}

func (c *call) reachRevision(ctx context.Context, revision int64) error {
	f := c.server.feed
	if f.position() >= revision {
		return c.alive()
	}
	newest, err := c.server.store.Revision(ctx)
	if err != nil {
		return storeError(err)
	}
	if revision <= newest {
		if err := f.wait(ctx, revision); err != nil {
			return err
		}
		return c.alive()
	}
	return tooNew(revision, newest) // the store's revision is the newest of all members: nobody has seen a later one
}

// list answers a page of the collection.
func (c *call) list(ctx context.Context) (*client.Response, error) {
	o := &c.req.List
	if err := checkListOptions(o, false); err != nil {
		return nil, err
	}
	sel, err := c.selector()
	if err != nil {
		return nil, err
	}
	anyPage := o.ResourceVersion == "0"
	if anyPage {
		o.Limit = 0 // upstream's cache answers whole lists, and informers take a page here for a server without a cache
	}
	var at continueToken
	switch {
	case o.Continue != "":
		if at, err = c.parseContinue(o.Continue); err != nil {
			return nil, err
		}
		if o.ResourceVersion != "" && o.ResourceVersion != "0" {
			return nil, badRequest("specifying resource version is not allowed when using continue")
		}
		if at.ResourceVersion == newestRevision {
			break
		}
		if at.isLate() {
			return nil, c.tooLate(at)
		}
		return c.page(ctx, sel, at)
	case o.ResourceVersionMatch == metav1.ResourceVersionMatchExact,
		o.ResourceVersionMatch == "" && o.Limit > 0 && o.ResourceVersion != "" && !anyPage: // the older way to ask for exactly
		revision, err := client.ParseRevision(o.ResourceVersion)
		if err != nil {
			return nil, badVersion(o.ResourceVersion, err)
		}
		return c.page(ctx, sel, continueToken{ResourceVersion: revision})
	}
	if err := c.reach(ctx, o.ResourceVersion); err != nil {
		return nil, err
	}
	v, err := c.whole(ctx, sel)
	if err != nil {
		return nil, err
	}
	if err := c.convertScope(ctx, v, sel, at.StartKey); err != nil {
		return nil, err
	}
	return c.cached(v, sel, continueToken{ResourceVersion: v.revision, StartKey: at.StartKey}), nil
}

// page answers from a key on at exactly one revision: from the cache when nothing of the kind happened since, or
// its state then is remembered, else from the store.
func (c *call) page(ctx context.Context, sel *selector, at continueToken) (*client.Response, error) {
	if err := c.reachRevision(ctx, at.ResourceVersion); err != nil {
		if at.StartKey != "" && isTooNew(err) { // the list began before a restore
			return nil, c.tooLate(at)
		}
		return nil, err
	}
	v, remembered := c.cache.pages.at(at.ResourceVersion)
	if !remembered {
		var err error
		if v, err = c.whole(ctx, sel); err != nil {
			return nil, err
		}
	}
	if remembered || v.lastChange <= at.ResourceVersion {
		if err := c.convertScope(ctx, v, sel, at.StartKey); err != nil {
			return nil, err
		}
		return c.cached(v, sel, at), nil
	}
	return c.fromStore(ctx, v, sel, at)
}

// narrow reports whether the objects of a selector are found by key or by index. With other selectors, a full page has a continue
// token if any object follows it, also if none of those matches, as in kube-apiserver.
func (c *call) narrow(sel *selector) bool {
	events := sel.events(c)
	return events.Key != "" || len(events.Terms) > 0
}

// pageSize returns the request's limit, or 0 for none. An int may have only 32 bits.
func (c *call) pageSize() int { return int(min(c.req.List.Limit, math.MaxInt)) }

// cached makes a page of a snapshot, whose objects have been converted to the call's version. Without at.Left, what is left is counted.
func (c *call) cached(v view, sel *selector, at continueToken) *client.Response {
	resp := &client.Response{Revision: at.ResourceVersion}
	limit, all := c.pageSize(), sel.everything()
	if all && c.req.Namespace == "" && limit == 0 {
		resp.Items = make([]kind.Instance, 0, v.tree.Len())
		if c.req.WantForms {
			resp.ItemForms = make([]*client.Forms, 0, v.tree.Len())
		}
	}
	narrow := limit > 0 && c.narrow(sel)
	var last string
	var rest int64
	c.candidates(v, sel, at.StartKey, func(e *entry) bool {
		c.cache.verify(e)
		obj := e.as(c.kind)
		switch full := limit > 0 && len(resp.Items) == limit; {
		case !sel.matches(obj) && (!full || narrow):
		case !full:
			c.add(resp, e, obj)
			last = e.key
		case all && at.Left > 0:
			rest = max(1, at.Left-int64(limit)) // a forged token may say anything
			return false
		default:
			rest++
			return all // counting the rest is exact only without selectors
		}
		return true
	})
	switch {
	case rest > 0 && !v.remembered:
		c.cache.pages.begin(v, at.ResourceVersion)
	case rest == 0 && v.remembered:
		c.cache.pages.end(at.ResourceVersion)
	}
	if rest > 0 {
		if all {
			resp.Remaining = &rest
		} else {
			rest = 0
		}
		resp.Continue = c.formatContinue(at, last, rest)
	}
	return resp
}

// fromStore makes a page from the store. Objects that are still the same are taken from the snapshot.
func (c *call) fromStore(ctx context.Context, v view, sel *selector, at continueToken) (*client.Response, error) {
	resp := &client.Response{Revision: at.ResourceVersion}
	scope := c.cache.scope(c.req.Namespace)
	limit, all, narrow := c.pageSize(), sel.everything(), c.narrow(sel)
	next := max(scope, at.StartKey)
	var last string
	for {
		res, err := c.server.store.Range(ctx, store.RangeRequest{
			Key: []byte(next), End: store.PrefixEnd([]byte(scope)), Limit: storePage, Revision: at.ResourceVersion,
		})
		if err != nil {
			return nil, c.listError(err, at)
		}
		for i := range res.KVs {
			kv := &res.KVs[i]
			e, ok := v.tree.Get(&entry{key: string(kv.Key)})
			if !ok || e.rev != kv.ModRevision {
				if e, err = c.cache.decode(ctx, kv); err != nil {
					return nil, c.unreadableList(ctx, []failure{{string(kv.Key), kv.ModRevision, err}})
				}
			}
			obj, err := c.shared(ctx, e)
			if err != nil {
				return nil, err
			}
			matches := sel.matches(obj)
			if limit > 0 && len(resp.Items) == limit && (matches || !narrow) {
				var rest int64
				if all {
					rest = res.Count - int64(i)
					resp.Remaining = &rest
				}
				resp.Continue = c.formatContinue(at, last, rest)
				return resp, nil
			}
			if matches {
				c.add(resp, e, obj)
				last = e.key
			}
		}
		if !res.More {
			return resp, nil
		}
		next = string(res.KVs[len(res.KVs)-1].Key) + "\x00"
	}
}

// checkListOptions refuses combinations of options that contradict each other.
func checkListOptions(o *metav1.ListOptions, watching bool) error {
	errs := metavalidation.ValidateListOptions(&internalversion.ListOptions{
		Watch: watching, ResourceVersion: o.ResourceVersion, ResourceVersionMatch: o.ResourceVersionMatch, Continue: o.Continue, SendInitialEvents: o.SendInitialEvents,
	}, true)
	if len(errs) > 0 {
		return apierrors.NewInvalid(schema.GroupKind{Group: metav1.GroupName, Kind: "ListOptions"}, "", errs)
	}
	if o.Limit < 0 {
		return badRequest("limit is %d, must not be negative", o.Limit)
	}
	return nil
}
