package kind

import (
	"reflect"
	"slices"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime/schema"
)

// rereadJSON encodes and decodes an object. Its managed fields are often half of the JSON, and are left out if that would not change them.
func (k *Kind) rereadJSON(obj Instance) (Instance, error) {
	entries, omitted := rereadEntries(obj.GetManagedFields())
	if omitted {
		obj = Shallow(obj)
		obj.SetManagedFields(nil)
	}
	obj, err := k.roundTrip(obj)
	if err == nil && omitted {
		obj.SetManagedFields(entries)
	}
	return obj, err
}

func (k *Kind) roundTrip(obj Instance) (Instance, error) {
	if k.jsonCopier != nil && reflect.TypeOf(obj) == k.goType {
		out := k.New()
		out.GetObjectKind().SetGroupVersionKind(schema.GroupVersionKind{})
		// The decoder would keep what New has set.
		if dst := reflect.ValueOf(out).Elem(); dst.IsZero() && k.jsonCopier()(dst, reflect.ValueOf(obj).Elem()) {
			k.Stamp(out)
			return out, nil
		}
	}
	data, err := k.EncodeJSON(obj)
	if err != nil {
		return nil, err
	}
	return k.DecodeJSON(data, false)
}

// rereadEntries returns the entries as they would be decoded from JSON, or false if that requires a decoder. They share the immutable field
// sets.
func rereadEntries(entries []metav1.ManagedFieldsEntry) ([]metav1.ManagedFieldsEntry, bool) {
	out := slices.Clone(entries)
	for i, e := range entries {
		unusualTime := e.Time.IsZero() || e.Time.Unix() < 0 || e.Time.Year() >= 9999
		if unusualTime || e.FieldsV1 == nil {
			return nil, false
		}
		set := e.FieldsV1.GetRawBytes()
		isObject := len(set) > 0 && set[0] == '{'
		if !isObject || !verbatim(set) || !verbatim(e.Manager) {
			return nil, false
		}
		out[i].Time = new(metav1.NewTime(time.Unix(e.Time.Unix(), 0)))
	}
	return out, len(out) > 0
}

// verbatim reports whether text has no byte that the JSON encoder might drop or replace.
func verbatim[T string | []byte](text T) bool {
	for i := range len(text) {
		c := text[i]
		mayChange := c <= ' ' || c > '~' || c == '<' || c == '>' || c == '&'
		if mayChange {
			return false
		}
	}
	return true
}
