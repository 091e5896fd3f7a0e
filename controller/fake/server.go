package fake

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"sync"

	"k8s.io/apimachinery/pkg/api/meta"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/client-go/rest"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/client/apiutil"

	"github.com/keelson-dev/keelson/apiserver"
	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/authz"
	"github.com/keelson-dev/keelson/apiserver/builtin"
	"github.com/keelson-dev/keelson/apiserver/crd"
	"github.com/keelson-dev/keelson/apiserver/hook"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller/internal/gated"
	"github.com/keelson-dev/keelson/internal/collection/syncmap"
	"github.com/keelson-dev/keelson/internal/private"
	"github.com/keelson-dev/keelson/store"
)

// server is the API server of one client.
type server struct {
	api     *apiserver.Server
	passive interface {
		Seed(ctx context.Context, k *kind.Kind, obj kind.Instance) (resourceVersion string, _ error)
		Serve(ctx context.Context, k *kind.Kind) error
	}
	rules  *rules
	scheme *runtime.Scheme
	mapper meta.RESTMapper // nil unless the builder was given one

	statuses map[schema.GroupKind]bool // the derived kinds with a status subresource
	nameless bool                      // a fixture has no name

	deriving sync.Mutex
	unscoped syncmap.Map // of schema.GroupKind: the derived kinds whose scope is not known
}

// newServer starts a server with the builder's CRDs and fixtures.
func newServer(b *ClientBuilder) (*server, error) {
	statuses, err := groupKinds(b.scheme, b.statuses)
	if err != nil {
		return nil, fmt.Errorf("WithStatusSubresource: %w", err)
	}
	r, err := newRules(b)
	if err != nil {
		return nil, err
	}
	s := &server{rules: r, scheme: b.scheme, mapper: b.mapper, statuses: statuses}
	ctx := context.Background()
	if err := s.start(ctx); err != nil {
		return nil, err
	}

	if err := s.installCRDs(ctx, b.crdPaths); err != nil {
		return nil, fmt.Errorf("WithCRDs: %w", err)
	}
	if err := s.seedAll(ctx, b.fixtures); err != nil {
		return nil, err
	}
	if b.strict {
		return s, s.createSystemObjects(ctx)
	}
	return s, nil
}

func (s *server) start(ctx context.Context) error {
	var storeConfig store.Config
	private.Of(&storeConfig).Passive = true
	st, err := store.Open(ctx, storeConfig)
	if err != nil {
		return err
	}

	served := slices.DeleteFunc(builtin.Kinds(), func(k *kind.Kind) bool { return gated.Unserved(k.GroupVersionResource()) })
	kinds := append(gated.Defaults(served), crd.Type().Kind())
	if !s.rules.strict {
		deleteAtOnce(kinds)
	}
	own, err := kind.NewSet(kinds...)
	if err != nil {
		return err
	}
	custom := crd.New(crd.Config{Own: own, Hooks: hook.New(hook.Config{Dial: noWebhook})})
	private.Of(custom).ShareSchemas = true
	cfg := apiserver.Config{
		Kinds:             kinds,
		Definitions:       &apiserver.Definitions{Kind: crd.Type().Kind(), Kinds: custom.Of, Same: custom.Same},
		Authorizer:        authz.Masters(),
		AdmissionFrom:     s.rules.plugins,
		EventTTL:          -1, // The store expires no leases.
		EmptyValuesDiffer: true,
		MaxObjectBytes:    gated.MaxObjectBytes,
	}
	if !s.rules.strict {
		private.Of(&cfg).OnDelete = s.finishNamespace
	}
	if s.api, err = apiserver.New(st, cfg); err != nil {
		return err
	}

	s.passive, err = private.Of(s.api).StartPassive(s.rules)
	return err
}

func noWebhook(context.Context, string, string) (net.Conn, error) {
	return nil, errors.New("the fake client calls no conversion webhook: use the CRD's storage version")
}

// user is the sender of all requests, an administrator.
func user() authn.User { return authn.System("fake-client") }

func (s *server) restConfig() *rest.Config {
	// Nothing can listen on port 0, so a client that ignores Transport fails without reaching anything.
	return &rest.Config{
		Host: "http://127.0.0.1:0", Transport: transport{handler: s.api.HandlerFor(user())}, QPS: -1, WarningHandler: rest.NoWarnings{},
	}
}

func groupKinds(scheme *runtime.Scheme, objects []client.Object) (map[schema.GroupKind]bool, error) {
	set := make(map[schema.GroupKind]bool, len(objects))
	for _, obj := range objects {
		gvk, err := apiutil.GVKForObject(obj, scheme)
		if err != nil {
			return nil, err
		}
		set[gvk.GroupKind()] = true
	}
	return set, nil
}
