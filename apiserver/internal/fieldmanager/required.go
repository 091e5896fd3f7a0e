package fieldmanager

import (
	"bytes"
	"encoding/json"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"sigs.k8s.io/structured-merge-diff/v6/fieldpath"
	"sigs.k8s.io/structured-merge-diff/v6/typed"

	"github.com/keelson-dev/keelson/apiserver/kind"
)

// checkRequired asks a kind's Required about the JSON that a CRD would have after an apply. The Go value, merged, cannot
// tell which fields are absent, so that JSON is rebuilt from the live object, without the fields that lost
// their last manager, and the configuration.
func (m *Manager) checkRequired(k *kind.Kind, subresource string, live, merged kind.Instance, configuration map[string]any) error {
	t, err := m.typesOf(k)
	if err != nil {
		return err
	}
	before, err := t.typed(wrap(k, live), typed.AllowDuplicates)
	if err != nil {
		return err
	}
	change, err := t.typ.FromUnstructured(configuration)
	if err != nil {
		return err
	}
	had, err := ownedFields(k, live, before)
	if err != nil {
		return err
	}
	has, err := ownedFields(k, merged, before)
	if err != nil {
		return err
	}
	after, err := before.RemoveItems(had.Difference(has)).Merge(change)
	if err != nil {
		return err
	}
	data, err := json.Marshal(after.AsValue().Unstructured())
	if err != nil {
		return err
	}
	if errs := k.Lacking(data, subresource); len(errs) > 0 {
		return apierrors.NewInvalid(k.GroupVersionKind().GroupKind(), merged.GetName(), errs)
	}
	return nil
}

// ownedFields returns the fields of obj that have a manager, with the structs that contain them.
func ownedFields(k *kind.Kind, obj kind.Instance, typ *typed.TypedValue) (*fieldpath.Set, error) {
	all := &fieldpath.Set{}
	for _, entry := range obj.GetManagedFields() {
		if entry.APIVersion != k.APIVersion() || entry.FieldsV1 == nil {
			continue
		}
		var set fieldpath.Set
		if err := set.FromJSON(bytes.NewReader(rawOf(entry))); err != nil {
			return nil, err
		}
		all = all.Union(&set)
	}
	return all.EnsureNamedFieldsAreMembers(typ.Schema(), typ.TypeRef()), nil
}
