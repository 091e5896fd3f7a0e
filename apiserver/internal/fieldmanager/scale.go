package fieldmanager

import (
	"context"
	"fmt"
	"net/http"
	"reflect"
	"slices"
	"strings"
	"sync"

	autoscalingv1 "k8s.io/api/autoscaling/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"sigs.k8s.io/structured-merge-diff/v6/fieldpath"
	"sigs.k8s.io/structured-merge-diff/v6/typed"

	"github.com/keelson-dev/keelson/apiserver/kind"
)

// The subresources that own fields of their own.
const (
	subStatus = "status"
	subScale  = "scale"
)

// Scale is the manager of a kind's scale subresource. Who manages spec.replicas of a Scale is kept in the entries of the
// object itself, at the path where the kind has its replica count.
type Scale struct {
	of    *Manager
	kind  *kind.Kind // Scale itself
	scale *Manager

	custom bool // the kind is a version of a CRD

	mu    sync.Mutex
	paths map[*kind.Kind]fieldpath.Path // nil when nothing changes as the version is scaled
}

// NewScale makes the manager for the scale subresource of the kind that m manages; k is any of its versions.
func NewScale(m *Manager, k *kind.Kind) *Scale {
	sent := k.Sent(subScale)
	return &Scale{
		of: m, kind: sent, custom: k.Custom != nil, scale: New(func() []*kind.Kind { return []*kind.Kind{sent} }), paths: map[*kind.Kind]fieldpath.Path{},
	}
}

// Update is [Manager.Update] for a Scale.
func (s *Scale) Update(ctx context.Context, live, scale *autoscalingv1.Scale, manager string) {
	s.scale.Update(ctx, s.kind, subScale, live, scale, manager)
}

// Apply is [Manager.Apply] for a Scale.
func (s *Scale) Apply(ctx context.Context, live *autoscalingv1.Scale, configuration map[string]any, manager string, force bool) (kind.Instance, error) {
	out, err := s.scale.Apply(ctx, s.kind, subScale, live, configuration, manager, force)
	if !s.custom || (err != nil && !apierrors.IsConflict(err)) {
		return out, err
	}
	// kube-apiserver 1.37 cannot apply a change to the Scale of a custom resource.
	const cause = "autoscaling/v1, Kind=Scale) to proper version: request to convert CR to an invalid group/version: autoscaling/v1"
	if len(live.ManagedFields) == 0 {
		return nil, serverError("failed to create manager for existing fields: failed to convert live object (/; " + cause)
	}
	if scale, ok := out.(*autoscalingv1.Scale); ok && changedScale(*scale, *live, manager) {
		namespace, _, _ := unstructured.NestedString(configuration, "metadata", "namespace")
		return nil, serverError(fmt.Sprintf("failed to convert new object (%s/%s; %s", namespace, scale.Name, cause))
	}
	return out, err
}

// changedScale reports whether an apply has changed a Scale. An empty map or a null counts as a change, although only the time of the
// manager's entry may show it.
func changedScale(scale, live autoscalingv1.Scale, manager string) bool {
	timed := func(e metav1.ManagedFieldsEntry) bool {
		return e.Manager == manager && e.Operation == metav1.ManagedFieldsOperationApply && e.Subresource == subScale && e.Time != nil
	}
	if slices.ContainsFunc(scale.ManagedFields, timed) && !slices.ContainsFunc(live.ManagedFields, timed) {
		return true
	}
	scale.TypeMeta, scale.ManagedFields = live.TypeMeta, live.ManagedFields
	return !reflect.DeepEqual(scale, live)
}

// serverError is the response of kube-apiserver to an error that has no status of its own.
func serverError(message string) error {
	return &apierrors.StatusError{ErrStatus: metav1.Status{Status: metav1.StatusFailure, Code: http.StatusInternalServerError, Message: message}}
}

