package fake

import (
	"context"
	"encoding/json"
	"net/http"
	"slices"
	"sync"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/client-go/kubernetes/scheme"
	"k8s.io/client-go/rest"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/client/apiutil"

	api "github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/collection/syncmap"
)

// fakeClient turns each call into the HTTP request that controller-runtime's own client would send. That client cannot be used, because
// it rejects an empty namespace and needs more of a scheme than the fake does.
type fakeClient struct {
	server *server
	rest   *rest.RESTClient
	mapper func() meta.RESTMapper

	managedFields bool // they are returned
	hasConverters bool // see ClientBuilder.WithTypeConverters

	indexes syncmap.Map // from indexKey to client.IndexerFunc
}

func newClient(b *ClientBuilder, s *server) (*fakeClient, error) {
	cfg := s.restConfig()
	cfg.ContentType, cfg.NegotiatedSerializer = runtime.ContentTypeJSON, scheme.Codecs.WithoutConversion()
	cfg.UserAgent = rest.DefaultKubernetesUserAgent() // It names the default field manager.
	restClient, err := rest.UnversionedRESTClientFor(cfg)
	if err != nil {
		return nil, err
	}

	c := &fakeClient{server: s, rest: restClient, managedFields: b.managedFields || b.strict, hasConverters: b.hasConverters}
	c.mapper = sync.OnceValue(s.defaultMapper)
	return c, nil
}

func (c *fakeClient) Scheme() *runtime.Scheme { return c.server.scheme }

func (c *fakeClient) RESTMapper() meta.RESTMapper {
	if c.server.mapper != nil {
		return c.server.mapper
	}
	return c.mapper()
}

func (c *fakeClient) GroupVersionKindFor(obj runtime.Object) (schema.GroupVersionKind, error) {
	return apiutil.GVKForObject(obj, c.Scheme())
}

func (c *fakeClient) IsObjectNamespaced(obj runtime.Object) (bool, error) {
	return apiutil.IsObjectNamespaced(obj, c.Scheme(), c.RESTMapper())
}

func (c *fakeClient) Get(ctx context.Context, key client.ObjectKey, obj client.Object, opts ...client.GetOption) error {
	k, err := c.kindOf(obj)
	if err != nil {
		return err
	}
	if key.Name == "" && !c.server.nameless { // as a manager's cache responds
		return apierrors.NewNotFound(k.GroupResource(), "")
	}
	options := new(client.GetOptions).ApplyOptions(opts).AsGetOptions()
	return c.send(ctx, c.named(http.MethodGet, k, key, options), obj)
}

func (c *fakeClient) Create(ctx context.Context, obj client.Object, opts ...client.CreateOption) error {
	k, err := c.kindOf(obj)
	if err != nil {
		return err
	}
	body, err := encode(obj, k.GroupVersionKind(), obj.GetName())
	if err != nil {
		return err
	}
	options := new(client.CreateOptions).ApplyOptions(opts).AsCreateOptions()
	return c.write(ctx, k, c.request(http.MethodPost, k, c.namespaceOf(k, obj.GetNamespace()), options).Body(body), obj)
}

func (c *fakeClient) Update(ctx context.Context, obj client.Object, opts ...client.UpdateOption) error {
	options := new(client.UpdateOptions).ApplyOptions(opts).AsUpdateOptions()
	return subresource{client: c}.put(ctx, http.MethodPut, obj, obj, options)
}

func (c *fakeClient) Patch(ctx context.Context, obj client.Object, patch client.Patch, opts ...client.PatchOption) error {
	options := new(client.PatchOptions).ApplyOptions(opts).AsPatchOptions()
	return subresource{client: c}.patch(ctx, obj, obj, patch, options, obj)
}

func (c *fakeClient) Apply(ctx context.Context, config runtime.ApplyConfiguration, opts ...client.ApplyOption) error {
	return subresource{client: c}.apply(ctx, config, config, new(client.ApplyOptions).ApplyOptions(opts).AsPatchOptions())
}

func (c *fakeClient) Delete(ctx context.Context, obj client.Object, opts ...client.DeleteOption) error {
	k, err := c.kindOf(obj)
	if err != nil {
		return err
	}
	body, err := json.Marshal(new(client.DeleteOptions).ApplyOptions(opts).AsDeleteOptions())
	if err != nil {
		return err
	}
	return c.write(ctx, k, c.named(http.MethodDelete, k, client.ObjectKeyFromObject(obj), nil).Body(body), nil)
}

func (c *fakeClient) DeleteAllOf(ctx context.Context, obj client.Object, opts ...client.DeleteAllOfOption) error {
	k, err := c.kindOf(obj)
	if err != nil {
		return err
	}
	o := new(client.DeleteAllOfOptions).ApplyOptions(opts)
	body, err := json.Marshal(o.AsDeleteOptions())
	if err != nil {
		return err
	}

	// For a kind with namespaces, a real server rejects a request that names none. The placeholder would hide that.
	namespace := o.Namespace
	if namespace == "" && c.server.isUnscoped(k) {
		if namespaced, err := c.usesNamespaces(ctx, k); err != nil {
			return err
		} else if !namespaced {
			namespace = noNamespace
		}
	}
	return c.write(ctx, k, c.request(http.MethodDelete, k, namespace, o.AsListOptions()).Body(body), nil)
}

// usesNamespaces reports whether an object of a kind whose scope is not known has a namespace.
func (c *fakeClient) usesNamespaces(ctx context.Context, k *kind.Kind) (bool, error) {
	page, err := api.For(c.server.api.Client(user()), kind.Untyped(k)).List(ctx)
	return slices.ContainsFunc(page.Items, func(obj kind.Instance) bool { return obj.GetNamespace() != noNamespace }), err
}

func (c *fakeClient) Status() client.SubResourceWriter { return c.SubResource("status") }

func (c *fakeClient) SubResource(name string) client.SubResourceClient {
	return subresource{client: c, name: name}
}
