package kind

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"reflect"

	"k8s.io/apimachinery/pkg/api/equality"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"
	kjson "sigs.k8s.io/json"

	"github.com/keelson-dev/keelson/apiserver/internal/jsonvalue"
	"github.com/keelson-dev/keelson/apiserver/internal/objectmeta"
	"github.com/keelson-dev/keelson/apiserver/internal/twins"
)

// Dynamic describes a kind that has no Go type: its objects are *unstructured.Unstructured, maps as JSON makes them. k gives the
// identity and the behaviour; its New and Copy are set.
func Dynamic(k Kind) (Type[*unstructured.Unstructured], error) {
	apiVersion, name := k.APIVersion(), k.Name
	k.New = func() Instance {
		return &unstructured.Unstructured{Object: map[string]any{"apiVersion": apiVersion, "kind": name}}
	}
	k.Copy = func(in Instance) Instance {
		object, _ := copyJSON(in.(*unstructured.Unstructured).Object).(map[string]any)
		return &unstructured.Unstructured{Object: object}
	}
	k.newList = func() runtime.Object { return &List[*unstructured.Unstructured]{} }
	if err := k.Complete(); err != nil {
		return Type[*unstructured.Unstructured]{}, err
	}
	return Type[*unstructured.Unstructured]{&k}, nil
}

// IsDynamic reports whether the kind has no Go type.
func (k *Kind) IsDynamic() bool {
	return k.GoType() == reflect.TypeFor[*unstructured.Unstructured]()
}

// copyJSON copies a value as JSON makes them. Values of other types, which only a program can have put there, become what they are
// in JSON; those without a JSON form become nil.
func copyJSON(v any) any {
	switch t := v.(type) {
	case nil, string, bool, int64, float64:
		return v
	case map[string]any:
		if t == nil {
			return nil
		}
		out := make(map[string]any, len(t))
		for k, e := range t {
			out[k] = copyJSON(e)
		}
		return out
	case []any:
		if t == nil {
			return nil
		}
		out := make([]any, len(t))
		for i, e := range t {
			out[i] = copyJSON(e)
		}
		return out
	}
	data, err := json.Marshal(v)
	if err != nil {
		return nil
	}
	var out any
	if err := kjson.UnmarshalCaseSensitivePreserveInts(data, &out); err != nil {
		return nil
	}
	return out
}

// decodeDynamic reads a JSON object into a map. The metadata are held to their Go type, as those of every kind are.
func (k *Kind) decodeDynamic(data []byte, strict bool, from origin) (*unstructured.Unstructured, []error, error) {
	object := jsonvalue.DecodeObject(data)
	var problems []error
	var err error
	switch {
	case object != nil:
	case strict:
		problems, err = kjson.UnmarshalStrict(data, &object)
	default:
		err = kjson.UnmarshalCaseSensitivePreserveInts(data, &object)
	}
	if err != nil {
		return nil, nil, err
	}
	if object == nil {
		return nil, nil, errors.New("want a JSON object, got null")
	}
	for _, name := range []string{"apiVersion", "kind"} {
		if v, ok := object[name]; ok {
			if _, ok := v.(string); !ok {
				return nil, nil, fmt.Errorf("%s: want a string, got %T", name, v)
			}
		}
	}
	unknown, err := typedMeta(object)
	if err != nil {
		return nil, nil, err
	}
	problems = append(problems, unknown...)
	obj := &unstructured.Unstructured{Object: object}
	if k.Custom != nil && from != fromStore {
		if from == fromRequest && obj.GetKind() == "" {
			return nil, nil, runtime.NewMissingKindErr(string(data))
		}
		if from == fromRequest && obj.GetAPIVersion() == "" {
			return nil, nil, runtime.NewMissingVersionErr(string(data))
		}
		if err := k.Custom.Malformed(obj); err != nil {
			return nil, nil, err
		}
	}
	if k.Prune != nil {
		for _, path := range k.Prune(obj) {
			problems = append(problems, fmt.Errorf("unknown field %q", path))
		}
	}
	if !strict {
		problems = nil
	}
	return obj, problems, nil
}

// typedMeta makes object's metadata what metav1.ObjectMeta keeps of them.
func typedMeta(object map[string]any) ([]error, error) {
	v, ok := object["metadata"]
	if !ok || v == nil {
		delete(object, "metadata")
		return nil, nil
	}
	if meta, ok := v.(map[string]any); !ok {
		return nil, fmt.Errorf("metadata: want an object, got %T", v)
	} else if objectmeta.Canonical(meta) {
		return nil, nil
	}
	data, err := json.Marshal(v)
	if err != nil {
		return nil, fmt.Errorf("metadata: %w", err)
	}
	var holder struct {
		Meta metav1.ObjectMeta `json:"metadata"`
	}
	wrapped := append(append([]byte(`{"metadata":`), data...), '}')
	unknown, err := kjson.UnmarshalStrict(wrapped, &holder)
	if err != nil {
		return nil, err
	}
	meta, err := runtime.DefaultUnstructuredConverter.ToUnstructured(&holder.Meta)
	if err != nil {
		return nil, fmt.Errorf("metadata: %w", err)
	}
	if meta["creationTimestamp"] == nil {
		delete(meta, "creationTimestamp")
	}
	object["metadata"] = meta
	return unknown, nil
}

