package crd

import (
	"encoding/json"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"

	"k8s.io/apimachinery/pkg/util/validation/field"
	kjson "sigs.k8s.io/json"

	"github.com/keelson-dev/keelson/apiserver/kind"
)

// Portable is [Tagged] for a kind that is also deployed as a CRD. It fails if [Export] would, and the kind responds to
// requests as its CRD does where other Go kinds are more lenient:
//
//   - A write to the status subresource does not change labels and annotations.
//   - An invalid zero value in JSON is rejected, even if the field has omitempty.
//   - Server-side apply cannot leave a required field absent.
//   - A version does not inherit defaults, columns or selectable fields from the storage version.
//
// The remaining difference is that the Go type normalizes what it stores: it drops nulls and valid zero values of
// omitempty fields, and writes the duration 60s as 1m0s. It also rejects a value that it cannot decode in a part of the request
// that is ignored, such as the spec in a write to the status.
func Portable[T kind.Instance](t kind.Type[T]) (kind.Type[T], error) {
	if _, err := exportVersion(t.Kind()); err != nil {
		return t, err
	}
	tags, err := newTagged(t.Kind(), false)
	if err != nil {
		return t, fmt.Errorf("kind %s: %w", t.Kind().Name, err)
	}
	data, err := json.Marshal(tags.schema())
	if err != nil {
		return t, err
	}
	out := t.With(tags.portableStrategy())
	out.Kind().Schema = func() []byte { return data }
	return out, nil
}

func (t *tagged) portableStrategy() kind.Strategy {
	s := t.strategy()
	s.NeedsVersion, s.Generation, s.StatusMetadata = true, kind.GenerationAlways, kind.MetadataNone
	s.Default, s.Columns, s.Required, s.RequiredOnApply = t.applyDefaults, t.columns(), t.validateSent, true
	if t.rules != nil {
		s.Warnings = t.warnings
	}
	if s.Fields == nil {
		s.Fields = map[string]func(kind.Instance) string{}
	}
	return s
}

// warnings returns the rules that unchanged values fail.
func (t *tagged) warnings(obj, old kind.Instance) []string {
	if old == nil {
		return nil
	}
	return t.rules.ratcheted(asUnstructured(obj).Object, asUnstructured(old).Object)
}

// validateSent reports missing fields, and all invalid values that decoding hides.
func (t *tagged) validateSent(document map[string]any, subresource string) field.ErrorList {
	return append(t.lacking(document, subresource), t.validateLost(document, subresource, func(*node) bool { return true })...)
}

// validateLost reports the invalid values of the selected fields that validate will not see because decoding drops or changes them.
func (t *tagged) validateLost(document map[string]any, subresource string, selects func(*node) bool) field.ErrorList {
	sent := maps.Clone(document)
	maps.DeleteFunc(sent, func(name string, _ any) bool {
		return isMeta(name) || (t.status && (name == "status") != (subresource == "status"))
	})
	obj := reflect.New(t.goType.Elem()).Interface().(kind.Instance)
	data, err := json.Marshal(sent)
	if err != nil || kjson.UnmarshalCaseSensitivePreserveInts(data, obj) != nil {
		return nil // decoding reports it
	}
	kept, err := asJSON(obj)
	lost := lostPaths(t.root, nil, sent, kept, selects)
	if err != nil || len(lost) == 0 {
		return nil
	}
	sent, _ = copyValue(sent).(map[string]any)
	applyDefaults(sent, t.root)
	dotted := strings.NewReplacer("[", ".", "]", "") // the schema's errors write a map key as m.k, and those of rules as m[k]
	onlyLost := func(all field.ErrorList) field.ErrorList {
		return slices.DeleteFunc(all, func(e *field.Error) bool {
			return e.Type == field.ErrorTypeRequired || !slices.ContainsFunc(lost, func(path string) bool {
				return strings.HasPrefix(dotted.Replace(e.Field)+".", dotted.Replace(path)+".")
			})
		})
	}
	invalid := onlyLost(validateValue(t.root, nil, sent))
	if t.rules != nil && len(invalid) == 0 {
		invalid = onlyLost(t.rules.validate(sent, nil))
	}
	return invalid
}

// lostPaths returns the paths of the selected values in sent that are not in kept.
func lostPaths(n *node, at *field.Path, sent, kept any, selects func(*node) bool) (paths []string) {
	if n == nil || sent == nil || !selects(n) {
		return nil
	}
	object, isObject := sent.(map[string]any)
	keptObject, wasObject := kept.(map[string]any)
	list, isList := sent.([]any)
	keptList, wasList := kept.([]any)
	switch {
	case isObject && wasObject:
		for name, v := range object {
			paths = append(paths, lostPaths(n.child(name), at.Child(name), v, keptObject[name], selects)...)
		}
	case isList && wasList && len(list) == len(keptList):
		for i := range list {
			paths = append(paths, lostPaths(n.items, at.Index(i), list[i], keptList[i], selects)...)
		}
	case !reflect.DeepEqual(sent, kept):
		paths = append(paths, at.String())
	}
	return paths
}
