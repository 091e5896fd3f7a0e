package explore

import (
	"maps"
	"slices"
	"strings"
)

// reference holds the results of the fault-free runs.
type reference struct {
	base  *Run   // with the user's seed
	usual []*Run // the base run and those with other seeds
	long  *Run   // that has waited long after each step

	script  *script  // of those runs; nil if the user has written the steps
	offline []string // as in search

	orphans      map[string]bool // objects that outlive what they were created for
	subjects     map[string]bool
	subjectKinds map[string]bool

	prefixes map[string][]string // by kind: of names that the controller makes up, longest first
	stable   map[id]bool         // names that are the same in all runs
	unstable map[string]bool     // objects that exist in only some fault-free runs
	varies   map[field]bool      // fields whose value differs between fault-free runs
	dropped  map[field]bool      // prefixes of paths that are not compared at all
	masks    map[string]bool     // what differs between fault-free runs, as entries of the file of accepted findings
}

type field struct{ kind, path string }

func newReference() *reference {
	return &reference{
		subjects: map[string]bool{}, subjectKinds: map[string]bool{}, prefixes: map[string][]string{}, stable: map[id]bool{},
		unstable: map[string]bool{}, varies: map[field]bool{}, dropped: map[field]bool{}, orphans: map[string]bool{},
		masks: map[string]bool{},
	}
}

// dropper returns a function that reports whether a path is within a dropped one. It is called for each field of each state, and
// hundreds of paths may be dropped, so it looks up the path's prefixes, and matches only the patterns.
func (ref *reference) dropper() func(kind, path string) bool {
	var patterns []field
	for f := range ref.dropped {
		if strings.Contains(f.path, "*") {
			patterns = append(patterns, f)
		}
	}
	return func(kind, path string) bool {
		for end := len(path); end >= 0; end = strings.LastIndexAny(path[:end], ".[") {
			if ref.dropped[field{kind: kind, path: path[:end]}] {
				return true
			}
		}
		return slices.ContainsFunc(patterns, func(f field) bool { return f.kind == kind && within(path, f.path) })
	}
}

// learnNames finds the names that differ between two fault-free runs, beyond those that the API server generates.
func (ref *reference) learnNames(a, b *Run) {
	names := func(r *Run) map[id]bool {
		out := map[id]bool{}
		for _, b := range r.births {
			name := strings.TrimRight(b.name, duplicateMark)
			if prefix, ok := r.generated[name]; ok {
				name = prefix
			}
			out[id{kind: b.kind, name: name}] = true
		}
		return out
	}
	inA, inB := names(a), names(b)
	for name := range inA {
		if ref.stable[name] = inB[name]; inB[name] {
			continue
		}
		var others []string
		for other := range inB {
			if other.kind == name.kind && !inA[other] {
				others = append(others, other.name)
			}
		}
		if len(others) > 0 {
			ref.prefixes[name.kind] = append(ref.prefixes[name.kind], sharedPrefix(name.name, others))
		}
	}
	for _, prefixes := range ref.prefixes {
		slices.SortFunc(prefixes, func(a, b string) int { return len(b) - len(a) })
	}
}

// sharedPrefix returns the longest prefix of text that ends with a separator and with which one of the others begins.
func sharedPrefix(text string, others []string) string {
	for end := len(text); end > 0; end-- {
		if strings.ContainsRune("-./_:[", rune(text[end-1])) && slices.ContainsFunc(others, func(o string) bool { return strings.HasPrefix(o, text[:end]) }) {
			return text[:end]
		}
	}
	return ""
}

// learnWriters drops the fields that only the rest of the cluster has written in a run.
func (ref *reference) learnWriters(r *Run) {
	defer clear(r.trees) // those of all its writes take megabytes, and the search may keep the run
	own := map[field]bool{}
	for _, w := range r.writes() {
		if w.actor != byCluster {
			ref.subjectKinds[w.id.kind] = true
		}
	}
	var others []field
	for _, w := range r.writes() {
		var paths []string
		switch {
		case !ref.subjectKinds[w.id.kind]:
		case w.subresource == "binding":
			paths = []string{"spec.nodeName"}
		case w.subresource == "status" && w.new != nil:
			paths = append(r.changedFields(w), "status")
		case w.old != nil && w.new != nil:
			paths = r.changedFields(w)
		}
		for _, path := range paths {
			if w.actor != byCluster {
				own[field{w.id.kind, path}] = true
			} else if !within(path, "metadata.finalizers") && !within(path, "metadata.ownerReferences") {
				others = append(others, field{w.id.kind, path})
			}
		}
	}
	for _, f := range others {
		if !own[f] {
			ref.dropped[f] = true
		}
	}
}

// learnValues finds what differs between the states of fault-free runs with the same steps. What still differs once
// its value is masked is dropped.
func (ref *reference) learnValues(base *Run, others ...*Run) {
	for _, masked := range []bool{false, true} {
		varies := map[field]bool{}
		for _, other := range others {
			subjects := other.subjects()
			for i, s := range base.steps[:min(len(base.steps), len(other.steps))] {
				if s.rest == nil || other.steps[i].rest == nil {
					break
				}
				a, b := base.state(s.rest, subjects), other.state(other.steps[i].rest, subjects)
				for name := range subjects {
					if a[name] == nil && b[name] == nil {
						continue
					}
					if a[name] == nil || b[name] == nil || a[name].count != b[name].count {
						ref.unstable[name] = true
						ref.noteMask(unstableMark, name)
						continue
					}
					ref.learnFields(a[name], b[name], masked, varies)
				}
			}
		}
		maps.Copy(ref.varies, varies)
	}
}

func (ref *reference) learnFields(a, b *group, masked bool, varies map[field]bool) {
	var onlyA, onlyB []string
	for _, path := range differing(a.fields, b.fields) {
		_, inA := a.fields[path]
		_, inB := b.fields[path]
		switch {
		case !inB:
			onlyA = append(onlyA, path)
		case !inA:
			onlyB = append(onlyB, path)
		case masked:
			ref.dropped[field{a.kind, path}] = true
			ref.noteMask(unstableMark, a.kind+" "+path)
		default:
			varies[field{a.kind, path}] = true
			ref.noteMask(variesMark, a.kind+" "+path)
		}
	}
	for _, pair := range [][2][]string{{onlyA, onlyB}, {onlyB, onlyA}} {
		for _, path := range pair[0] {
			if prefix := sharedPrefix(path, pair[1]); prefix != "" { // a key that varies
				path = prefix + "*"
			}
			ref.dropped[field{a.kind, path}] = true
			ref.noteMask(unstableMark, a.kind+" "+path)
		}
	}
}

func (ref *reference) noteMask(mark, what string) { ref.masks[entryOf(mark+" "+what, "")] = true }
