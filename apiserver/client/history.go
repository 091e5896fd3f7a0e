package client

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/apiserver/kind"
)

// Version is an object as one write left it.
type Version struct {
	Revision int64
	Object   kind.Instance               // shared and read-only; nil when the write deleted it
	Writers  []metav1.ManagedFieldsEntry // the managers whose fields the write changed; none for what the server does by itself
}

// Historian is implemented by clients that know what objects were before.
type Historian interface {
	History(ctx context.Context, req *Request) ([]Version, error)
}

// History answers the versions of an object that the store still has, the newest first: those of the last ten minutes, or
// fewer where much is written (store.Config.Retention and RetainBytes), and the one before them. An object that was deleted meanwhile has a history too. It needs the
// right to get the subresource history. A client that is no [Historian] gives ErrNotHere.
func (t Typed[T]) History(ctx context.Context, namespace, name string) ([]Version, error) {
	return coreOf(t).history(ctx, namespace, name)
}

func (u untyped) history(ctx context.Context, namespace, name string) ([]Version, error) {
	h, ok := u.client.(Historian)
	if !ok {
		return nil, ErrNotHere
	}
	return h.History(ctx, u.request(Get, namespace, name, nil))
}

// Change is a field that differs between two versions of an object.
type Change struct {
	Path   string `json:"path"`             // such as spec.containers[name=web].image
	Before any    `json:"before,omitempty"` // as in JSON; nil when there is no such field
	After  any    `json:"after,omitempty"`
}

// String is the change as a line for people.
func (c Change) String() string { return c.Path + ": " + short(c.Before) + " -> " + short(c.After) }

// maxShown is how many bytes of a value a line shows.
const maxShown = 120

func short(v any) string {
	if v == nil {
		return "nothing"
	}
	text, err := json.Marshal(v)
	if err != nil {
		return fmt.Sprint(v)
	}
	if len(text) > maxShown {
		return strings.ToValidUTF8(string(text[:maxShown]), "") + "..."
	}
	return string(text)
}

// Diff lists the fields that differ between two versions of an object, in the order of their names. Either may be nil. The version
// number and managed fields are left out.
func Diff(before, after kind.Instance) ([]Change, error) {
	b, err := fieldsOf(before)
	if err != nil {
		return nil, err
	}
	a, err := fieldsOf(after)
	if err != nil {
		return nil, err
	}
	var out []Change
	diff(&out, "", b, a)
	return out, nil
}

func fieldsOf(obj kind.Instance) (any, error) {
	if obj == nil {
		return nil, nil
	}
	data, err := json.Marshal(obj)
	if err != nil {
		return nil, fmt.Errorf("diff: %w", err)
	}
	var out map[string]any
	if err := json.Unmarshal(data, &out); err != nil {
		return nil, fmt.Errorf("diff: %w", err)
	}
	if meta, ok := out["metadata"].(map[string]any); ok {
		delete(meta, "managedFields")
		delete(meta, "resourceVersion")
	}
	return out, nil
}

func diff(out *[]Change, path string, before, after any) {
	b, a := members(before), members(after)
	if b == nil || a == nil { // at least one is no object and no list
		if !reflect.DeepEqual(before, after) {
			*out = append(*out, Change{path, before, after})
		}
		return
	}
	names := slices.Collect(maps.Keys(b))
	for name := range a {
		if _, ok := b[name]; !ok {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	for _, name := range names {
		diff(out, strings.TrimPrefix(path+name, "."), b[name], a[name])
	}
}

// members gives what an object or a list consists of, by how a path goes on to it; nil for anything else.
func members(v any) map[string]any {
	switch v := v.(type) {
	case map[string]any:
		out := make(map[string]any, len(v))
		for name, member := range v {
			if strings.ContainsAny(name, "./[") {
				name = "[" + name + "]"
			} else {
				name = "." + name
			}
			out[name] = member
		}
		return out
	case []any:
		return elements(v)
	}
	return nil
}

// elements names the elements of a list by what tells them apart in Kubernetes' lists, else by their places.
func elements(list []any) map[string]any {
	for _, key := range []string{"name", "type", "key"} {
		out := make(map[string]any, len(list))
		for _, e := range list {
			object, _ := e.(map[string]any)
			if id, ok := object[key].(string); ok {
				out["["+key+"="+id+"]"] = e
			}
		}
		if len(list) > 0 && len(out) == len(list) {
			return out
		}
	}
	out := make(map[string]any, len(list))
	for i, e := range list {
		out[fmt.Sprintf("[%d]", i)] = e
	}
	return out
}
