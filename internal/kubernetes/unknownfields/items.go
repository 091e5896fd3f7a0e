package unknownfields

import (
	"bytes"
	"reflect"
	"slices"
	"strings"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// noOrigin marks a list item that is new.
const noOrigin = -1

// pairing relates the items of a changed list to those that it had before. No item is in two pairs.
type pairing struct {
	before, after [][]byte
	origins       []int  // for each item of after, its index in before or noOrigin
	taken         []bool // for each item of before
}

// origins returns, for each item of after, its index in before or noOrigin.
func (p place) origins(before, after [][]byte) []int {
	pairs := pairing{before: before, after: after, origins: slices.Repeat([]int{noOrigin}, len(after)), taken: make([]bool, len(before))}
	pairs.pairUnchanged()
	if pairs.incomplete() {
		pairs.pairByKey(p.item(), p.declaredKeys())
	}
	if pairs.incomplete() {
		pairs.pairByKey(p.item(), p.managedKeys())
	}
	return pairs.origins
}

func (p *pairing) pair(before, after int) { p.origins[after], p.taken[before] = before, true }

func (p *pairing) incomplete() bool {
	return slices.Contains(p.origins, noOrigin) && slices.Contains(p.taken, false)
}

// pairUnchanged pairs equal items. Several may be equal except for their unknown fields: the unchanged start and end of the list go first,
// as in a diff, and the rest keep their order.
func (p *pairing) pairUnchanged() {
	start, beforeEnd, afterEnd := 0, len(p.before), len(p.after)
	for start < min(beforeEnd, afterEnd) && bytes.Equal(p.before[start], p.after[start]) {
		p.pair(start, start)
		start++
	}
	for start < min(beforeEnd, afterEnd) && bytes.Equal(p.before[beforeEnd-1], p.after[afterEnd-1]) {
		beforeEnd--
		afterEnd--
		p.pair(beforeEnd, afterEnd)
	}
	indexes := map[string][]int{}
	for i := start; i < beforeEnd; i++ {
		indexes[string(p.before[i])] = append(indexes[string(p.before[i])], i)
	}
	for i := start; i < afterEnd; i++ {
		if equal := indexes[string(p.after[i])]; len(equal) > 0 {
			p.pair(equal[0], i)
			indexes[string(p.after[i])] = equal[1:]
		}
	}
}

// pairByKey pairs the remaining items whose key is unique among them, before and after.
func (p *pairing) pairByKey(item place, keys []string) {
	if len(keys) == 0 {
		return
	}
	// If the Go type has a key's field, an item without it has the zero value. Otherwise its key is unknown.
	known := slices.ContainsFunc(keys, func(key string) bool { return item.member(key).goType != nil })
	group := func(items [][]byte, unpaired func(int) bool) map[string][]int {
		indexes := map[string][]int{}
		for i := range items {
			if !unpaired(i) || !isObject(items[i]) {
				continue
			}
			if key, present := keyOf(items[i], keys); present || known {
				indexes[key] = append(indexes[key], i)
			}
		}
		return indexes
	}
	before := group(p.before, func(i int) bool { return !p.taken[i] })
	for key, after := range group(p.after, func(i int) bool { return p.origins[i] == noOrigin }) {
		if len(before[key]) == 1 && len(after) == 1 {
			p.pair(before[key][0], after[0])
		}
	}
}

// keyOf joins the values of an item's keys, and reports whether it has any.
func keyOf(item []byte, keys []string) (key string, present bool) {
	values := byName(membersOf(item))
	for _, name := range keys {
		key += string(values[name]) + ","
		present = present || values[name] != nil
	}
	return key, present
}

// declaredKeys returns the merge keys that the Go type or the convention for conditions gives the list at p.
func (p place) declaredKeys() []string {
	if keys := p.tag.Get("listMapKeys"); keys != "" {
		return strings.Split(strings.ReplaceAll(keys, " ", ""), ",")
	}
	if key := p.tag.Get("patchMergeKey"); key != "" {
		return []string{key}
	}
	item := p.item().goType
	ofConditions := item != nil && indirect(item) == reflect.TypeFor[metav1.Condition]()
	if ofConditions || (len(p.path) > 0 && p.path[len(p.path)-1] == "conditions") {
		return []string{"type"}
	}
	return nil
}

// managedKeys returns the merge keys that the server uses for the list at p. A CRD's x-kubernetes-list-map-keys usually come from
// comments, so the Go type does not have them, and the client need not be permitted to read the CRD.
func (p place) managedKeys() []string {
	entries := lookup(lookup(p.document, "metadata"), "managedFields")
	for _, entry := range split(entries) {
		if keys := keysInFieldSet(lookup(entry, "fieldsV1"), p.path); keys != nil {
			return keys
		}
	}
	return nil
}

// keysInFieldSet finds the keys of the list at path in a set in the format of metav1.FieldsV1.
func keysInFieldSet(set []byte, path []string) []string {
	for _, m := range membersOf(set) {
		var keys []string
		key, isItem := strings.CutPrefix(m.name, "k:")
		switch {
		case isItem && len(path) == 0:
			for _, field := range membersOf([]byte(key)) {
				keys = append(keys, field.name)
			}
		case isItem:
			keys = keysInFieldSet(m.value, path)
		case len(path) > 0 && m.name == "f:"+path[0]:
			keys = keysInFieldSet(m.value, path[1:])
		}
		if keys != nil {
			return keys
		}
	}
	return nil
}
