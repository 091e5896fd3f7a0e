package vary

import (
	"cmp"
	"slices"
	"sort"
	"strings"
)

// Names returns unusual names that accept allows for the sample: the longest of up to 253 characters, one of 63 characters if the
// longest is longer, one with a dot, and one that starts with a digit. A nil accept allows every name.
func Names(sample Object, accept func(Object) error) []string {
	own, _ := get(sample, "metadata", "name").(string)
	base := cmp.Or(own, "sample")
	accepted := func(name string) bool {
		var renamed Object
		err := convert(with(sample, name, "metadata", "name"), &renamed)
		return err == nil && len(name) <= 253 && (accept == nil || accept(renamed) == nil)
	}
	sized := func(n int) string { return (base + strings.Repeat("x", n))[:n-1] + "x" }
	longest := len(base) + sort.Search(253-len(base), func(i int) bool { return !accepted(sized(len(base) + i + 1)) })
	var names []string
	add := func(alternatives ...string) {
		if i := slices.IndexFunc(alternatives, accepted); i >= 0 && alternatives[i] != own {
			names = append(names, alternatives[i])
		}
	}
	if longest > len(base) {
		add(sized(longest))
	}
	if longest > 63 {
		add(sized(63))
	}
	add(base+".x", "a.b")
	add("1"+base, "1a")
	return names
}