// Shallow is a copy of an immutable object whose own metadata may be set anew. Everything else is shared.
func Shallow(obj Instance) Instance {
	if u, ok := obj.(*unstructured.Unstructured); ok {
		object := maps.Clone(u.Object)
		if meta, ok := object["metadata"].(map[string]any); ok {
			object["metadata"] = maps.Clone(meta)
		}
		return &unstructured.Unstructured{Object: object}
	}
	v := reflect.New(reflect.TypeOf(obj).Elem())
	v.Elem().Set(reflect.ValueOf(obj).Elem())
	return v.Interface().(Instance)
}

// assign makes obj what from is. Both are of one type.
func assign(obj, from Instance) { reflect.ValueOf(obj).Elem().Set(reflect.ValueOf(from).Elem()) }

// SetStatus gives obj the status of from, which is of the same kind. The status is shared, not copied.
func SetStatus(obj, from Instance) {
	if u, ok := obj.(*unstructured.Unstructured); ok {
		f, ok := from.(*unstructured.Unstructured)
		if !ok {
			return
		}
		if st, ok := f.Object["status"]; ok {
			u.Object["status"] = st
		} else {
			delete(u.Object, "status")
		}
		return
	}
	if st := StatusOf(obj); st.IsValid() {
		st.Set(StatusOf(from))
	}
}

// CopyStatus gives obj a copy of from's status.
func CopyStatus(obj, from Instance) {
	if _, ok := obj.(*unstructured.Unstructured); ok {
		SetStatus(obj, from)
		if st, ok := obj.(*unstructured.Unstructured).Object["status"]; ok {
			obj.(*unstructured.Unstructured).Object["status"] = runtime.DeepCopyJSONValue(st)
		}
		return
	}
	if st := StatusOf(obj); st.IsValid() {
		copyInto(st.Addr(), StatusOf(from).Addr())
	}
}

// KeepStatus gives obj the status that from has: a copy, unless it has the same.
func (k *Kind) KeepStatus(obj, from Instance) {
	if st := StatusOf(obj); st.IsValid() {
		at, _ := reflect.TypeOf(obj).Elem().FieldByName("Status")
		if same := k.twins()[at.Index[0]]; same != nil && same.Same(st.Addr().UnsafePointer(), StatusOf(from).Addr().UnsafePointer()) {
			return
		}
	}
	CopyStatus(obj, from)
}

// SameSpec reports whether two objects of the kind, which is complete, are the same but for their type, metadata and, if it has one, status.
func (k *Kind) SameSpec(a, b Instance) bool {
	if ua, ok := a.(*unstructured.Unstructured); ok {
		ub, ok := b.(*unstructured.Unstructured)
		return ok && jsonvalue.Equal(specOf(ua, !k.Status), specOf(ub, !k.Status))
	}
	va, vb := reflect.ValueOf(a).Elem(), reflect.ValueOf(b).Elem()
	for i, same := range k.twins() {
		if same == nil || k.Status && va.Type().Field(i).Name == "Status" {
			continue
		}
		fa, fb := va.Field(i).Addr(), vb.Field(i).Addr()
		if same.Same(fa.UnsafePointer(), fb.UnsafePointer()) {
			continue
		}
		if k.Protobuf() && !equality.Semantic.DeepEqual(fa.Interface(), fb.Interface()) || !k.Protobuf() && !sameJSON(fa.Interface(), fb.Interface()) {
			return false
		}
	}
	return true
}

// twinsOf compares the fields of a Go type, but for those that every object has.
func twinsOf(t reflect.Type) []*twins.Type {
	var types twins.Types
	out := make([]*twins.Type, t.NumField())
	for i := range out {
		if f := t.Field(i); f.IsExported() && f.Name != "TypeMeta" && f.Name != "ObjectMeta" {
			out[i] = types.Of(f.Type)
		}
	}
	return out
}

// Settle makes an object ready to be shared: quantities note how they are written when they are written for the first time.
func Settle(obj Instance) {
	if m, ok := obj.(sizedMessage); ok {
		m.Size()
	}
}

// Same reports whether two objects of one kind say the same when they are written. apiVersion and kind do not count for kinds that are
// stored as protobuf.
func Same(a, b Instance) bool {
	if _, ok := a.(sizedMessage); ok {
		return sameBytes(a, b)
	}
	if ua, ok := a.(*unstructured.Unstructured); ok {
		ub, ok := b.(*unstructured.Unstructured)
		return ok && jsonvalue.Equal(ua.Object, ub.Object)
	}
	return sameJSON(a, b)
}

// sameJSON compares values of an application's types, which may have fields that only their own methods can read. It is false for what
// has no JSON.
func sameJSON(a, b any) bool {
	ja, errA := json.Marshal(a)
	jb, errB := json.Marshal(b)
	return errA == nil && errB == nil && bytes.Equal(ja, jb)
}

// sameBytes compares two values of one generated type by what they are in protobuf. It is false for everything else.
func sameBytes(a, b any) bool {
	ma, ok := a.(sizedMessage)
	if !ok {
		return false
	}
	mb, ok := b.(sizedMessage)
	if !ok {
		return false
	}
	size := ma.Size()
	if mb.Size() != size {
		return false
	}
	both := make([]byte, 2*size)
	_, errA := ma.MarshalToSizedBuffer(both[:size])
	_, errB := mb.MarshalToSizedBuffer(both[size:])
	return errA == nil && errB == nil && bytes.Equal(both[:size], both[size:])
}

func specOf(u *unstructured.Unstructured, withStatus bool) map[string]any {
	out := make(map[string]any, len(u.Object))
	for name, v := range u.Object {
		if name != "apiVersion" && name != "kind" && name != "metadata" && (name != "status" || withStatus) {
			out[name] = v
		}
	}
	return out
}
