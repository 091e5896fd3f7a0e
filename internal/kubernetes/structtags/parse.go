package structtags

import (
	"fmt"
	"reflect"
	"slices"
	"strconv"
	"strings"

	"github.com/keelson-dev/keelson/apiserver/kind"
)

// Mistaken reports whether a kind has a tag that Parse rejects.
func Mistaken(k *kind.Kind) (mistaken bool) {
	if isSet(k) {
		return false
	}
	walk(k.GoType(), "", map[reflect.Type]bool{}, func(_ string, tag reflect.StructTag) {
		_, err := Parse(tag)
		mistaken = mistaken || err != nil
	})
	return mistaken
}

// Parse returns the tags of a field that crd.Tagged reads. Tags of other packages are left alone, unless they look like a
// misspelling. Unlike reflect.StructTag.Get, it reports bad syntax.
func Parse(tag reflect.StructTag) (map[string]string, error) {
	tags, known := map[string]string{}, strings.Fields(names+" message")
	for rest := strings.TrimLeft(string(tag), " "); rest != ""; rest = strings.TrimLeft(rest, " ") {
		name, after, _ := strings.Cut(rest, ":")
		quoted, err := strconv.QuotedPrefix(after)
		invalidName := name == "" || strings.ContainsAny(name, " ,\"\t\n")
		if err != nil || quoted[0] != '"' || invalidName {
			return nil, fmt.Errorf(`malformed struct tag at %s: want name:"value" pairs separated by spaces, with backslashes doubled`,
				rest)
		}
		rest = after[len(quoted):]
		if _, twice := tags[name]; twice {
			return nil, fmt.Errorf("tag %s is given twice", name)
		}
		if slices.Contains(known, name) {
			tags[name] = tag.Get(name)
			continue
		}
		if slices.Contains([]string{"exclusiveminimum", "exclusivemaximum", "multipleof", "uniqueitems"}, strings.ToLower(name)) {
			return nil, fmt.Errorf("tag %s is not supported: use a rule or listType", name)
		}
		for _, meant := range slices.Sorted(slices.Values(known)) {
			if misspells(name, meant) {
				return nil, fmt.Errorf("tag %s is unknown: did you mean %s?", name, meant)
			}
		}
	}
	return tags, nil
}

// misspells reports whether two tag names differ only in case, separators, and one added, dropped, changed or swapped letter.
func misspells(name, meant string) bool {
	a, b := strings.ToLower(strings.NewReplacer("_", "", "-", "").Replace(name)), strings.ToLower(meant)
	if a == "role" || a == "num" { // words in their own right
		return false
	}
	if b == a+"imum" {
		return true
	}
	for a != "" && b != "" && a[0] == b[0] {
		a, b = a[1:], b[1:]
	}
	for a != "" && b != "" && a[len(a)-1] == b[len(b)-1] {
		a, b = a[:len(a)-1], b[:len(b)-1]
	}
	return (len(a) <= 1 && len(b) <= 1) || (len(a) == 2 && b == string([]byte{a[1], a[0]}))
}
