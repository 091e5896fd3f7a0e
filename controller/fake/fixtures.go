package fake

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"time"
	"uuid"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/managedfields"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/client/apiutil"

	"github.com/keelson-dev/keelson/apiserver/builtin"
	api "github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/crd"
	"github.com/keelson-dev/keelson/apiserver/kind"
)

// fixtureVersion is the resourceVersion that controller-runtime gives a fixture.
const fixtureVersion = "999"

// seedAll stores fixtures and the items of lists.
func (s *server) seedAll(ctx context.Context, fixtures []runtime.Object) error {
	var crds, others []runtime.Object
	for _, fixture := range fixtures {
		items := []runtime.Object{fixture}
		if meta.IsListType(fixture) {
			var err error
			if items, err = meta.ExtractList(fixture); err != nil {
				return fmt.Errorf("fixture %T: %w", fixture, err)
			}
		}
		for _, item := range items {
			if gvk, _ := apiutil.GVKForObject(item, s.scheme); gvk.Group == crd.Group {
				crds = append(crds, item)
			} else {
				others = append(others, item)
			}
		}
	}

	for _, item := range slices.Concat(crds, others) { // An established CRD must define its kind before that is derived.
		obj, ok := item.(client.Object)
		if !ok {
			return fmt.Errorf("fixture %T: want an object with metadata, or a list", item)
		}
		if err := s.seed(ctx, obj); err != nil {
			return fmt.Errorf("fixture %T %q: %w", obj, obj.GetName(), err)
		}
	}
	return nil
}

// seed stores a fixture, and sets the metadata that the server has added in it, because tests go on to update the fixture itself.
func (s *server) seed(ctx context.Context, fixture client.Object) error {
	gvk, err := apiutil.GVKForObject(fixture, s.scheme)
	if err != nil {
		return err
	}
	k, err := s.kindOf(gvk)
	if err != nil {
		return err
	}
	if isReview(gvk) {
		return fmt.Errorf("a %s is never stored: use WithInterceptorFuncs to choose the response", gvk.Kind)
	}
	if err := managedfields.ValidateManagedFields(fixture.GetManagedFields()); err != nil {
		return fmt.Errorf("managedFields: %w", err) // The field manager would drop them silently.
	}

	if s.rules.strict {
		identify(k, fixture)
	}
	obj, err := instanceOf(k, fixture)
	if err != nil {
		return err
	}
	isConverted := k.Hub != nil // The hooks of an update do not see the storage version, so they cannot add its defaults then.
	secret, isSecret := obj.(*corev1.Secret)
	hasText := isSecret && len(secret.StringData) > 0 // It would overwrite the data of the first write.
	needsDefaults := s.rules.strict || isConverted || hasText
	if needsDefaults && k.Default != nil {
		k.Default(obj)
	}
	s.nameless = s.nameless || obj.GetName() == ""
	obj.SetName(cmp.Or(obj.GetName(), noName))
	if obj.SetNamespace(""); k.Namespaced {
		obj.SetNamespace(cmp.Or(fixture.GetNamespace(), noNamespace))
	}
	if obj.SetResourceVersion(""); s.rules.countsVersions {
		obj.SetResourceVersion(cmp.Or(fixture.GetResourceVersion(), fixtureVersion))
	}
	s.rules.uids.Store(obj.GetUID(), true)

	version, err := s.passive.Seed(ctx, k, obj)
	if err == nil && version != fixture.GetResourceVersion() { // Parallel tests may share a fixture that has a version.
		fixture.SetResourceVersion(version)
	}
	return err
}

// identify adds the metadata that every object of a real server has.
func identify(k *kind.Kind, obj metav1.Object) {
	if obj.GetUID() == "" {
		obj.SetUID(types.UID(uuid.NewV4().String()))
	}
	if obj.GetCreationTimestamp().Time.IsZero() {
		obj.SetCreationTimestamp(metav1.Unix(time.Now().Unix(), 0))
	}
	if obj.GetGeneration() == 0 && k.CountsGeneration() {
		obj.SetGeneration(1)
	}
}

// instanceOf returns a copy of obj in the server's Go type.
func instanceOf(k *kind.Kind, obj client.Object) (kind.Instance, error) {
	u, err := toUnstructured(obj)
	if err != nil {
		return nil, err
	}
	u.SetGroupVersionKind(k.GroupVersionKind())
	data, err := json.Marshal(u.Object)
	if err != nil {
		return nil, err
	}
	return k.DecodeJSON(data, false)
}

// createSystemObjects creates the namespaces and priority classes of a new cluster, unless they are fixtures.
func (s *server) createSystemObjects(ctx context.Context) error {
	var requests []*api.Request
	for _, name := range []string{metav1.NamespaceDefault, metav1.NamespaceSystem, metav1.NamespacePublic, corev1.NamespaceNodeLease} {
		requests = append(requests, &api.Request{Verb: api.Create, Kind: kind.Namespace.Kind(), Object: &corev1.Namespace{Name: name}})
	}
	for _, class := range builtin.SystemPriorityClasses() {
		requests = append(requests, &api.Request{Verb: api.Create, Kind: kind.PriorityClass.Kind(), Object: class})
	}

	for _, req := range requests {
		if _, err := s.api.Client(user()).Do(ctx, req); err != nil && !apierrors.IsAlreadyExists(err) {
			return fmt.Errorf("create %s %s: %w", req.Kind.Name, req.Object.GetName(), err)
		}
	}
	return nil
}
