package client

import (
	"context"
	"encoding"
	"encoding/json"
	"fmt"
	"reflect"
	"slices"
	"strings"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/types"

	"github.com/keelson-dev/keelson/apiserver/kind"
)

// Apply is server-side apply: what obj says is merged into the object of its name, which is created when there is none, and ManagedBy
// (which is required) manages it from then on. A field that this manager applied before and obj leaves out is removed, unless
// others manage it too. Fields that others manage and obj changes are a 409 Conflict, unless the option Force takes them over.
//
// What obj says is its non-zero values, and what its pointers point to; the status is not applied, and of the metadata what a manifest
// would have. A resourceVersion or uid that is set must be the stored one.
//
// A zero value is left out if its field has omitempty or omitzero, or if Kubernetes declares the field. In any other field it may be a
// value or an omission, so Apply fails unless [WithZero] names the field, or the field is in a list that is replaced as a whole.
func (t Typed[T]) Apply(ctx context.Context, obj T, opts ...Option) (T, error) {
	return as[T](coreOf(t).apply(ctx, "", obj, opts))
}

// ApplyStatus is Apply for the status, which is all of obj that counts.
func (t Typed[T]) ApplyStatus(ctx context.Context, obj T, opts ...Option) (T, error) {
	return as[T](coreOf(t).apply(ctx, "status", obj, opts))
}

func (u untyped) apply(ctx context.Context, subresource string, obj kind.Instance, opts []Option) (kind.Instance, error) {
	req := u.request(Patch, obj.GetNamespace(), obj.GetName(), opts)
	data, err := configuration(u.kind, subresource, obj, req.zeros...)
	if err != nil {
		return nil, err
	}
	req.Subresource, req.PatchType, req.PatchData = subresource, types.ApplyYAMLPatchType, data
	return u.one(ctx, req)
}

// configuration is what an object says, as JSON.
func configuration(k *kind.Kind, subresource string, obj kind.Instance, zeros ...string) ([]byte, error) {
	var said map[string]any
	e := &encoder{zeros: zeros}
	if u, ok := obj.(*unstructured.Unstructured); ok {
		said = k.Copy(u).(*unstructured.Unstructured).Object
	} else {
		v, _ := e.wish(reflect.ValueOf(obj).Elem(), place{})
		said, _ = v.(map[string]any)
	}
	out := map[string]any{"apiVersion": k.APIVersion(), "kind": k.Name}
	for name, v := range said {
		switch {
		case name == "apiVersion" || name == "kind":
		case name == "metadata":
			if meta, ok := v.(map[string]any); ok {
				out[name] = metadataOf(meta, subresource)
			}
		case (name == "status") == (subresource == "status"):
			out[name] = v
		}
	}
	for _, path := range zeros {
		if !isApplied(path, subresource) {
			return nil, fmt.Errorf("apply %s: WithZero(%q): fields of the status are for ApplyStatus, and the others for Apply", k, path)
		}
		if err := addZero(out, reflect.TypeOf(obj).Elem(), path); err != nil {
			return nil, fmt.Errorf("apply %s: WithZero(%q): %w", k, path, err)
		}
	}
	if err := e.checkZeros(subresource); err != nil {
		return nil, fmt.Errorf("apply %s: %w", k, err)
	}
	return json.Marshal(out)
}

// isApplied reports whether an apply to a subresource sends the field at a path.
func isApplied(path, subresource string) bool {
	first, _, _ := strings.Cut(path, ".")
	return (first == "status") == (subresource == "status")
}

// metadataOf keeps of an object's metadata what is its author's.
func metadataOf(meta map[string]any, subresource string) map[string]any {
	names := []string{"name", "namespace", "uid", "resourceVersion"}
	if subresource == "" {
		names = append(names, "labels", "annotations", "ownerReferences", "finalizers")
	}
	out := make(map[string]any, len(names))
	for _, name := range names {
		if v, ok := meta[name]; ok {
			out[name] = v
		}
	}
	return out
}

// encoder turns a Go object into a configuration.
type encoder struct {
	zeros     []string // the paths of WithZero
	ambiguous []string // the paths of the zero values that may be values or omissions
}

