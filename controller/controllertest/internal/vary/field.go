package vary

import (
	"cmp"
	"regexp"
	"slices"
	"strings"
	"unicode"
)

// field is a place in the sample, or in the result of an edit.
type field struct {
	*node
	path        string
	steps       []string
	words       string // the last three names in snake case, such as ".spec.tls.secret_name"; patterns of names match this
	after       *Edit  // nil for the sample
	known       *known // nil unless the field, or each of its items, has an embedded Kubernetes type
	nested      int    // how deep the field is in a value that is being built
	keep        bool   // the field must not be removed
	presentOnly bool   // nothing is added or removed here or below
}

var (
	// reference matches a string that names another object, or a part of one.
	reference = regexp.MustCompile(`[._](secret|config_?map|class|account|claim|pvc|namespace|issuer|ref|reference)(e?s|_names?|_key)?$|` +
		`[._](service|cluster|node|volume|scheduler|pod|container|role|port)_names?$|\.existing_[^.]*$`)
	// referencePart matches a field without which the reference or selector around it means nothing.
	referencePart = regexp.MustCompile(`[._](ref|reference|selector|match_label)s?\.[^.]+$|` +
		`[._](secret|config_?map|account|claim|issuer|cluster|class)s?\.(name|key|kind)$|\.(api_version|api_group)$`)
	selectorName = regexp.MustCompile(`[._](selector|match_labels|selector_labels)$`)
	labelName    = regexp.MustCompile(`[._]labels$`)
)

func (g *generator) child(f field, step string) field {
	c := field{path: f.path + item, words: f.words, after: f.after, nested: f.nested, presentOnly: f.presentOnly}
	c.node = cmp.Or(g.schema.child(f.node, step), &node{})
	c.steps = append(slices.Clip(f.steps), step)
	c.keep = step == item || slices.Contains(f.Required, step)
	if step != item {
		c.path = strings.TrimPrefix(f.path+"."+step, ".")
		c.words += "." + snakeCase(step)
		if strings.Count(c.words, ".") > 3 {
			c.words = c.words[1+strings.Index(c.words[1:], "."):]
		}
	}
	if f.known != nil && f.known.Type == "ServiceSpec" {
		c.words = ".service." + snakeCase(step) // the rules for Services apply whatever the parent is called
	}
	c.known = g.table.typeOf(g.schema.resolve(cmp.Or(c.Items, c.node)))
	return c
}

// following returns the same field in the result of e, or f if e is nil.
func (f field) following(e *Edit) field {
	f.after = cmp.Or(e, f.after)
	return f
}

func (f field) isItem() bool { return strings.HasSuffix(f.path, item) }

// sibling returns the value of a field next to f.
func (g *generator) sibling(f field, name string) any {
	return get(get(g.from(f), f.steps[:len(f.steps)-1]...), name)
}

// closedGate returns the name of the bool that enables the object at f, if it has one that is off.
func (g *generator) closedGate(f field, object any) string {
	for _, name := range []string{"enabled", "enable", "create"} {
		if n := f.Properties[name]; n != nil && n.Type == "boolean" && !g.PresentOnly {
			if on, _ := cmp.Or(get(object, name), n.Default).(bool); !on {
				return name
			}
			break
		}
	}
	return ""
}

// selects reports whether a selector in v uses a label key.
func selects(v any, key string) bool {
	object, _ := v.(Object)
	for name, e := range object {
		isSelector := name == "selector" || name == "matchLabels"
		if (isSelector && get(e, key) != nil) || selects(e, key) {
			return true
		}
	}
	list, _ := v.([]any)
	return slices.ContainsFunc(list, func(e any) bool { return selects(e, key) })
}

func snakeCase(name string) string {
	var out []rune
	var last rune
	for _, r := range name {
		if unicode.IsUpper(r) && (unicode.IsLower(last) || unicode.IsDigit(last)) {
			out = append(out, '_')
		}
		if strings.ContainsRune(".-/", r) {
			r = '_'
		}
		out, last = append(out, unicode.ToLower(r)), r
	}
	return string(out)
}
