package gateway

import (
	"context"
	"net/http"
	"slices"
	"time"

	"go.uber.org/zap"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/fields"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/runtime/schema"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/internal/assembly"
	"github.com/keelson-dev/keelson/internal/rungroup"
)

// quorumTimeout limits the wait for a read that needs a quorum.
const quorumTimeout = 5 * time.Second

// Find returns the named object if accept allows it, such as a unit that belongs to the sender of a request. An object that accept rejects
// results in the same 404 [*Error] as one that does not exist.
//
// It reads with client.Cached, so a hit needs no quorum. A cache may not have seen a recent creation or claim, so Find confirms a miss with
// a consistent read, and returns 503 if that takes over 5 s. Authenticate the sender first, since each miss costs such a read.
func Find[T kind.Instance](ctx context.Context, objects client.Typed[T], namespace, name string, accept func(T) bool) (T, error) {
	obj, err := objects.Get(ctx, namespace, name, client.Cached())
	if err == nil && accept(obj) {
		return obj, nil
	}
	limited, cancel := context.WithTimeout(ctx, quorumTimeout)
	defer cancel()
	obj, err = objects.Get(limited, namespace, name)
	switch {
	case err == nil && accept(obj):
		return obj, nil
	case err == nil || apierrors.IsNotFound(err):
		err = &Error{Code: http.StatusNotFound}
	case limited.Err() != nil && ctx.Err() == nil:
		err = temporary(http.StatusServiceUnavailable, "no quorum of the control plane has responded")
	}
	var none T
	return none, err
}

// cache holds the objects of one kind in Definition.Reads, or a part of them.
type cache struct {
	*controller.Informer[kind.Instance]
	kind            *kind.Kind
	namespace, name string // empty means all
}

// newCaches returns the caches of a grant. RBAC permits a watch of named objects only if it selects a single name.
func newCaches(c client.Client, read assembly.Grant, logger *zap.Logger) (caches []cache) {
	names := slices.Compact(slices.Sorted(slices.Values(read.Names)))
	if len(names) == 0 {
		names = []string{""}
	}
	for _, name := range names {
		cached := cache{kind: read.Kind, namespace: read.Namespace, name: name}
		cfg := controller.InformerConfig{Namespace: read.Namespace, FieldSelector: cached.selector().String(), Logger: logger}
		cached.Informer = controller.NewInformer(c, kind.Untyped(read.Kind), cfg)
		caches = append(caches, cached)
	}
	return caches
}

// cachingClient serves reads that allow cached results from the caches that have synced.
type cachingClient struct {
	client.Client
	caches []cache
}

func (c *cachingClient) Do(ctx context.Context, req *client.Request) (*client.Response, error) {
	bypassesCache := req == nil || req.Kind == nil || req.Subresource != "" || req.List.ResourceVersion != "0"
	if bypassesCache {
		return c.Client.Do(ctx, req)
	}
	at := slices.IndexFunc(c.caches, func(cached cache) bool { return cached.holds(req.Kind) && cached.covers(req) })
	switch {
	case at < 0:
	case req.Verb == client.Get:
		return c.caches[at].get(req)
	case req.Verb == client.List && req.List.FieldSelector == "" && req.List.Limit == 0:
		return c.caches[at].list(req)
	}
	return c.Client.Do(ctx, req)
}

func (c *cachingClient) Transact(ctx context.Context, reqs ...*client.Request) ([]*client.Response, error) {
	return client.Transact(ctx, c.Client, reqs...)
}

func (c *cachingClient) Explain(ctx context.Context, req *client.Request) (*client.Explanation, error) {
	return client.Explain(ctx, c.Client, req)
}

func (c *cachingClient) History(ctx context.Context, req *client.Request) ([]client.Version, error) {
	if historian, ok := c.Client.(client.Historian); ok {
		return historian.History(ctx, req)
	}
	return nil, client.ErrNotHere
}

// await blocks until each kind can be read, or ctx is canceled. No informer syncs without a quorum, so a member's cache is enough then.
func (c *cachingClient) await(ctx context.Context) {
	filling, cancel := context.WithTimeout(ctx, quorumTimeout)
	defer cancel()
	for _, cached := range c.caches {
		_ = cached.Wait(filling) // an informer logs its own errors
		subset := []client.Option{client.InNamespace(cached.namespace), client.Fields(cached.selector())}
		rungroup.Retry(ctx, func() bool { return cached.holds(cached.kind) || probe(ctx, c.Client, cached.kind, subset...) == nil })
	}
}

// probe reads a kind from a member's cache.
func probe(ctx context.Context, c client.Client, k *kind.Kind, options ...client.Option) error {
	ctx, cancel := context.WithTimeout(ctx, contactTimeout)
	defer cancel()
	_, err := client.For(c, kind.Untyped(k)).List(ctx, append(options, client.Cached(), client.Limit(1))...)
	return err
}

func (c cache) holds(k *kind.Kind) bool {
	return c.kind.GoType() == k.GoType() && c.kind.GroupVersionKind() == k.GroupVersionKind() && c.Revision() != 0
}

// covers reports whether the cache has every object that a get or a list can return.
func (c cache) covers(req *client.Request) bool {
	hasName := c.name == "" || (req.Verb == client.Get && req.Name == c.name)
	return hasName && (c.namespace == "" || req.Namespace == c.namespace)
}

func (c cache) selector() fields.Selector {
	if c.name == "" {
		return fields.Everything()
	}
	return fields.OneTermEqualSelector("metadata.name", c.name)
}

func (c cache) get(req *client.Request) (*client.Response, error) {
	obj, found := c.Get(req.Namespace, req.Name)
	if !found {
		return nil, apierrors.NewNotFound(schema.GroupResource{Group: req.Kind.Group, Resource: req.Kind.Plural}, req.Name)
	}
	return &client.Response{Object: obj}, nil
}

func (c cache) list(req *client.Request) (*client.Response, error) {
	selector, err := labels.Parse(req.List.LabelSelector)
	if err != nil {
		return nil, apierrors.NewBadRequest(err.Error())
	}
	response := &client.Response{Revision: c.Revision()}
	if req.Namespace == "" {
		response.Items = c.List()
	} else {
		response.Items = c.InNamespace(req.Namespace)
	}
	excluded := func(obj kind.Instance) bool { return !selector.Matches(labels.Set(obj.GetLabels())) }
	response.Items = slices.DeleteFunc(response.Items, excluded)
	return response, nil
}