// wish is a value as JSON has it, without what is empty. It is false when nothing is left.
func (e *encoder) wish(v reflect.Value, at place) (any, bool) {
	if v.CanInterface() {
		if m, ok := marshaler(v); ok {
			return m, !v.IsZero()
		}
	}
	switch v.Kind() {
	case reflect.Pointer, reflect.Interface:
		if v.IsNil() {
			return nil, false
		}
		inner, some := e.wish(v.Elem(), at)
		if !some && v.Elem().Kind() == reflect.Struct {
			return map[string]any{}, true
		}
		return inner, true
	case reflect.Struct:
		out := map[string]any{}
		e.wishes(v, at, out)
		if _, ok := out["message"]; !ok && len(out) > 0 && v.Type() == reflect.TypeFor[metav1.Condition]() {
			out["message"] = "" // required, although it may be empty
		}
		return out, len(out) > 0
	case reflect.Slice:
		if v.IsNil() || v.Type().Elem().Kind() == reflect.Uint8 {
			return v.Interface(), !v.IsNil()
		}
		out := make([]any, v.Len())
		for i := range out {
			out[i], _ = e.wish(v.Index(i), at)
		}
		return out, true
	case reflect.Map:
		if v.IsNil() {
			return nil, false
		}
		out := reflect.MakeMapWithSize(reflect.MapOf(v.Type().Key(), reflect.TypeFor[any]()), v.Len()) // JSON knows how to write the keys
		for it := v.MapRange(); it.Next(); {
			value, _ := e.wish(it.Value(), at)
			out.SetMapIndex(it.Key(), reflect.ValueOf(&value).Elem())
		}
		return out.Interface(), true
	}
	return v.Interface(), !v.IsZero()
}

// marshaler is the value itself when it writes its own JSON, or a text.
func marshaler(v reflect.Value) (any, bool) {
	if m := v.Interface(); marshals(m) {
		return m, v.Kind() != reflect.Pointer || !v.IsNil()
	}
	if v.CanAddr() {
		m := v.Addr().Interface()
		return m, marshals(m)
	}
	return nil, false
}

func marshals(v any) bool {
	switch v.(type) {
	case json.Marshaler, encoding.TextMarshaler:
		return true
	}
	return false
}

// wishes adds the fields of a struct.
func (e *encoder) wishes(v reflect.Value, at place, out map[string]any) {
	for i := range v.NumField() {
		f := v.Type().Field(i)
		tag := strings.Split(f.Tag.Get("json"), ",")
		if tag[0] == "-" || !f.IsExported() && !f.Anonymous {
			continue
		}
		if f.Anonymous && (tag[0] == "" || slices.Contains(tag[1:], "inline")) && tag[0] == "" {
			if inner := reflect.Indirect(v.Field(i)); inner.Kind() == reflect.Struct {
				e.wishes(inner, at, out)
			}
			continue
		}
		name := tag[0]
		if name == "" {
			name = f.Name
		}
		inner := at.of(v.Type(), f, name)
		if slices.Contains(tag[1:], "omitzero") && v.Field(i).IsZero() {
			inner.omitted = true
		}
		switch w, some := e.wish(v.Field(i), inner); {
		case some && slices.Contains(tag[1:], "string") && quotable(reflect.Indirect(v.Field(i))):
			out[name] = quoted{w}
		case some:
			out[name] = w
		case slices.Contains(e.zeros, inner.path):
			out[name] = zeroOf(f)
		case inner.omitted || slices.Contains(tag[1:], "omitempty") || !hasExplicitZero(f.Type):
		case inner.atomic:
			out[name] = zeroOf(f)
		default:
			e.ambiguous = append(e.ambiguous, inner.path)
		}
	}
}

// quotable reports whether the tag that asks for a string counts for a value: not for lists and structs, nor for what writes itself.
func quotable(v reflect.Value) bool {
	return (v.CanInt() || v.CanUint() || v.CanFloat() || v.Kind() == reflect.Bool || v.Kind() == reflect.String) && !marshals(v.Interface())
}

// quoted is written as a string with the JSON of the value.
type quoted struct{ value any }

func (q quoted) MarshalJSON() ([]byte, error) {
	data, err := json.Marshal(q.value)
	if err != nil {
		return nil, err
	}
	return json.Marshal(string(data))
}
