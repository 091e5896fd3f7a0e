package explore

import (
	"encoding/base64"
	"encoding/json"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/keelson-dev/keelson/apiserver/kind"
)

// Placeholders for values that are not compared literally.
const (
	anyTime  = "<time>"
	anyValue = "<varies>"
	outdated = "behind metadata.generation"
)

// fields are the values of objects by path, such as "status.conditions[Ready]" or "spec.ports[].port". The items of a
// list without keys share a path, so that their order does not matter.
type fields map[string][]string

func treeOf(k *kind.Kind, obj kind.Instance) map[string]any {
	data, err := k.EncodeJSON(k.Copy(obj))
	if err != nil {
		return map[string]any{"error": err.Error()}
	}
	tree, _ := decode(data).(map[string]any)
	if meta, ok := tree["metadata"].(map[string]any); ok {
		for _, field := range []string{"name", "generateName", "namespace", "uid", "resourceVersion", "generation", "creationTimestamp", "managedFields", "deletionGracePeriodSeconds"} {
			delete(meta, field)
		}
		annotations, _ := meta["annotations"].(map[string]any)
		delete(annotations, "deprecated.daemonset.template.generation") // a counter of the API server
	}
	delete(tree, "apiVersion")
	delete(tree, "kind")
	if status, ok := tree["status"].(map[string]any); ok && status["observedGeneration"] != nil {
		if fmt.Sprint(status["observedGeneration"]) == fmt.Sprint(obj.GetGeneration()) {
			delete(status, "observedGeneration")
		} else {
			status["observedGeneration"] = outdated
		}
	}
	if data, ok := tree["data"].(map[string]any); ok && k.Is(kind.Secret.Kind()) {
		for key, value := range data {
			if plain, err := base64.StdEncoding.DecodeString(fmt.Sprint(value)); err == nil {
				data[key] = string(plain)
			}
		}
	}
	return tree
}

// treeOf returns the tree of an object, which must not change. The caller holds mu, or the run has ended.
func (r *Run) treeOf(k *kind.Kind, obj kind.Instance) map[string]any {
	if r.trees[obj] == nil {
		r.trees[obj] = treeOf(k, obj)
	}
	return r.trees[obj]
}

// add adds the values of a JSON tree below a path. rename rewrites strings and keys.
func (f fields) add(path string, value any, rename func(string) string) {
	switch v := value.(type) {
	case nil:
	case map[string]any:
		for key, item := range v {
			if key != touchedKey {
				f.add(strings.TrimPrefix(path+"."+rename(key), "."), item, rename)
			}
		}
	case []any:
		for _, item := range v {
			m, _ := item.(map[string]any)
			if typ, ok := m["type"].(string); ok && strings.HasSuffix(path, "onditions") {
				f.add(path+"["+typ+"]", m["status"], rename) // the other fields only record its history
			} else if name, ok := m["name"].(string); ok {
				f.add(path+"["+rename(name)+"]", item, rename)
			} else {
				f.add(path+"[]", item, rename)
			}
		}
	default:
		text := fmt.Sprint(v)
		_, number := v.(json.Number)
		isZero := text == "" || text == "0" || text == "false"
		switch {
		case strings.HasPrefix(path, "status.") && isZero:
			return // the same as a field that was never set
		case text == touchedKey:
			return
		case isTime(text):
			text = anyTime
		case !number && strings.Contains(text, ":"):
			text = timestamp.ReplaceAllString(rename(text), anyTime)
		case !number || strings.Contains(strings.ToLower(path), "port"):
			text = rename(text)
		}
		f[path] = append(f[path], text)
	}
}

var timestamp = regexp.MustCompile(`\d{4}-\d\d-\d\d[T ]\d\d:\d\d:\d\d(\.\d+)?(Z|[+-]\d\d:\d\d)?`)

// isTime recognizes RFC 3339 timestamps, and Unix times within the first month of a bubble's clock.
func isTime(text string) bool {
	if len(text) >= len("2000-01-01T00:00:00") && text[4] == '-' {
		return timestamp.FindString(text) == text
	}
	if !strings.HasPrefix(text, "94") || len(text)%3 != 0 || len(text) < 9 {
		return false
	}
	_, err := strconv.ParseUint(text, 10, 64)
	return err == nil && text >= "946684800"
}

// text joins the values of each path.
func (f fields) text() map[string]string {
	out := make(map[string]string, len(f))
	for path, values := range f {
		slices.Sort(values)
		out[path] = strings.Join(values, ", ")
	}
	return out
}

// plainFields returns the fields of one object, with its own names and UIDs and without those that are ignored.
func (r *Run) plainFields(o *object) map[string]string {
	f, name := fields{}, r.nameOf(o.id)
	f.add("", r.valueOf(o), func(s string) string { return s })
	maps.DeleteFunc(f, func(path string, _ []string) bool { return r.ignored(name, path) })
	return f.text()
}

func (r *Run) valueOf(o *object) any {
	if o.api == nil {
		return o.value
	}
	return r.treeOf(o.apiKind, o.api)
}

// changedFields returns the paths that an update has changed.
func (r *Run) changedFields(w *write) []string {
	return differing(r.plainFields(&object{id: w.id, apiKind: w.kind, api: w.old}), r.plainFields(&object{id: w.id, apiKind: w.kind, api: w.new}))
}

// differing returns the keys whose values differ, sorted.
func differing(a, b map[string]string) []string {
	var out []string
	for key, value := range a {
		if other, ok := b[key]; !ok || other != value {
			out = append(out, key)
		}
	}
	for key := range b {
		if _, ok := a[key]; !ok {
			out = append(out, key)
		}
	}
	slices.Sort(out)
	return out
}
