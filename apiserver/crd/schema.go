package crd

import (
	"errors"
	"fmt"

	kjson "sigs.k8s.io/json"

	"github.com/keelson-dev/keelson/apiserver/expr"
	"github.com/keelson-dev/keelson/internal/host/footprint"
)

// The values of x-kubernetes-list-type and x-kubernetes-map-type.
const (
	listSet    = "set"
	listMap    = "map"
	listAtomic = "atomic"
	mapAtomic  = "atomic"
)

// node is one level of a structural schema, made ready to be used on values: what a field is, apart from what its value must be, stands
// in nodes alone. It is immutable.
type node struct {
	props *JSONSchemaProps

	typ         string
	nullable    bool
	preserve    bool // unknown fields are kept
	embedded    bool // a whole object with apiVersion, kind and metadata
	intOrString bool

	properties map[string]*node
	open       bool  // additionalProperties stands there
	additional *node // its schema; nil also when it is a boolean
	items      *node

	def      any // default
	hasDef   bool
	defCost  int64 // of def with the defaults within it; see defaultsCost
	listType string
	keys     []string // of a list that is a map

	keywords *keywords
	names    []string          // of properties, sorted
	escaped  map[string]string // the properties that CEL rules know by another name, by that name
	resource *node             // an embedded resource as CEL rules see it

	// What there is at this level or below, so that walks can skip the rest.
	hasSets, hasEmbedded, hasDefaults, ruled bool
	defaulted                                []string // the properties with hasDefaults
}

// compile makes nodes of a schema that has been found structural.
func compile(p *JSONSchemaProps) (*node, error) {
	if p == nil {
		return nil, nil
	}
	if p.Ref != nil && *p.Ref != "" {
		return nil, errors.New("$ref is not supported")
	}
	n := &node{
		props: p, typ: p.Type, nullable: p.Nullable, embedded: p.XEmbeddedResource, intOrString: p.XIntOrString,
		preserve: p.XPreserveUnknownFields != nil && *p.XPreserveUnknownFields, keys: p.XListMapKeys,
	}
	if p.XListType != nil {
		n.listType = *p.XListType
	}
	if p.Default != nil {
		v, err := p.Default.value()
		if err != nil {
			return nil, fmt.Errorf("default: %w", err)
		}
		n.def, n.hasDef = v, v != nil
	}
	var err error
	if p.Items != nil {
		if n.items, err = compile(p.Items.Schema); err != nil {
			return nil, fmt.Errorf("items: %w", err)
		}
	}
	if a := p.AdditionalProperties; a != nil {
		n.open = true
		if n.additional, err = compile(a.Schema); err != nil {
			return nil, fmt.Errorf("additionalProperties: %w", err)
		}
	}
	if len(p.Properties) > 0 {
		n.properties = make(map[string]*node, len(p.Properties))
		for name, prop := range p.Properties {
			if n.properties[name], err = compile(&prop); err != nil {
				return nil, fmt.Errorf("%s: %w", name, err)
			}
		}
	}
	if n.keywords, err = newKeywords(p); err != nil {
		return nil, fmt.Errorf("enum: %w", err)
	}
	n.summarize()
	return n, nil
}

// summarize derives the fields that depend on a node's children.
func (n *node) summarize() {
	n.hasSets, n.hasEmbedded = n.listType == listSet || n.listType == listMap, n.embedded
	n.hasDefaults, n.ruled = n.hasDef, len(n.props.XValidations) > 0
	add := func(c *node) {
		if c != nil {
			n.hasSets, n.hasEmbedded = n.hasSets || c.hasSets, n.hasEmbedded || c.hasEmbedded
			n.hasDefaults, n.ruled = n.hasDefaults || c.hasDefaults, n.ruled || c.ruled
		}
	}
	add(n.items)
	add(n.additional)
	n.names = sortedKeys(n.properties)
	for _, name := range n.names {
		c := n.properties[name]
		if add(c); c.hasDefaults {
			n.defaulted = append(n.defaulted, name)
		}
		if escaped, ok := expr.Escape(name); ok && escaped != name {
			if n.escaped == nil {
				n.escaped = map[string]string{}
			}
			n.escaped[escaped] = name
		}
	}
	if n.hasDef {
		n.defCost = footprint.Value(n.def) + defaultsCost(n.def, n)
	}
	if n.embedded {
		n.resource = n.asResource()
	}
}

// hasRules reports whether there are CEL rules at this level or below.
func (n *node) hasRules() bool { return n != nil && n.ruled }

// asResource is the schema with the apiVersion, kind and metadata that CEL rules can read in a resource.
func (n *node) asResource() *node {
	out := *n
	out.properties, out.resource = n.fields(true), nil
	return &out
}

// view is the schema as CEL rules see it.
func (n *node) view() *node {
	if n.resource != nil {
		return n.resource
	}
	return n
}

// namesIn returns, sorted, at least those fields of an object that have a schema.
func (n *node) namesIn(object map[string]any) []string {
	if n.additional != nil || len(n.names) > maxScannedNames+len(object) {
		return sortedKeys(object)
	}
	return n.names
}

// maxScannedNames is how many absent properties are cheaper to look up than it is to sort the present ones.
const maxScannedNames = 16

// child is the schema of a field, nil when there is none.
func (n *node) child(name string) *node {
	if n == nil {
		return nil
	}
	if p, ok := n.properties[name]; ok {
		return p
	}
	return n.additional
}

// value is the JSON value, with whole numbers as int64.
func (j JSON) value() (any, error) {
	var v any
	if len(j.Raw) == 0 {
		return nil, nil
	}
	if err := kjson.UnmarshalCaseSensitivePreserveInts(j.Raw, &v); err != nil {
		return nil, err
	}
	return v, nil
}
