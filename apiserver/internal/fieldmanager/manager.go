package fieldmanager

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"
	"sigs.k8s.io/structured-merge-diff/v6/fieldpath"

	"github.com/keelson-dev/keelson/apiserver/internal/mismatch"
	"github.com/keelson-dev/keelson/apiserver/kind"
)

// Manager keeps the managed fields of one kind's objects, in all its versions.
type Manager struct {
	versions func() []*kind.Kind

	mu    sync.Mutex
	types map[*kind.Kind]func() (*types, error)
	ready map[scope]*general // of kinds with one version
}

// scope is what upstream has a field manager for.
type scope struct {
	kind        *kind.Kind
	subresource string
}

// New makes a manager. It does no work yet. versions answers all versions of the kind.
func New(versions func() []*kind.Kind) *Manager {
	return &Manager{
		versions: versions, types: map[*kind.Kind]func() (*types, error){}, ready: map[scope]*general{},
	}
}

// Update sets obj's managed fields to what they are after manager has written obj over live, through a subresource or
// (empty) the main one. Live is nil when obj is new. Fields that the subresource does not write must be live's already.
//
// What obj's managed fields say counts as the client's wish, on the main resource: they replace live's, an empty list or
// one with an empty entry forgets them all, none or unreadable ones leave them. When the fields cannot be worked out, as
// with a list map whose items have no key, live's stay, as upstream. They also stay if working them out would take too long.
func (m *Manager) Update(ctx context.Context, k *kind.Kind, subresource string, live, obj kind.Instance, manager string) {
	if m.quick(k, subresource, live, obj, manager) || m.quickUpdate(k, subresource, live, obj, manager) {
		return
	}
	m.UpdateByGoValues(ctx, k, subresource, live, obj, manager)
}

// UpdateByGoValues is a slower Update that compares the atomic lists of built-in kinds as kube-apiserver does: as Go values, so that
// an empty list inside one differs from none, and the quantity 0.5 from 500m.
func (m *Manager) UpdateByGoValues(ctx context.Context, k *kind.Kind, subresource string, live, obj kind.Instance, manager string) {
	err := m.update(ctx, k, subresource, live, obj, manager)
	if err == nil {
		return
	}
	obj.SetManagedFields(nil)
	if live != nil {
		obj.SetManagedFields(copyEntries(live.GetManagedFields()))
	}
}

func (m *Manager) update(ctx context.Context, k *kind.Kind, subresource string, live, obj kind.Instance, manager string) (err error) {
	defer func() { // structured-merge-diff takes some shapes of values for granted
		if v := recover(); v != nil {
			err = fmt.Errorf("managed fields of %s %s: %v", k, obj.GetName(), v)
		}
	}()
	if live == nil {
		live = k.New()
	}
	if err := m.checkSteps(k, live, obj); err != nil {
		return err
	}
	general, err := m.general(ctx, k, subresource)
	if err != nil {
		return err
	}
	if entries := obj.GetManagedFields(); len(entries) > 0 && !sameEntries(entries, live.GetManagedFields()) {
		sorted, _ := ordered(entries) // nil if they are unreadable, which keeps those of live
		obj.SetManagedFields(sorted)
	}
	if err := general.update(live, obj, manager); err != nil {
		return err
	}
	wholeSeconds(obj)
	return nil
}

// Apply merges a configuration (JSON as a map, of the kind's version) into live, which is the kind's empty object when
// there is none yet, and answers the merged object. The object is new, and complete with its managed fields; its metadata has
// what the configuration said, such as resourceVersion and uid.
//
// The error is an *apierrors.StatusError: a 409 with a cause per field when others own what the configuration changes, unless
// force takes the fields over; a 400 when the configuration does not fit the kind, which for a custom resource is
// a 500, as in kube-apiserver; a 422 for values that an application's Go type cannot hold.
func (m *Manager) Apply(ctx context.Context, k *kind.Kind, subresource string, live kind.Instance, configuration map[string]any, manager string, force bool) (kind.Instance, error) {
	if obj := m.quickApply(k, subresource, live, configuration, manager); obj != nil {
		return obj, nil
	}
	return m.apply(ctx, k, subresource, live, configuration, manager, force)
}

