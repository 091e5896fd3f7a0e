package fieldmanager

import (
	"cmp"
	"errors"
	"fmt"
	"reflect"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"sigs.k8s.io/structured-merge-diff/v6/fieldpath"
	"sigs.k8s.io/structured-merge-diff/v6/merge"
	"sigs.k8s.io/structured-merge-diff/v6/typed"

	"github.com/keelson-dev/keelson/apiserver/kind"
)

// general tracks every write to one version and subresource, with structured-merge-diff. Its results and error texts are those of
// apimachinery's managedfields, which it cannot use: that package's API has the types of a major version of structured-merge-diff
// that changes with the Kubernetes release.
type general struct {
	converter
	kind        *kind.Kind
	subresource string
	updater     *merge.Updater
	unmanaged   *fieldpath.Set
}

func newGeneral(c converter, subresource string, filters map[fieldpath.APIVersion]fieldpath.Filter) *general {
	g := &general{converter: c, kind: c.types.kind, subresource: subresource, unmanaged: fieldpath.NewSet()}
	g.updater = (&merge.UpdaterBuilder{Converter: c, IgnoreFilter: filters}).BuildUpdater()
	for _, name := range []string{"apiVersion", "kind", "metadata"} {
		g.unmanaged.Insert(fieldpath.MakePathOrDie(name))
	}
	for _, name := range []string{
		"name", "namespace", "creationTimestamp", "selfLink", "uid", "clusterName", "generation", "managedFields", "resourceVersion",
	} {
		g.unmanaged.Insert(fieldpath.MakePathOrDie("metadata", name))
	}
	return g
}

// update sets the managed fields of obj, which manager has written over live.
func (g *general) update(live, obj kind.Instance, manager string) error {
	owners := g.ownersBefore(live, obj)
	obj.SetManagedFields(nil)
	if len(owners.fields) == 0 && live.GetUID() != "" { // An object without owners has none until it is applied.
		return nil
	}
	if err := g.track(owners, wrap(g.kind, live), wrap(g.kind, obj), manager); err != nil {
		return err
	}
	entries, err := owners.encode()
	obj.SetManagedFields(entries)
	return err
}

// ownersBefore returns the owners that an update starts from. A write to the main resource may replace or clear those of live.
func (g *general) ownersBefore(live, obj kind.Instance) *ownership {
	if sent := obj.GetManagedFields(); g.subresource == "" && sent != nil {
		if len(sent) == 0 || (len(sent) == 1 && reflect.ValueOf(sent[0]).IsZero()) {
			return newOwnership()
		}
		if owners, err := decodeOwnership(sent); err == nil {
			return owners
		}
	}
	if owners, err := decodeOwnership(live.GetManagedFields()); err == nil {
		return owners
	}
	return newOwnership()
}

// track gives manager the fields in which two objects differ.
func (g *general) track(owners *ownership, live, obj runtime.Object, manager string) error {
	gv := g.kind.GroupVersionKind().GroupVersion()
	ownObj, err := g.toVersion(obj, gv)
	if err != nil {
		return fmt.Errorf("failed to convert new object (%s) to proper version (%v): %s", describe(obj), gv, err.Error())
	}
	ownLive, err := g.toVersion(live, gv)
	if err != nil {
		return failure("convert live object (%s) to proper version", live, err)
	}
	after, err := g.toTyped(ownObj, typed.AllowDuplicates)
	if err != nil {
		return failure("convert new object (%s) to smd typed", ownObj, err)
	}
	before, err := g.toTyped(ownLive, typed.AllowDuplicates)
	if err != nil {
		return failure("convert live object (%s) to smd typed", ownLive, err)
	}
	// The change gets an owner of its own first, which shows whether there is one.
	const change = "current-operation"
	if _, owners.fields, err = g.updater.Update(before, after, fieldpath.APIVersion(gv.String()), owners.fields, change); err != nil {
		return failure("update ManagedFields (%s)", ownObj, err)
	}
	owners.release(change, g.unmanaged)
	if _, changed := owners.fields[change]; changed {
		key := g.ownerKey(manager, metav1.ManagedFieldsOperationUpdate)
		owners.absorb(key, change)
		owners.times[key] = now()
	}
	owners.capUpdaters()
	return nil
}

