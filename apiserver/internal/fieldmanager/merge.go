package fieldmanager

import (
	"fmt"
	"strings"

	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"sigs.k8s.io/structured-merge-diff/v6/fieldpath"
	"sigs.k8s.io/structured-merge-diff/v6/schema"
	"sigs.k8s.io/structured-merge-diff/v6/typed"
	"sigs.k8s.io/structured-merge-diff/v6/value"

	"github.com/keelson-dev/keelson/apiserver/kind"
)

// Merge is obj with the fields of a configuration, which get no manager: it is what a mutating policy does. Lists and maps that are always written as
// a whole may not be in the configuration, since what it leaves out of them would be lost. The object stays as it is.
func (m *Manager) Merge(k *kind.Kind, obj kind.Instance, configuration map[string]any) (merged kind.Instance, err error) {
	t, err := m.typesOf(k)
	if err != nil {
		return nil, err
	}
	defer func() { // structured-merge-diff takes some shapes of values for granted
		if v := recover(); v != nil {
			merged, err = nil, fmt.Errorf("the configuration does not fit the object: %v", v)
		}
	}()
	configuration["apiVersion"], configuration["kind"] = k.APIVersion(), k.Name
	change, err := t.typ.FromUnstructured(configuration)
	if err != nil {
		return nil, fmt.Errorf("failed to convert patch object to typed object: %w", err)
	}
	if whole := atomics(nil, change.Schema(), change.TypeRef(), change.AsValue()); len(whole) > 0 {
		return nil, fmt.Errorf("invalid ApplyConfiguration: may not mutate atomic arrays, maps or structs: %s", strings.Join(whole, ", "))
	}
	live, err := t.typed(wrap(k, obj), typed.AllowDuplicates)
	if err != nil {
		return nil, fmt.Errorf("failed to convert original object to typed object: %w", err)
	}
	out, err := live.Merge(change)
	if err != nil {
		return nil, fmt.Errorf("failed to merge patch: %w", err)
	}
	object, ok := out.AsValue().Unstructured().(map[string]any)
	if !ok {
		return nil, fmt.Errorf("%s: the outcome is no object", k)
	}
	made, err := instance(k, &unstructured.Unstructured{Object: object})
	if err != nil {
		return nil, err
	}
	return unwrap(made)
}

// atomics are the paths of values that are always written as a whole.
func atomics(at fieldpath.Path, s *schema.Schema, of schema.TypeRef, v value.Value) []string {
	a, ok := s.Resolve(of)
	if !ok {
		return nil
	}
	var out []string
	switch {
	case v.IsMap() && a.Map != nil:
		if a.Map.ElementRelationship == schema.Atomic {
			out = append(out, at.String())
		}
		v.AsMap().Iterate(func(name string, each value.Value) bool {
			if f, ok := a.Map.FindField(name); ok {
				out = append(out, atomics(append(at[:len(at):len(at)], fieldpath.PathElement{FieldName: &name}), s, f.Type, each)...)
			}
			return true
		})
	case v.IsList() && a.List != nil:
		if a.List.ElementRelationship == schema.Atomic {
			out = append(out, at.String())
		}
		for i, list := 0, v.AsList(); i < list.Length(); i++ {
			out = append(out, atomics(append(at[:len(at):len(at)], fieldpath.PathElement{Index: &i}), s, a.List.ElementType, list.At(i))...)
		}
	}
	return out
}
