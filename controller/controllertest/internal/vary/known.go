package vary

import (
	"cmp"
	_ "embed"
	"fmt"
	"maps"
	"reflect"
	"regexp"
	goruntime "runtime"
	"slices"
	"strings"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	"sigs.k8s.io/yaml"
)

//go:embed known.yaml
var knownYAML string

// table is the content of known.yaml.
type table struct {
	Types    []*known   `json:"types"`
	Rules    []*rule    `json:"rules"`
	Hints    []hint     `json:"hints"`
	Families [][]string `json:"families"`
}

// known is a Kubernetes type that schemas embed. A dry run does not validate it as the server will in a child, so only the fields
// in Open and Change are varied.
type known struct {
	Type    string   `json:"type"`    // the name in k8s.io/api
	Has     []string `json:"has"`     // the properties that identify it
	Values  []any    `json:"values"`  // empty if no value is valid alone
	Open    []string `json:"open"`    // fields that are set, changed and removed
	Change  []string `json:"change"`  // fields that are changed if the sample has them
	Replace bool     `json:"replace"` // Values may replace the sample's value
	Keep    bool     `json:"keep"`    // other fields may depend on the sample's value, so it is not removed
	Guessed bool     `json:"guessed"`

	fields map[string]bool // of the Go type
}

// rule gives the values of a well-known field, or of its items.
type rule struct {
	Name    *regexp.Regexp `json:"name"`
	Values  []any          `json:"values"` // empty if no value is valid alone
	Enum    bool           `json:"enum"`   // every value is tried
	Never   []any          `json:"never"`  // values of the schema's enum that are not valid alone
	Unless  []string       `json:"unless"` // siblings that rule out an edit
	Needs   []any          `json:"needs"`  // the Service types that allow the field
	Keep    bool           `json:"keep"`   // the sample's value is not changed
	Guessed bool           `json:"guessed"`
}

// hint gives values for a string that has no value to imitate.
type hint struct {
	Name    *regexp.Regexp `json:"name"`
	Formats []string       `json:"formats"`
	Values  []string       `json:"values"`
	Sure    bool           `json:"sure"` // the name alone makes the values Derived
}

func loadTable() (*table, error) {
	var tree any
	t := &table{}
	err := yaml.UnmarshalStrict([]byte(strings.ReplaceAll(knownYAML, "$GOOS", goruntime.GOOS)), &tree)
	if err == nil {
		err = convert(tree, t)
	}
	if err != nil {
		return nil, fmt.Errorf("reading known.yaml: %w", err)
	}
	fields := map[string]map[string]bool{}
	for _, root := range []any{appsv1.Deployment{}, appsv1.StatefulSet{}, corev1.Service{}} {
		indexFields(reflect.TypeOf(root), fields)
	}
	for _, k := range t.Types {
		k.fields = fields[k.Type]
	}
	return t, nil
}

// indexFields records the JSON fields of t and of the structs that it contains, by type name.
func indexFields(t reflect.Type, index map[string]map[string]bool) {
	for t.Kind() == reflect.Pointer || t.Kind() == reflect.Slice {
		t = t.Elem()
	}
	if t.Kind() != reflect.Struct || index[t.Name()] != nil {
		return
	}
	fields := map[string]bool{}
	index[t.Name()] = fields
	for f := range t.Fields() {
		indexFields(f.Type, index)
		if name, _, _ := strings.Cut(f.Tag.Get("json"), ","); name != "" {
			fields[name] = true
		} else if f.Anonymous {
			maps.Copy(fields, index[f.Type.Name()])
		}
	}
}

// typeOf recognizes an embedded type by its properties. A third of them may be the operator's own, or of another Kubernetes version.
func (t *table) typeOf(n *node) *known {
	for _, k := range t.Types {
		if slices.ContainsFunc(k.Has, func(name string) bool { return n.Properties[name] == nil }) {
			continue
		}
		foreign := slices.DeleteFunc(keys(n.Properties), func(name string) bool { return k.fields[name] })
		if 3*len(foreign) <= len(n.Properties) {
			return k
		}
	}
	return nil
}

// knownValues returns the values of an embedded type, with any further fields that the schema requires.
func (g *generator) knownValues(f field) []candidate {
	out := offer(derivedIf(!f.known.Guessed), f.known.Values...)
	required := f.Required
	if g.child(f, "spec").known != nil { // a pod or claim template is not valid without its spec
		required = append(slices.Clip(required), "spec")
	}
	for i := range out {
		if f.isItem() && f.known.fields["metadata"] {
			out[i].origin = Guessed // objects in a list need names that the operator expects
		}
		for _, name := range required {
			if get(out[i].value, name) == nil {
				for _, c := range first(g.candidates(g.part(f, name), nil), 1) {
					out[i] = out[i].with(name, c)
				}
			}
		}
	}
	return slices.DeleteFunc(out, func(c candidate) bool {
		return slices.ContainsFunc(required, func(name string) bool { return get(c.value, name) == nil })
	})
}

// rule returns the rule for f, or nil. A field that allows none of a rule's values only shares its name.
func (g *generator) rule(f field) *rule {
	n := g.schema.resolve(cmp.Or(f.Items, f.node))
	if n.Format == "byte" || n.Type == "boolean" {
		return nil
	}
	for _, r := range g.table.Rules {
		fits := func(v any) bool { return g.schema.fits(n, v) }
		if r.Name.MatchString(f.words) && (len(r.Values) == 0 || slices.ContainsFunc(r.Values, fits)) {
			return r
		}
	}
	return nil
}

func (g *generator) applyRule(r *rule, f field) []candidate {
	if f.isItem() {
		f.steps = f.steps[:len(f.steps)-1]
	}
	excluded := slices.ContainsFunc(r.Unless, func(name string) bool { return g.sibling(f, name) != nil })
	unmet := r.Needs != nil && !contains(r.Needs, cmp.Or(g.sibling(f, "type"), g.sibling(f, "serviceType")))
	mustKeep := r.Keep && g.inSample(f)
	if excluded || unmet || mustKeep {
		return nil
	}
	values := slices.DeleteFunc(slices.Concat(r.Values, f.Enum), func(v any) bool { return contains(r.Never, v) })
	return offer(derivedIf(!r.Guessed), values...)
}
