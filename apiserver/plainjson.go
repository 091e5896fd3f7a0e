package apiserver

import (
	"bytes"
	"encoding/json"
	"maps"
	"slices"

	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"

	"github.com/keelson-dev/keelson/apiserver/internal/jsonvalue"
	"github.com/keelson-dev/keelson/apiserver/kind"
)

// maxPlainKey is the longest key that fits into the 1,024 characters that YAML allows, with its quotes and however it is escaped.
const maxPlainKey = (1024 - len(`""`)) / len(`\u0000`)

// plainJSON decodes a JSON object that a YAML parser and the patch libraries read in the same way. It returns nil for any other
// document: one with duplicate or long keys, floating-point numbers, nulls within lists, or unusual characters or spacing.
func plainJSON(data []byte) map[string]any {
	if slices.ContainsFunc(data, func(c byte) bool { return c > '~' || (c < ' ' && c != '\n') }) {
		return nil
	}
	for _, unusual := range []string{`\/`, `\ud`, `\uD`, " :", "\n:"} {
		if bytes.Contains(data, []byte(unusual)) {
			return nil
		}
	}
	if object := jsonvalue.DecodeObject(data); isPlain(object, false) {
		return object
	}
	return nil
}

func isPlain(v any, inList bool) bool {
	switch v := v.(type) {
	case nil:
		return !inList
	case float64:
		return false
	case []any:
		return !slices.ContainsFunc(v, func(item any) bool { return !isPlain(item, true) })
	case map[string]any:
		for name, each := range v {
			if len(name) > maxPlainKey || !isPlain(each, inList) {
				return false
			}
		}
	}
	return true
}

// mergePlain applies a JSON merge patch (RFC 7386) that plainJSON returned to an unstructured object, and encodes the result.
func mergePlain(obj kind.Instance, patch map[string]any) ([]byte, error) {
	return json.Marshal(merged(obj.(*unstructured.Unstructured).Object, patch))
}

// merged modifies neither argument.
func merged(target any, patch map[string]any) map[string]any {
	object, _ := target.(map[string]any)
	out := make(map[string]any, len(object)+len(patch))
	maps.Copy(out, object)
	for name, v := range patch {
		switch v := v.(type) {
		case nil:
			delete(out, name)
		case map[string]any:
			out[name] = merged(out[name], v)
		default:
			out[name] = v
		}
	}
	return out
}
