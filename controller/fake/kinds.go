package fake

import (
	"context"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"

	authenticationv1 "k8s.io/api/authentication/v1"
	authorizationv1 "k8s.io/api/authorization/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	clientgoscheme "k8s.io/client-go/kubernetes/scheme"

	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller/internal/gated"
)

// kindOf returns a served kind, and derives it first if necessary.
func (s *server) kindOf(gvk schema.GroupVersionKind) (*kind.Kind, error) {
	if k, ok := s.api.Kinds().ByKind(gvk); ok {
		return k, nil
	}
	s.deriving.Lock()
	defer s.deriving.Unlock()
	if k, ok := s.api.Kinds().ByKind(gvk); ok {
		return k, nil
	}

	k, err := s.derive(gvk)
	if err != nil || isReview(gvk) {
		return k, err
	}
	if err := s.passive.Serve(context.Background(), k); err != nil {
		return nil, fmt.Errorf("serve %s: %w", gvk, err)
	}
	k, _ = s.api.Kinds().ByKind(gvk)
	return k, nil
}

// isReview reports whether a kind is a question, such as a TokenReview. The HTTP handler responds to those without a stored kind.
func isReview(gvk schema.GroupVersionKind) bool {
	gv := gvk.GroupVersion()
	return gv == authenticationv1.SchemeGroupVersion || gv == authorizationv1.SchemeGroupVersion
}

// derive returns the kind of a CRD without a schema. Its versions share their objects, as with the conversion strategy None.
func (s *server) derive(gvk schema.GroupVersionKind) (*kind.Kind, error) {
	var stored *kind.Kind
	for _, k := range s.api.Kinds().All() {
		if k.GroupVersionKind().GroupKind() == gvk.GroupKind() {
			stored = k.Stored()
		}
	}
	guessed, _ := meta.UnsafeGuessKindToResource(gvk)
	lacksVersion := stored != nil && !isDerived(stored) // Kubernetes or the CRD does not serve it.
	if lacksVersion || gated.Unserved(guessed) || s.isUndeclared(gvk) {
		return nil, &meta.NoKindMatchError{GroupKind: gvk.GroupKind(), SearchedVersions: []string{gvk.Version}}
	}

	k := kind.Kind{Group: gvk.Group, Version: gvk.Version, Name: gvk.Kind}
	k.Strategy = kind.Strategy{Status: s.statuses[gvk.GroupKind()], Generation: kind.GenerationAlways}
	if stored == nil {
		k.Plural, k.Namespaced = s.resourceOf(gvk)
	} else {
		k.Plural, k.Namespaced = stored.Plural, stored.Namespaced
		k.Hub = &kind.Hub{Kind: stored, To: relabel(stored.GroupVersionKind()), From: relabel(gvk)}
	}
	t, err := kind.Dynamic(k)
	if err != nil {
		return nil, err
	}
	return t.Kind(), nil
}

// isUndeclared reports whether a strict server has to take a kind for a misspelling.
func (s *server) isUndeclared(gvk schema.GroupVersionKind) bool {
	if !s.rules.strict || isReview(gvk) || s.scheme.Recognizes(gvk) {
		return false
	}
	if s.mapper == nil {
		return true
	}
	_, err := s.mapper.RESTMapping(gvk.GroupKind(), gvk.Version)
	return err != nil
}

func isDerived(k *kind.Kind) bool { return k.IsDynamic() && k.Custom == nil }

// resourceOf returns the resource name and the scope of a new derived kind. A scheme knows neither.
func (s *server) resourceOf(gvk schema.GroupVersionKind) (plural string, namespaced bool) {
	guessed, _ := meta.UnsafeGuessKindToResource(gvk)
	if isReview(gvk) {
		return guessed.Resource, strings.HasPrefix(gvk.Kind, "Local")
	}
	if s.mapper != nil {
		if m, err := s.mapper.RESTMapping(gvk.GroupKind(), gvk.Version); err == nil {
			return m.Resource.Resource, m.Scope.Name() == meta.RESTScopeNameNamespace
		}
	}
	s.unscoped.Store(gvk.GroupKind(), true)
	return guessed.Resource, true
}

func (s *server) isUnscoped(k *kind.Kind) bool {
	_, ok := s.unscoped.Load(k.GroupVersionKind().GroupKind())
	return ok
}

// relabel returns a conversion that changes only the apiVersion.
func relabel(gvk schema.GroupVersionKind) func(context.Context, []kind.Instance) ([]kind.Instance, error) {
	return func(_ context.Context, objects []kind.Instance) ([]kind.Instance, error) {
		out := make([]kind.Instance, len(objects))
		for i, obj := range objects {
			out[i] = obj.(runtime.Object).DeepCopyObject().(kind.Instance)
			out[i].GetObjectKind().SetGroupVersionKind(gvk)
		}
		return out, nil
	}
}

// serveScheme derives all kinds of the scheme, for clients that use discovery or URLs. client-go's own are built in, or not served.
func (s *server) serveScheme() error {
	types := s.scheme.AllKnownTypes()
	byName := func(a, b schema.GroupVersionKind) int { return strings.Compare(a.String(), b.String()) }
	for _, gvk := range slices.SortedFunc(maps.Keys(types), byName) {
		isObject := reflect.PointerTo(types[gvk]).Implements(reflect.TypeFor[metav1.Object]())
		isOfClientGo := strings.HasPrefix(types[gvk].PkgPath(), "k8s.io/api") && clientgoscheme.Scheme.Recognizes(gvk)
		if !isObject || isOfClientGo || gvk.Version == runtime.APIVersionInternal {
			continue
		}
		if _, err := s.kindOf(gvk); err != nil && !meta.IsNoMatchError(err) {
			return err
		}
	}
	return nil
}

// defaultMapper maps the built-in kinds and those of CRDs, like the discovery of a cluster that has nothing else installed.
func (s *server) defaultMapper() meta.RESTMapper {
	kinds := slices.DeleteFunc(s.api.Kinds().All(), isDerived)
	var versions []schema.GroupVersion
	for _, k := range kinds {
		if gv := k.GroupVersionKind().GroupVersion(); !slices.Contains(versions, gv) {
			versions = append(versions, gv)
		}
	}
	slices.SortStableFunc(versions, func(a, b schema.GroupVersion) int { return kind.CompareVersions(a.Version, b.Version) })

	mapper := meta.NewDefaultRESTMapper(versions)
	for _, k := range kinds {
		scope := meta.RESTScopeRoot
		if k.Namespaced {
			scope = meta.RESTScopeNamespace
		}
		gvk := k.GroupVersionKind()
		mapper.AddSpecific(gvk, k.GroupVersionResource(), gvk.GroupVersion().WithResource(k.Singular), scope)
	}
	return mapper
}