// apply returns a new object: live with the configuration merged into it.
func (g *general) apply(live kind.Instance, configuration *unstructured.Unstructured, manager string, force bool) (kind.Instance, error) {
	owners, err := decodeOwnership(live.GetManagedFields())
	if err != nil {
		return nil, fmt.Errorf("failed to decode managed fields: %w", err)
	}
	if gvk := configuration.GroupVersionKind(); gvk != g.kind.GroupVersionKind() {
		return nil, apierrors.NewBadRequest(fmt.Sprintf("invalid object type: %v", gvk))
	}
	obj, err := g.merge(owners, live, configuration, manager, force)
	var conflicts merge.Conflicts
	if errors.As(err, &conflicts) && manager == kubectlManager {
		if conflicts = g.beyondLastApplied(live, conflicts); len(conflicts) == 0 {
			obj, err = g.merge(owners, live, configuration, manager, true)
		}
	}
	switch {
	case len(conflicts) > 0:
		return nil, conflictError(conflicts)
	case err != nil:
		return nil, err
	}
	if manager == kubectlManager {
		if err := updateLastApplied(obj, configuration); err != nil {
			return nil, err
		}
	}
	entries, err := owners.encode()
	obj.SetManagedFields(entries)
	return obj, err
}

// merge is one attempt of an apply. It updates owners.
func (g *general) merge(
	owners *ownership, live kind.Instance, configuration *unstructured.Unstructured, manager string, force bool,
) (kind.Instance, error) {
	if len(owners.fields) == 0 {
		empty := g.kind.New()
		g.kind.Stamp(empty)
		if err := g.track(owners, wrap(g.kind, empty), wrap(g.kind, live), "before-first-apply"); err != nil {
			return nil, fmt.Errorf("failed to create manager for existing fields: %w", err)
		}
	}
	if configuration.GetManagedFields() != nil {
		return nil, apierrors.NewBadRequest("metadata.managedFields must be nil")
	}
	gv := g.kind.GroupVersionKind().GroupVersion()
	ownLive, err := g.toVersion(wrap(g.kind, live), gv)
	if err != nil {
		return nil, failure("convert live object (%s) to proper version", wrap(g.kind, live), err)
	}
	change, err := g.toTyped(configuration)
	if err != nil {
		return nil, failure("create typed patch object (%s)", configuration, err)
	}
	before, err := g.toTyped(ownLive, typed.AllowDuplicates)
	if err != nil {
		return nil, failure("create typed live object (%s)", ownLive, err)
	}
	key := g.ownerKey(manager, metav1.ManagedFieldsOperationApply)
	after, fields, err := g.updater.Apply(before, change, fieldpath.APIVersion(gv.String()), owners.fields, key, force)
	if err != nil {
		return nil, err
	}
	owners.fields = fields
	owners.release(key, g.unmanaged)
	if after == nil { // Nothing has changed but, perhaps, the owners.
		return unwrap(wrap(g.kind, live).DeepCopyObject())
	}
	owners.times[key] = now()
	merged, err := g.toObject(after)
	if err != nil {
		return nil, failure("convert new typed object (%s) to object", configuration, err)
	}
	if merged, err = g.toVersion(merged, gv); err != nil {
		return nil, failure("convert new object (%s) to proper version", configuration, err)
	}
	g.Default(merged)
	return unwrap(merged)
}

func (g *general) ownerKey(manager string, operation metav1.ManagedFieldsOperationType) string {
	return ownerKey(metav1.ManagedFieldsEntry{
		Manager: cmp.Or(manager, "unknown"), Operation: operation, APIVersion: g.kind.APIVersion(), Subresource: g.subresource,
	})
}

// failure reports a step that failed. It keeps only the text of err, so that a webhook's Status does not become the response.
func failure(step string, obj runtime.Object, err error) error {
	return errors.New("failed to " + fmt.Sprintf(step, describe(obj)) + ": " + err.Error())
}

func describe(obj runtime.Object) string {
	namespace, name := "<unknown>", "<unknown>"
	if inst, err := unwrap(obj); err == nil {
		namespace, name = inst.GetNamespace(), inst.GetName()
	}
	return fmt.Sprintf("%s/%s; %v", namespace, name, obj.GetObjectKind().GroupVersionKind())
}

// Convert implements [merge.Converter]. It converts by way of the request's version.
func (c converter) Convert(v *typed.TypedValue, version fieldpath.APIVersion) (*typed.TypedValue, error) {
	target, err := schema.ParseGroupVersion(string(version))
	if err != nil {
		return v, err
	}
	if object := v.AsValue(); object != nil && object.IsMap() {
		if has, ok := object.AsMap().Get("apiVersion"); ok && has.IsString() && has.AsString() == target.String() {
			return v, nil
		}
	}
	obj, err := c.toObject(v)
	if err != nil {
		return v, err
	}
	for _, gv := range []schema.GroupVersion{c.types.kind.GroupVersionKind().GroupVersion(), target} {
		if obj, err = c.toVersion(obj, gv); err != nil {
			return v, err
		}
	}
	return c.toTyped(obj)
}

// IsMissingVersionError implements [merge.Converter]. The owners of a version that no longer exists are dropped.
func (converter) IsMissingVersionError(err error) bool { return runtime.IsNotRegisteredError(err) }
