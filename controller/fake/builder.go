package fake

import (
	"errors"
	"fmt"

	"k8s.io/apimachinery/pkg/api/meta"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/util/managedfields"
	"k8s.io/client-go/kubernetes/scheme"
	"k8s.io/client-go/rest"
	clienttesting "k8s.io/client-go/testing"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/client/interceptor"
)

// ClientBuilder builds a client. It has the methods of the builder of controller-runtime's fake client, and adds
// [ClientBuilder.WithCRDs], [ClientBuilder.WithoutValidation] and [ClientBuilder.Strict]. Their order does not matter.
type ClientBuilder struct {
	scheme   *runtime.Scheme
	mapper   meta.RESTMapper
	fixtures []runtime.Object
	statuses []client.Object
	indexes  []index
	funcs    *interceptor.Funcs
	crdPaths []string

	unvalidated    []client.Object
	allUnvalidated bool

	strict, managedFields, globalVersions bool
	hasTracker, hasConverters             bool
	built                                 bool
}

// NewClientBuilder returns a builder of a client without objects.
func NewClientBuilder() *ClientBuilder { return &ClientBuilder{} }

// NewFakeClient returns a client with client-go's scheme and some fixtures.
func NewFakeClient(fixtures ...runtime.Object) client.WithWatch {
	return NewClientBuilder().WithRuntimeObjects(fixtures...).Build()
}

// WithScheme sets the scheme. The default is that of client-go.
func (b *ClientBuilder) WithScheme(s *runtime.Scheme) *ClientBuilder {
	b.scheme = s
	return b
}

// WithRESTMapper sets the client's mapper, which also gives derived kinds their resource name and scope. The default knows the
// built-in kinds and those of [ClientBuilder.WithCRDs].
func (b *ClientBuilder) WithRESTMapper(m meta.RESTMapper) *ClientBuilder {
	b.mapper = m
	return b
}

// WithObjects adds fixtures. Build stores them as they are, with their status and metadata, and sets their resourceVersion.
func (b *ClientBuilder) WithObjects(fixtures ...client.Object) *ClientBuilder {
	for _, obj := range fixtures {
		b.fixtures = append(b.fixtures, obj)
	}
	return b
}

// WithLists adds the items of lists as fixtures.
func (b *ClientBuilder) WithLists(lists ...client.ObjectList) *ClientBuilder {
	for _, list := range lists {
		b.fixtures = append(b.fixtures, list)
	}
	return b
}

// WithRuntimeObjects adds fixtures, or lists of them.
func (b *ClientBuilder) WithRuntimeObjects(fixtures ...runtime.Object) *ClientBuilder {
	b.fixtures = append(b.fixtures, fixtures...)
	return b
}

// WithStatusSubresource gives the derived kinds of some objects a status subresource. Built-in kinds and CRDs specify their own.
func (b *ClientBuilder) WithStatusSubresource(objects ...client.Object) *ClientBuilder {
	b.statuses = append(b.statuses, objects...)
	return b
}

// WithIndex lets List select objects of the kind of obj by a field, as an index of a manager's cache does.
func (b *ClientBuilder) WithIndex(obj runtime.Object, field string, extract client.IndexerFunc) *ClientBuilder {
	b.indexes = append(b.indexes, index{obj: obj, field: field, extract: extract})
	return b
}

// WithInterceptorFuncs sets functions that are called in place of the client's methods.
func (b *ClientBuilder) WithInterceptorFuncs(funcs interceptor.Funcs) *ClientBuilder {
	b.funcs = &funcs
	return b
}

// WithReturnManagedFields makes the client return metadata.managedFields, which it otherwise hides.
func (b *ClientBuilder) WithReturnManagedFields() *ClientBuilder {
	b.managedFields = true
	return b
}

// WithGlobalResourceVersionCounter counts resource versions across all objects, as a real server does, and not for each object.
func (b *ClientBuilder) WithGlobalResourceVersionCounter() *ClientBuilder {
	b.globalVersions = true
	return b
}

