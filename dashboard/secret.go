package dashboard

import (
	"fmt"
	"maps"
	"slices"

	corev1 "k8s.io/api/core/v1"
)

const hidden = "(hidden)"

// redactor replaces Secret values with placeholders. Given an object's versions from oldest to newest, it changes a placeholder
// whenever the value changes, so that a diff shows that it did and nothing more.
type redactor struct {
	last    map[string]string // by path
	changes map[string]int

	// embeds is set once a version has contained a Secret. Deployment tools copy the manifest into an annotation, each under its own key.
	embeds bool
}

func newRedactor() *redactor {
	return &redactor{last: map[string]string{}, changes: map[string]int{}}
}

// redact changes obj in place. It also finds Secrets that are embedded in objects of other kinds.
func (r *redactor) redact(obj map[string]any, isSecret bool) {
	r.embeds = r.embeds || isSecret || containsSecret(obj)
	r.walk("", obj, isSecret)
}

func containsSecret(value any) bool {
	switch value := value.(type) {
	case []any:
		return slices.ContainsFunc(value, containsSecret)
	case map[string]any:
		if value["kind"] == "Secret" && (value["data"] != nil || value["stringData"] != nil) { // not only a reference
			return true
		}
		return slices.ContainsFunc(slices.Collect(maps.Values(value)), containsSecret)
	}
	return false
}

func (r *redactor) walk(path string, value any, isSecret bool) {
	switch value := value.(type) {
	case []any:
		for i, element := range value {
			r.walk(fmt.Sprintf("%s[%d]", path, i), element, false)
		}
	case map[string]any:
		isSecret = isSecret || value["kind"] == "Secret"
		if isSecret {
			for _, field := range []string{"data", "stringData"} {
				values, _ := value[field].(map[string]any)
				for key := range values {
					r.hide(path+"."+field, values, key)
				}
			}
		}
		metadata, _ := value["metadata"].(map[string]any)
		annotations, _ := metadata["annotations"].(map[string]any)
		for key := range annotations {
			harmless := key == corev1.ServiceAccountNameKey || key == corev1.ServiceAccountUIDKey
			mayBeSensitive := (isSecret || r.embeds) && !harmless
			if key == corev1.LastAppliedConfigAnnotation || mayBeSensitive {
				r.hide(path+".annotations", annotations, key)
			}
		}
		for key, member := range value {
			r.walk(path+"."+key, member, false)
		}
	}
}

func (r *redactor) hide(path string, values map[string]any, key string) {
	path += "." + key
	text := fmt.Sprint(values[key])
	if last, seen := r.last[path]; seen && last != text {
		r.changes[path]++
	}
	r.last[path], values[key] = text, hidden
	if n := r.changes[path]; n > 0 {
		values[key] = fmt.Sprintf("(hidden, change %d)", n)
	}
}