func (m *Manager) apply(ctx context.Context, k *kind.Kind, subresource string, live kind.Instance, configuration map[string]any, manager string, force bool) (merged kind.Instance, err error) {
	if err := m.checkSteps(k, live, &unstructured.Unstructured{Object: configuration}); err != nil {
		return nil, err
	}
	general, err := m.general(ctx, k, subresource)
	if err != nil {
		return nil, apierrors.NewInternalError(err)
	}
	defer func() { // structured-merge-diff takes some shapes of values for granted
		if v := recover(); v != nil {
			merged, err = nil, apierrors.NewBadRequest(fmt.Sprintf("the configuration does not fit the object: %v", v))
		}
	}()
	obj, err := general.apply(live, &unstructured.Unstructured{Object: configuration}, manager, force)
	if err != nil {
		err = cmp.Or(wrongValues(k, configuration), err)
	}
	var status *apierrors.StatusError
	switch {
	case errors.As(err, &status):
		return nil, status
	case err != nil && k.Custom != nil:
		return nil, serverError(err.Error())
	case err != nil:
		return nil, apierrors.NewBadRequest(err.Error())
	}
	if k.RequiredOnApply {
		if err := m.checkRequired(k, subresource, live, obj, configuration); err != nil {
			return nil, err
		}
	}
	if _, ok := obj.(runtime.Unstructured); ok {
		obj = k.Copy(obj) // which may share parts with live and the configuration
	}
	wholeSeconds(obj)
	return obj, nil
}

// wrongValues returns an error if an application's Go type cannot hold a configuration. Its paths are those of the configuration,
// where list items may have other indexes than in the merged object.
func wrongValues(k *kind.Kind, configuration map[string]any) error {
	if k.IsDynamic() || k.Protobuf() {
		return nil
	}
	_, err := ownInstance(k, &unstructured.Unstructured{Object: configuration})
	if wrong, ok := errors.AsType[*mismatch.Error](err); ok && !errors.Is(err, errLargeNumber) {
		return apierrors.NewInvalid(k.GroupVersionKind().GroupKind(), wrong.Name, wrong.Fields)
	}
	return nil
}

// general returns the general path for a version and a subresource.
func (m *Manager) general(ctx context.Context, k *kind.Kind, subresource string) (*general, error) {
	m.mu.Lock()
	f := m.ready[scope{k, subresource}]
	m.mu.Unlock()
	if f != nil {
		return f, nil
	}
	t, err := m.typesOf(k)
	if err != nil {
		return nil, err
	}
	versions := m.allVersions(k)
	c := converter{types: t, manager: m, ctx: ctx, versions: versions}
	filters := make(map[fieldpath.APIVersion]fieldpath.Filter, len(versions))
	for _, v := range versions {
		// kube-apiserver has no filter for a version of a CRD that is neither served nor stored.
		if k.Custom == nil || v == k || subresource == subStatus && v.Status && (v == k.Stored() || slices.Contains(m.versions(), v)) {
			filters[fieldpath.APIVersion(v.APIVersion())] = filterOf(v, subresource)
		}
	}
	f = newGeneral(c, subresource, filters)
	if len(versions) == 1 { // with others it may have to convert, which takes the context
		m.mu.Lock()
		m.ready[scope{k, subresource}] = f
		m.mu.Unlock()
	}
	return f, nil
}

// allVersions returns the versions that a manager may have used. For a CRD, they include those that are not served.
func (m *Manager) allVersions(k *kind.Kind) []*kind.Kind {
	versions := m.versions()
	if k.Custom == nil {
		return versions
	}
	for _, v := range append([]*kind.Kind{k.Stored()}, k.Stored().Former...) {
		if !slices.Contains(versions, v) {
			versions = append(slices.Clip(versions), v)
		}
	}
	return versions
}

// typesOf makes the merge types of a version when it is first written.
func (m *Manager) typesOf(k *kind.Kind) (*types, error) {
	m.mu.Lock()
	make := m.types[k]
	if make == nil {
		make = sync.OnceValues(func() (*types, error) { return newTypes(k) })
		m.types[k] = make
	}
	m.mu.Unlock()
	return make()
}

// wholeSeconds makes the times of entries what they are once stored, and entries of one object share no memory with
// those of another.
func wholeSeconds(obj kind.Instance) {
	entries := obj.GetManagedFields()
	for i := range entries {
		if t := entries[i].Time; t != nil {
			entries[i].Time = &metav1.Time{Time: t.Truncate(time.Second).Local()}
		}
	}
	obj.SetManagedFields(entries)
}

var _ runtime.Object = object{}