// WithTypeConverters exists for tests that pass the schemas of built-in kinds, which the server has itself. It cannot use converters,
// so a server-side apply to a derived kind then fails, and asks for [ClientBuilder.WithCRDs].
func (b *ClientBuilder) WithTypeConverters(converters ...managedfields.TypeConverter) *ClientBuilder {
	b.hasConverters = b.hasConverters || len(converters) > 0
	return b
}

// WithObjectTracker is not supported, because the server stores the objects. Build panics after it.
func (b *ClientBuilder) WithObjectTracker(tracker clienttesting.ObjectTracker) *ClientBuilder {
	b.hasTracker = tracker != nil
	return b
}

// WithCRDs installs the CRDs in some files, or in the YAML and JSON files of some directories, such as config/crd/bases. Their kinds
// then have their scope, subresources, schema, defaults and CEL rules. Other documents are skipped, but each path must have a CRD.
func (b *ClientBuilder) WithCRDs(paths ...string) *ClientBuilder {
	b.crdPaths = append(b.crdPaths, paths...)
	return b
}

// WithoutValidation accepts invalid writes to the kinds of some objects or, without arguments, to all kinds. Defaults still apply.
func (b *ClientBuilder) WithoutValidation(objects ...client.Object) *ClientBuilder {
	b.unvalidated = append(b.unvalidated, objects...)
	b.allUnvalidated = b.allUnvalidated || len(objects) == 0
	return b
}

// Strict removes the lenient rules, so that the client behaves like one of envtest. Fixtures are still not validated, but get their
// defaults, and a UID, a creation time and a generation if they have none.
func (b *ClientBuilder) Strict() *ClientBuilder {
	b.strict = true
	return b
}

// Build returns the client, which needs no Close. As in controller-runtime, it panics if it is called twice or the builder's input is
// wrong.
func (b *ClientBuilder) Build() client.WithWatch {
	c, err := b.build()
	if err != nil {
		panic(fmt.Errorf("fake: Build: %w", err))
	}
	if b.funcs == nil {
		return c
	}
	return intercepted{WithWatch: interceptor.NewClient(c, *b.funcs), inner: c}
}

func (b *ClientBuilder) build() (*fakeClient, error) {
	switch {
	case b.built:
		return nil, errors.New("it was called before: use a new builder for each client")
	case b.hasTracker:
		return nil, errors.New("WithObjectTracker is not supported: use WithObjects, and WithInterceptorFuncs or RESTConfig")
	}
	b.built = true
	if b.scheme == nil {
		b.scheme = scheme.Scheme
	}

	s, err := newServer(b)
	if err != nil {
		return nil, err
	}
	c, err := newClient(b, s)
	if err != nil {
		return nil, err
	}
	for _, i := range b.indexes {
		if err := c.addIndex(i); err != nil {
			return nil, fmt.Errorf("WithIndex: %w", err)
		}
	}
	return c, nil
}

// intercepted lets unwrap see through the interceptor of controller-runtime 0.24, which has no Unwrap.
type intercepted struct {
	client.WithWatch

	inner client.WithWatch
}

func (i intercepted) Unwrap() client.WithWatch { return i.inner }

// AddIndex is [ClientBuilder.WithIndex] for a client that has been built.
func AddIndex(c client.Client, obj runtime.Object, field string, extract client.IndexerFunc) error {
	own, err := unwrap(c)
	if err != nil {
		return err
	}
	return own.addIndex(index{obj: obj, field: field, extract: extract})
}

// RESTConfig returns a configuration for client-go that reaches the server of c, in memory. Its requests pass no interceptor, know
// no index and return managed fields. The server then serves all kinds that the client's scheme has.
func RESTConfig(c client.Client) (*rest.Config, error) {
	own, err := unwrap(c)
	if err != nil {
		return nil, err
	}
	if err := own.server.serveScheme(); err != nil {
		return nil, fmt.Errorf("fake: %w", err)
	}
	return own.server.restConfig(), nil
}

func unwrap(c client.Client) (*fakeClient, error) {
	switch c := c.(type) {
	case *fakeClient:
		return c, nil
	case interface{ Unwrap() client.WithWatch }:
		return unwrap(c.Unwrap())
	}
	return nil, fmt.Errorf("fake: the client is a %T, want the result of ClientBuilder.Build", c)
}
