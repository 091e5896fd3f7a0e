package oracle

import (
	"fmt"
	"maps"
	"slices"
	"strings"
)

// ownerFindings turns the differences inside managedFields into one finding for each field whose owners differ. It returns the other
// differences unchanged. A field is left out if its parent has a finding.
func ownerFindings(want, got any, places []difference) (found []Finding, others []difference) {
	explained := map[string]bool{}
	for _, d := range places {
		metadata, _, ok := strings.Cut(d.at, ".managedFields")
		if _, seen := explained[metadata]; ok && !seen {
			at := SplitPath(metadata + ".managedFields")
			differing := compareOwners(ownersOf(At(want, at)), ownersOf(At(got, at)))
			found, explained[metadata] = append(found, differing...), len(differing) > 0
		}
		if !ok || !explained[metadata] {
			others = append(others, d)
		}
	}
	return found, others
}

func compareOwners(want, got map[string][]string) (found []Finding) {
	if len(want) == 0 && len(got) > 1 {
		return []Finding{{Signature: "owner extra: all fields", Detail: fmt.Sprintf("kube-apiserver has no managedFields, Keelson has %d fields", len(got))}}
	}
	both := maps.Clone(want)
	maps.Copy(both, got)
	var parents []string
	for _, path := range slices.Sorted(maps.Keys(both)) {
		missing, extra := without(want[path], got[path]), without(got[path], want[path])
		if len(missing)+len(extra) == 0 || slices.ContainsFunc(parents, func(parent string) bool { return strings.HasPrefix(path, parent) }) {
			continue
		}
		how := "differs"
		if len(extra) == 0 {
			how = "missing"
		} else if len(missing) == 0 {
			how = "extra"
		}
		parents = append(parents, path+".", path+"[")
		detail := fmt.Sprintf("%s: kube-apiserver %q, Keelson %q", path, want[path], got[path])
		found = append(found, Finding{Signature: "owner " + how + ": " + tail(path, 2), Detail: detail, field: path})
	}
	return found
}

// otherSecond is the reason for differences that the two servers' clocks cause.
const otherSecond = "Both servers sort managedFields by the second of each write, and store a write that changes the order. The requests arrived in different seconds."

// reordered reports whether two objects have the same managers in a different order.
func reordered(want, got any) bool {
	managers := func(object any) (names []string) {
		entries, _ := At(object, []any{"metadata", "managedFields"}).([]any)
		for _, e := range entries {
			names = append(names, ownerOf(e))
		}
		return names
	}
	w, g := managers(want), managers(got)
	return !slices.Equal(w, g) && slices.Equal(slices.Sorted(slices.Values(w)), slices.Sorted(slices.Values(g)))
}

// ownerOf names the manager of an entry of managedFields.
func ownerOf(e any) string {
	return strings.TrimSpace(strings.Join([]string{stringAt(e, "manager"), stringAt(e, "operation"), stringAt(e, "apiVersion"), stringAt(e, "subresource")}, " "))
}

// ownersOf returns the owners of each field in the entries of managedFields.
func ownersOf(entries any) map[string][]string {
	owners := map[string][]string{}
	var walk func(owner, path string, set any)
	walk = func(owner, path string, set any) {
		below, _ := set.(map[string]any)
		if len(below) == 0 {
			owners[path] = append(owners[path], owner)
		}
		for element, child := range below {
			switch name, field := strings.CutPrefix(element, "f:"); {
			case element == ".":
				walk(owner, path, nil)
			case field:
				walk(owner, path+"."+name, child)
			default:
				walk(owner, path+"["+element+"]", child)
			}
		}
	}
	list, _ := entries.([]any)
	for _, e := range list {
		walk(ownerOf(e), "", At(e, []any{"fieldsV1"}))
	}
	return owners
}