// path finds the field that a version's Scale.Set writes.
func (s *Scale) path(k *kind.Kind) fieldpath.Path {
	s.mu.Lock()
	path, ok := s.paths[k]
	s.mu.Unlock()
	if ok {
		return path
	}
	if k.Custom != nil { // the path is declared, and may lead into an atomic value
		declared, _ := k.Custom.Unscaled(k.New()) // an empty object has no field of the wrong type
		for _, name := range strings.Split(declared, ".")[1:] {
			path = append(path, fieldpath.PathElement{FieldName: &name})
		}
	} else if t, err := s.of.typesOf(k); err == nil && k.Scale != nil {
		path = replicasPath(k, t)
	}
	s.mu.Lock()
	s.paths[k] = path
	s.mu.Unlock()
	return path
}

func replicasPath(k *kind.Kind, t *types) fieldpath.Path {
	var values [2]*typed.TypedValue
	for i := range values {
		obj := k.New()
		k.Stamp(obj)
		k.Scale.Set(obj, int32(i+1))
		v, err := t.typed(wrap(k, obj), typed.AllowDuplicates)
		if err != nil {
			return nil
		}
		values[i] = v
	}
	compared, err := values[0].Compare(values[1])
	if err != nil {
		return nil
	}
	for path := range compared.Modified.All() {
		return path.Copy()
	}
	return nil
}

// versionPaths returns the path of the replica count in each version. It is nil for a version that cannot be scaled.
func (s *Scale) versionPaths(k *kind.Kind) map[fieldpath.APIVersion]fieldpath.Path {
	paths := map[fieldpath.APIVersion]fieldpath.Path{}
	for _, v := range s.of.allVersions(k) {
		paths[fieldpath.APIVersion(v.APIVersion())] = s.path(v)
	}
	return paths
}

func scaleReplicas() fieldpath.Path { return fieldpath.MakePathOrDie("spec", "replicas") }

// Of gives the entries of an object's Scale; k is the version that was asked for. Unreadable entries are none.
func (s *Scale) Of(k *kind.Kind, parent []metav1.ManagedFieldsEntry) []metav1.ManagedFieldsEntry {
	owners, err := decodeOwnership(parent)
	if err != nil {
		return nil
	}
	paths := s.versionPaths(k)
	for key, owned := range owners.fields {
		if path := paths[owned.APIVersion()]; path != nil && owned.Set().Has(path) {
			owners.fields[key] = fieldpath.NewVersionedSet(fieldpath.NewSet(scaleReplicas()), "autoscaling/v1", owned.Applied())
		} else {
			delete(owners.fields, key)
		}
	}
	entries, _ := owners.encode()
	return entries
}

// Parent gives an object's entries after its Scale's have become scale.
func (s *Scale) Parent(k *kind.Kind, parent, scale []metav1.ManagedFieldsEntry) []metav1.ManagedFieldsEntry {
	if s.path(k) == nil {
		return parent
	}
	owners, err := decodeOwnership(parent)
	if err != nil {
		return parent
	}
	scalers, err := decodeOwnership(scale)
	if err != nil {
		return parent
	}
	paths := s.versionPaths(k)
	for key, owned := range owners.fields {
		path, known := paths[owned.APIVersion()]
		_, stillOwns := scalers.fields[key]
		switch {
		case !known:
			delete(owners.fields, key)
		case path == nil || !owned.Set().Has(path):
		case stillOwns:
			delete(scalers.fields, key)
		default:
			owners.release(key, fieldpath.NewSet(path))
		}
	}
	for key, owned := range scalers.fields { // As in kube-apiserver, a new owner gets no time.
		if owned.Set().Has(scaleReplicas()) {
			owners.fields[key] = fieldpath.NewVersionedSet(fieldpath.NewSet(s.path(k)), fieldpath.APIVersion(k.APIVersion()), owned.Applied())
		}
	}
	entries, err := owners.encode()
	if err != nil {
		return parent
	}
	return entries
}
