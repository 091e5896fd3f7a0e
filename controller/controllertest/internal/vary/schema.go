package vary

import (
	"cmp"
	"fmt"
	"math"
	"regexp"
	"slices"
	"strings"
	"unicode/utf8"

	"k8s.io/apimachinery/pkg/util/json"

	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/apiserver/openapi"
)

// Schema is the OpenAPI schema of one version of a kind.
type Schema struct {
	root  *node
	named map[string]*node
}

// node is the schema of one value. A node without a type allows any value.
type node struct {
	Ref              string           `json:"$ref"`
	AllOf            []*node          `json:"allOf"`
	Type             string           `json:"type"`
	Description      string           `json:"description"`
	Format           string           `json:"format"`
	Pattern          string           `json:"pattern"`
	Enum             []any            `json:"enum"`
	Default          any              `json:"default"`
	Minimum          *float64         `json:"minimum"`
	Maximum          *float64         `json:"maximum"`
	ExclusiveMinimum bool             `json:"exclusiveMinimum"`
	ExclusiveMaximum bool             `json:"exclusiveMaximum"`
	MultipleOf       float64          `json:"multipleOf"`
	MinLength        int              `json:"minLength"`
	MaxLength        *int             `json:"maxLength"`
	MinItems         int              `json:"minItems"`
	MaxItems         *int             `json:"maxItems"`
	MinProperties    int              `json:"minProperties"`
	MaxProperties    *int             `json:"maxProperties"`
	Properties       map[string]*node `json:"properties"`
	Required         []string         `json:"required"`
	Items            *node            `json:"items"`
	Additional       additional       `json:"additionalProperties"`
	ListKeys         []string         `json:"x-kubernetes-list-map-keys"`
	IntOrString      bool             `json:"x-kubernetes-int-or-string"`
	PreserveUnknown  bool             `json:"x-kubernetes-preserve-unknown-fields"`
}

// "Cannot be updated" is left out: CRDs inherit it from the fields of a Container.
var stickyText = regexp.MustCompile(`(?i)is immutable|can(not|'t) be (changed|modified)|preserves? existing|` +
	`only [\w ]{0,30}(creation|first (created|start|run))|(no effect on|not (affect|apply to)) existing`)

// IsSticky reports whether the description of a field states that changes are not, or not always, applied.
func IsSticky(description string) bool {
	return stickyText.MatchString(strings.ReplaceAll(description, "\n", " "))
}

// additional is the schema of a map's values, which JSON may also give as a bool.
type additional struct{ values *node }

func (a *additional) UnmarshalJSON(data []byte) error {
	switch string(data) {
	case "false":
		return nil
	case "true":
		data = []byte("{}")
	}
	return json.Unmarshal(data, &a.values)
}

// SchemaOf returns the schema of a CRD version, a Go kind or a built-in kind.
func SchemaOf(k *kind.Kind) (*Schema, error) {
	s := &Schema{}
	if err := s.load(k); err != nil {
		return nil, fmt.Errorf("reading the schema of %s: %w", k, err)
	}
	s.root = s.resolve(s.root)
	// A CRD does not describe its metadata.
	if p := s.root.Properties; p != nil && s.resolve(p["metadata"]).Properties["labels"] == nil {
		text := &node{Type: "string"}
		texts := &node{Type: "object", Additional: additional{text}}
		p["metadata"] = &node{Type: "object", Properties: map[string]*node{"name": text, "labels": texts, "annotations": texts}}
	}
	return s, nil
}

func (s *Schema) load(k *kind.Kind) error {
	if k.Schema != nil {
		return json.Unmarshal(k.Schema(), &s.root)
	}
	alone := *k
	alone.Hub, alone.Former = nil, nil // a set would require the other versions
	set, err := kind.NewSet(&alone)
	if err != nil {
		return err
	}
	s.root = &node{Ref: openapi.Name(&alone)}
	return convert(openapi.Schemas(set), &s.named)
}

// Has reports whether the schema allows a path, such as "status.observedGeneration", "spec.ports[].port" or, with a map key,
// "data.app.conf". Every path exists below a field that preserves unknown fields.
func (s *Schema) Has(path string) bool {
	_, ok := s.split(s.root, nil, "."+path)
	return ok
}

