package objectmeta

import (
	"encoding/json"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"

	"github.com/keelson-dev/keelson/apiserver/internal/jsonvalue"
)

// Canonical reports whether converting metadata to metav1.ObjectMeta and back is known to change nothing.
func Canonical(meta map[string]any) bool {
	for name, v := range meta {
		ok := false
		switch name {
		case "name", "generateName", "namespace", "uid", "resourceVersion":
			ok = v != "" && is[string](v)
		case "generation":
			ok = v != int64(0) && is[int64](v)
		case "creationTimestamp", "deletionTimestamp":
			_, ok = canonicalTime(v)
		case "labels", "annotations":
			m, _ := v.(map[string]any)
			ok = len(m) > 0
			for _, each := range m {
				ok = ok && is[string](each)
			}
		case "finalizers":
			ok = isListOf(v, is[string])
		case "ownerReferences":
			ok = isListOf(v, canonicalOwner)
		case "managedFields":
			ok = isListOf(v, canonicalEntry)
		}
		if !ok {
			return false
		}
	}
	return true
}

func is[T any](v any) bool { _, ok := v.(T); return ok }

func isListOf(v any, valid func(any) bool) bool {
	list, _ := v.([]any)
	for _, each := range list {
		if !valid(each) {
			return false
		}
	}
	return len(list) > 0
}

func canonicalTime(v any) (time.Time, bool) {
	text, _ := v.(string)
	at, err := time.Parse(time.RFC3339, text)
	return at, err == nil && !at.IsZero() && at.UTC().Format(time.RFC3339) == text
}

func canonicalOwner(v any) bool {
	owner, _ := v.(map[string]any)
	known := 0
	for _, name := range []string{"apiVersion", "kind", "name", "uid"} {
		if known++; !is[string](owner[name]) {
			return false
		}
	}
	for _, name := range []string{"controller", "blockOwnerDeletion"} {
		if is[bool](owner[name]) {
			known++
		}
	}
	return known == len(owner)
}

func canonicalEntry(v any) bool {
	entry, ok := v.(map[string]any)
	for name, each := range entry {
		switch name {
		case "manager", "operation", "apiVersion", "fieldsType", "subresource":
			ok = each != "" && is[string](each)
		case "time":
			_, ok = canonicalTime(each)
		case "fieldsV1":
			ok = is[map[string]any](each)
		default:
			ok = false
		}
		if !ok {
			break
		}
	}
	return ok
}

// ManagedFields is obj.GetManagedFields.
func ManagedFields(obj metav1.Object) []metav1.ManagedFieldsEntry {
	u, ok := obj.(*unstructured.Unstructured)
	if !ok {
		return obj.GetManagedFields()
	}
	meta, _ := u.Object["metadata"].(map[string]any)
	list, _ := meta["managedFields"].([]any)
	if !isListOf(list, canonicalEntry) {
		return obj.GetManagedFields()
	}
	out := make([]metav1.ManagedFieldsEntry, len(list))
	for i, each := range list {
		e, _ := each.(map[string]any)
		text := func(name string) string { s, _ := e[name].(string); return s }
		out[i] = metav1.ManagedFieldsEntry{
			Manager: text("manager"), Operation: metav1.ManagedFieldsOperationType(text("operation")), APIVersion: text("apiVersion"),
			FieldsType: text("fieldsType"), Subresource: text("subresource"),
		}
		if at, ok := canonicalTime(e["time"]); ok {
			out[i].Time = &metav1.Time{Time: at.Local()}
		}
		if fields, ok := e["fieldsV1"]; ok {
			raw, err := json.Marshal(fields)
			if err != nil {
				return obj.GetManagedFields()
			}
			out[i].FieldsV1 = &metav1.FieldsV1{}
			out[i].FieldsV1.SetRawBytes(raw)
		}
	}
	return out
}

// SetManagedFields is obj.SetManagedFields.
func SetManagedFields(obj metav1.Object, entries []metav1.ManagedFieldsEntry) {
	var meta map[string]any
	if u, ok := obj.(*unstructured.Unstructured); ok {
		meta, _ = u.Object["metadata"].(map[string]any)
	}
	if meta == nil || entries == nil {
		obj.SetManagedFields(entries)
		return
	}
	list := make([]any, len(entries))
	for i, e := range entries {
		var fields map[string]any
		if e.FieldsV1 != nil {
			fields = jsonvalue.DecodeObject(e.FieldsV1.GetRawBytes())
		}
		if fields == nil || (e.Time != nil && e.Time.IsZero()) {
			obj.SetManagedFields(entries)
			return
		}
		out := map[string]any{"fieldsV1": fields}
		set := func(name, v string) {
			if v != "" {
				out[name] = v
			}
		}
		set("manager", e.Manager)
		set("operation", string(e.Operation))
		set("apiVersion", e.APIVersion)
		set("fieldsType", e.FieldsType)
		set("subresource", e.Subresource)
		if e.Time != nil {
			set("time", e.Time.UTC().Format(time.RFC3339))
		}
		list[i] = out
	}
	meta["managedFields"] = list
}

// Entries refers to an object's list of managedFields, without converting it.
type Entries struct {
	typed []metav1.ManagedFieldsEntry
	raw   []any
}

// EntriesOf returns the list that obj has now.
func EntriesOf(obj metav1.Object) Entries {
	u, ok := obj.(*unstructured.Unstructured)
	if !ok {
		return Entries{typed: obj.GetManagedFields()}
	}
	meta, _ := u.Object["metadata"].(map[string]any)
	raw, _ := meta["managedFields"].([]any)
	return Entries{raw: raw}
}

// Same reports whether both are the same list in memory, or empty.
func (e Entries) Same(other Entries) bool {
	return sameSlice(e.typed, other.typed) && sameSlice(e.raw, other.raw)
}

func sameSlice[T any](a, b []T) bool { return len(a) == len(b) && (len(a) == 0 || &a[0] == &b[0]) }

// Decode returns the entries as GetManagedFields does.
func (e Entries) Decode() []metav1.ManagedFieldsEntry {
	if e.raw == nil {
		return e.typed
	}
	return ManagedFields(&unstructured.Unstructured{Object: map[string]any{"metadata": map[string]any{"managedFields": e.raw}}})
}
