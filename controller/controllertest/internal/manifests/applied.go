package manifests

import (
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"

	"k8s.io/apimachinery/pkg/types"

	"github.com/keelson-dev/keelson/apiserver/kind"
)

// Applied remembers the manifests that a test has applied. client.Apply merges, so a test that leaves a field out in order to remove it
// tests nothing. The zero value is ready to use.
type Applied struct {
	mu   sync.Mutex
	last map[types.UID]map[string]any
}

// Record notes a manifest and the objects that applying it has returned. It returns a notice for each object whose previous manifest had
// fields that this one lacks.
func (a *Applied) Record(kinds *kind.Set, manifest []byte, stored []kind.Instance) (notices []string) {
	objects, sources, err := kinds.DecodePartial(manifest)
	if err != nil || len(sources) != len(stored) {
		return nil
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.last == nil {
		a.last = map[types.UID]map[string]any{}
	}
	for i, obj := range stored {
		var tree map[string]any
		if json.Unmarshal(sources[i], &tree) != nil {
			continue
		}
		if paths := omitted("", a.last[obj.GetUID()], tree); len(paths) > 0 {
			const text = "Apply keeps %s of %s %s, which the manifest leaves out: set a field to null to remove it"
			notices = append(notices, fmt.Sprintf(text, strings.Join(paths, ", "), objects[i].Kind.Name, obj.GetName()))
		}
		a.last[obj.GetUID()] = tree
	}
	return notices
}

func omitted(prefix string, before, after map[string]any) []string {
	var out []string
	for _, key := range slices.Sorted(maps.Keys(before)) {
		value, present := after[key]
		old, _ := before[key].(map[string]any)
		if now, ok := value.(map[string]any); ok {
			out = append(out, omitted(prefix+key+".", old, now)...)
		} else if !present && before[key] != nil && prefix+key != "metadata.namespace" {
			out = append(out, prefix+key)
		}
	}
	return out
}