// split divides the rest of a path into steps. Keys may contain dots, so it backtracks, and prefers a key that value has.
func (s *Schema) split(n *node, value any, rest string) ([]string, bool) {
	if n == nil || rest == "" {
		return nil, n != nil
	}
	if tail, ok := strings.CutPrefix(rest, item); ok {
		steps, ok := s.split(s.child(n, item), get(value, item), tail)
		return append([]string{item}, steps...), ok
	}
	var found []string
	for end := 2; rest[0] == '.' && end <= len(rest); end++ {
		key, tail := rest[1:end], rest[end:]
		isInvalidKey := (tail != "" && tail[0] != '.' && tail[0] != '[') || strings.Contains(key, item)
		if isInvalidKey || (found != nil && get(value, key) == nil) {
			continue
		}
		if steps, ok := s.split(s.child(n, key), get(value, key), tail); ok {
			found = append([]string{key}, steps...)
		}
	}
	return found, found != nil
}

// child returns the schema one step below n, or nil.
func (s *Schema) child(n *node, step string) *node {
	c := n.Items
	if step != item {
		c = cmp.Or(n.Properties[step], n.Additional.values)
	}
	isUnknownField := c == nil && !n.PreserveUnknown && (n.Type != "" || n.IntOrString)
	if isUnknownField {
		return nil
	}
	return s.resolve(c)
}

// resolve returns a copy of n, or of the schema that n refers to, in which equivalent notations are unified.
func (s *Schema) resolve(n *node) *node {
	if n == nil {
		return &node{}
	}
	out, ref := *n, n.Ref
	if len(n.AllOf) == 1 {
		ref = cmp.Or(ref, n.AllOf[0].Ref)
	}
	if target := s.named[strings.TrimPrefix(ref, "#/components/schemas/")]; target != nil {
		out = *target
		out.Default = n.Default
	}
	switch {
	case strings.HasSuffix(ref, ".resource.Quantity"), strings.Contains(out.Pattern, "[KMGTPE]i"):
		out.Format = "quantity"
	case strings.HasSuffix(ref, ".v1.Duration"):
		out.Format = "duration"
	case strings.HasSuffix(ref, ".RawExtension"):
		out.PreserveUnknown = true
	}
	if out.Properties != nil {
		out.Type = "object"
	}
	out.IntOrString = out.IntOrString || out.Format == "int-or-string" || (out.Format == "quantity" && out.Type == "")
	return &out
}

// fits reports whether n allows v. It saves calls of Config.Accept, and catches unknown fields, which a server would prune silently.
func (s *Schema) fits(n *node, v any) bool {
	if n == nil || (len(n.Enum) > 0 && !contains(n.Enum, v)) {
		return false
	}
	is := func(name string) bool { return n.Type == name || n.Type == "" }
	switch v := v.(type) {
	case bool:
		return is("boolean")
	case int64:
		return (is("integer") || is("number") || n.IntOrString) && n.inRange(float64(v))
	case float64:
		return is("number") && n.inRange(v)
	case string:
		matches, err := regexp.MatchString(n.Pattern, v)
		return is("string") && (matches || err != nil) && within(utf8.RuneCountInString(v), n.MinLength, n.MaxLength)
	case []any:
		misfit := func(e any) bool { return !s.fits(s.child(n, item), e) }
		return is("array") && within(len(v), n.MinItems, n.MaxItems) && !slices.ContainsFunc(v, misfit)
	case Object:
		for key, e := range v {
			if !s.fits(s.child(n, key), e) {
				return false
			}
		}
		return is("object") && within(len(v), n.MinProperties, n.MaxProperties)
	}
	return true
}

func (n *node) inRange(v float64) bool {
	low := n.Minimum != nil && (v < *n.Minimum || (v == *n.Minimum && n.ExclusiveMinimum))
	high := n.Maximum != nil && (v > *n.Maximum || (v == *n.Maximum && n.ExclusiveMaximum))
	return !low && !high && (n.MultipleOf == 0 || math.Abs(math.Remainder(v, n.MultipleOf)) < 1e-9)
}

func within(size, least int, most *int) bool { return size >= least && (most == nil || size <= *most) }
