package explore

import (
	"cmp"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/keelson-dev/keelson/apiserver/authn"
)

// nameOf returns the name by which an object is known in all runs, such as "Pod default/web-*". The caller holds mu, or
// the run has ended; the same goes for the other functions of this file.
func (r *Run) nameOf(o id) string {
	name := r.alias(o.kind, o.name)
	if o.namespace != "" {
		name = strings.TrimSuffix(r.alias("Namespace", o.namespace)+"/"+name, "/")
	}
	return strings.TrimSpace(o.kind + " " + name)
}

var serial = regexp.MustCompile(`[0-9a-f]*[0-9][0-9a-f]*$`)

// alias replaces the part of a name that differs between runs with an asterisk.
func (r *Run) alias(kind, name string) string {
	name = strings.TrimRight(name, duplicateMark)
	name = cmp.Or(r.generated[name], name)
	if !r.ref.stable[id{kind: kind, name: name}] {
		for _, prefix := range r.ref.prefixes[kind] {
			if name != "" && strings.HasPrefix(name, prefix) {
				return prefix + "*"
			}
		}
	}
	if slices.ContainsFunc(r.externals, func(e external) bool { return e.name == kind }) && !r.derived(name) {
		return serial.ReplaceAllString(name, "*") // an ID that the external system has assigned, such as vm-7
	}
	return name
}

// derived reports whether a name contains the name of an object that the test has created.
func (r *Run) derived(name string) bool {
	for uid, b := range r.births {
		if b.actor == byTest && !strings.HasPrefix(uid, "external") && mentions(name, b.name) {
			return true
		}
	}
	return false
}

// mentions reports whether text contains name as a whole word.
func mentions(text, name string) bool {
	words := func(s string) string {
		return "-" + strings.Map(func(c rune) rune {
			if strings.ContainsRune("/._: ", c) {
				return '-'
			}
			return c
		}, s) + "-"
	}
	return strings.Contains(text, name) && strings.Contains(words(text), words(name))
}

// replacer rewrites the UIDs and generated names that the fields of a snapshot mention. A reference to an object that is
// gone stays different from a reference to its successor.
func (r *Run) replacer(s *snapshot) *strings.Replacer {
	exists := map[string]bool{}
	for _, o := range s.objects {
		exists[o.uid], exists[o.name] = true, true
	}
	table := map[string]string{}
	for _, user := range []authn.User{User(), authn.System("test"), authn.System(intruder)} {
		table[user.Name] = "<user>" // a webhook may record who wrote last
	}
	for uid, b := range r.births {
		gone := func(key string) string {
			if s.kinds[b.kind] && !exists[key] {
				return " (deleted)"
			}
			return ""
		}
		if !strings.HasPrefix(uid, "external") {
			table[uid] = "<UID of " + r.nameOf(b.id) + gone(uid) + ">"
		}
		if alias := r.alias(b.kind, b.name); alias != b.name && len(b.name) > 2 {
			table[b.name] = alias + gone(b.name)
		}
	}
	var pairs []string
	for _, old := range slices.SortedFunc(maps.Keys(table), func(a, b string) int { return cmp.Or(len(b)-len(a), strings.Compare(a, b)) }) {
		pairs = append(pairs, old, table[old])
	}
	return strings.NewReplacer(pairs...)
}

// ignore is a difference that the user has marked as intended.
type ignore struct {
	object  string
	aspects []string
}

// Ignore excludes fields and checks of the objects that match a pattern, or the objects as a whole.
func (r *Run) Ignore(object string, aspects ...string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.ignores = append(r.ignores, ignore{object, aspects})
}

// ignored reports whether a field or check of an object is ignored. With an empty aspect it asks about the whole object.
func (r *Run) ignored(name, aspect string) bool {
	ignores := r.ignores
	if r.ref.base != nil {
		ignores = r.ref.base.ignores // which has those that the scenario has yet to declare
	}
	for _, i := range ignores {
		if !glob(i.object, name) && !glob(i.object+" *", name) {
			continue
		}
		if len(i.aspects) == 0 || (aspect != "" && slices.ContainsFunc(i.aspects, func(a string) bool { return within(aspect, a) })) {
			return true
		}
	}
	return false
}

// within reports whether path is the field that pattern matches, or lies below it.
func within(path, pattern string) bool {
	return glob(pattern, path) || glob(pattern+".*", path) || glob(pattern+"[*", path)
}

// glob matches text against a pattern in which an asterisk stands for any characters.
func glob(pattern, text string) bool {
	head, tail, wild := strings.Cut(pattern, "*")
	if !wild || !strings.HasPrefix(text, head) {
		return pattern == text
	}
	for i := len(head); i <= len(text); i++ {
		if glob(tail, text[i:]) {
			return true
		}
	}
	return false
}
