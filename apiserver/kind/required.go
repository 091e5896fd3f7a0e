package kind

import (
	"reflect"

	"k8s.io/apimachinery/pkg/util/validation/field"
	kjson "sigs.k8s.io/json"
)

// Lacking returns an error for each required field that is missing from the JSON that a client sent and is not filled
// in by defaulting. The subresource argument names the subresource being written, and is empty for the object itself.
// An absent spec counts as an empty one, unless the Go type can omit it.
// It returns at most 64 errors, since joining n of them into a message costs n*n.
func (k *Kind) Lacking(sent []byte, subresource string) field.ErrorList {
	const maxErrors = 64
	errs := k.allLacking(sent, subresource)
	return errs[:min(len(errs), maxErrors)]
}

func (k *Kind) allLacking(sent []byte, subresource string) field.ErrorList {
	if k.Required == nil {
		return nil
	}
	var document map[string]any
	if kjson.UnmarshalCaseSensitivePreserveInts(sent, &document) != nil {
		return nil // it can't be read as an object either
	}
	lacksSpec := document != nil && document["spec"] == nil
	if lacksSpec && subresource == "" && k.alwaysHasSpec() {
		document["spec"] = map[string]any{}
	}
	errs := k.Required(document, subresource)
	if len(errs) == 0 || k.Default == nil {
		return errs
	}
	obj, err := k.DecodeJSON(sent, false)
	if err != nil {
		return errs
	}
	before, err := k.EncodeMap(obj)
	if err != nil {
		return errs
	}
	k.Default(obj)
	after, err := k.EncodeMap(obj)
	if err != nil {
		return errs
	}
	fill(document, before, after)
	return k.Required(document, subresource)
}

// alwaysHasSpec reports whether even an empty object is encoded with a spec. No stored object of such a kind lacks one.
func (k *Kind) alwaysHasSpec() bool {
	empty, _ := k.EncodeMap(k.New())
	_, ok := empty["spec"].(map[string]any)
	return ok
}

// fill copies the values that differ between before and after into a document, where the document lacks them.
func fill(document, before, after any) {
	switch d := document.(type) {
	case map[string]any:
		was, _ := before.(map[string]any)
		is, _ := after.(map[string]any)
		for name, v := range is {
			if d[name] != nil {
				fill(d[name], was[name], v)
			} else if !reflect.DeepEqual(was[name], v) {
				d[name] = v
			}
		}
	case []any:
		was, _ := before.([]any)
		is, _ := after.([]any)
		for i := range min(len(d), len(was), len(is)) {
			fill(d[i], was[i], is[i])
		}
	}
}
