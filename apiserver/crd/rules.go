package crd

import (
	"errors"
	"maps"
	"slices"
	"strings"

	"github.com/google/cel-go/cel"
	"k8s.io/apimachinery/pkg/util/validation"

	"github.com/keelson-dev/keelson/apiserver/expr"
)

// The variables of a rule: the value, and what it was before.
const (
	self    = "self"
	oldSelf = "oldSelf"
)

// selfType is what the type of self is called. Types of what is in it are selfType.spec and so on: were it self, the field self.spec would be taken for
// its type.
const selfType = "selfType"

var errUntyped = errors.New("unable to convert structural schema to CEL declarations")

// ruleTree is the rules of a schema: those of one level, and the levels that have some below.
type ruleTree struct {
	node       *node
	view       *node // the schema as the rules see it
	rules      []compiledRule
	transition bool // one of the rules uses oldSelf
	properties map[string]*ruleTree
	additional *ruleTree
	items      *ruleTree
}

// compiledRule is a rule that can be evaluated, or why it cannot.
type compiledRule struct {
	ValidationRule
	program *expr.Program
	message *expr.Program // nil: none, or one that does not compile
	err     error
	msgErr  error

	transition bool // it uses oldSelf
}

// compileRules compiles the rules of a schema; nil when there are none. Whole means that it describes a resource.
func compileRules(env *expr.Env, n *node, whole bool) *ruleTree {
	if !n.hasRules() {
		return nil
	}
	t := compileTree(env, n, typeOf(n, whole, selfType))
	if whole {
		t.view = n.asResource()
	}
	return t
}

// compileTree is compileRules for a schema with a known type, which is nil if it has none. As in kube-apiserver, the rules in a
// property that the type lacks are never evaluated.
func compileTree(env *expr.Env, n *node, of *expr.Type) *ruleTree {
	if !n.hasRules() {
		return nil
	}
	t := &ruleTree{
		node: n, view: n.view(), rules: compileLevel(env, n, of), properties: map[string]*ruleTree{},
		items: compileTree(env, n.items, elemType(of)), additional: compileTree(env, n.additional, elemType(of)),
	}
	for name, c := range n.properties {
		if !c.hasRules() {
			continue
		}
		declared, named := fieldType(of, name)
		if !named {
			declared = typeOf(c, c.embedded, selfType)
		}
		if declared != nil {
			t.properties[name] = compileTree(env, c, declared)
		}
	}
	t.transition = slices.ContainsFunc(t.rules, func(r compiledRule) bool { return r.transition })
	return t
}

// elemType is the type of a list's items or a map's values, and otherwise nil.
func elemType(of *expr.Type) *expr.Type {
	if of == nil {
		return nil
	}
	return of.Elem()
}

// fieldType is the type of an object's property, or nil. Named means that CEL can spell the property's name.
func fieldType(of *expr.Type, property string) (_ *expr.Type, named bool) {
	escaped, named := expr.Escape(property)
	if !named || of == nil {
		return nil, named
	}
	return of.Fields()[escaped], true
}

// compileLevel makes the rules of one level ready.
func compileLevel(env *expr.Env, n *node, of *expr.Type) []compiledRule {
	out := make([]compiledRule, len(n.props.XValidations))
	for i, r := range n.props.XValidations {
		c := compiledRule{ValidationRule: r}
		if of == nil {
			c.err = errUntyped
			out[i] = c
			continue
		}
		o := expr.Options{
			Variables: map[string]*expr.Type{self: of, oldSelf: of},
			Optional:  map[string]bool{oldSelf: r.OptionalOldSelf != nil && *r.OptionalOldSelf},
		}
		c.program, c.err = env.Compile(r.Rule, o)
		c.transition = c.err == nil && c.program.Uses(oldSelf)
		if r.MessageExpression != "" && c.err == nil {
			o.Result = cel.StringType
			c.message, c.msgErr = env.Compile(r.MessageExpression, o)
			if c.msgErr != nil {
				c.msgErr = errors.New("messageExpression " + strings.TrimPrefix(strings.TrimPrefix(c.msgErr.Error(), "cel expression "), "program "))
			}
		}
		out[i] = c
	}
	return out
}

// The lengths of times in JSON. Source: k8s.io/apiserver, pkg/cel, limits.go.
const (
	minString   = 2
	minDuration = 3
	maxDuration = 32
	jsonDate    = 12
	minDatetime = 21
	maxDatetime = 32
	unbounded   = expr.MaxRequestBytes - 2
)

// typeOf is the type that a level has in rules; nil when it has none. Name is the object type's.
func typeOf(n *node, whole bool, name string) *expr.Type {
	if n == nil {
		return nil
	}
	if n.intOrString {
		return expr.Simple(cel.DynType, textSize(n, 4), 1)
	}
	switch n.typ {
	case "array":
		elem := typeOf(n.items, n.items != nil && n.items.embedded, name+".@idx")
		if elem == nil {
			return nil
		}
		return expr.List(elem, limit(n.props.MaxItems))
	case "object":
		if n.additional != nil && !whole {
			elem := typeOf(n.additional, n.additional.embedded, name+".@elem")
			if elem == nil {
				return nil
			}
			return expr.Map(elem, limit(n.props.MaxProperties))
		}
		return objectType(n, whole, name)
	case "string":
		switch n.props.Format {
		case "byte":
			return expr.Simple(cel.BytesType, textSize(n, 1), minString)
		case "duration":
			return expr.Simple(cel.DurationType, maxDuration, minDuration)
		case "date":
			return expr.Simple(cel.TimestampType, jsonDate, jsonDate)
		case "date-time":
			return expr.Simple(cel.TimestampType, maxDatetime, minDatetime)
		}
		if len(n.props.Enum) > 0 && n.props.MaxLength == nil {
			return expr.Simple(cel.StringType, longest(n.props.Enum), minString)
		}
		return expr.Simple(cel.StringType, textSize(n, 4), minString)
	case "boolean":
		return expr.Simple(cel.BoolType, 0, 4)
	case "number":
		return expr.Simple(cel.DoubleType, 0, 1)
	case "integer":
		return expr.Simple(cel.IntType, 0, 1)
	}
	return nil
}

// textSize is how many bytes a text can have, when a character has so many.
func textSize(n *node, each int64) int64 {
	if n.props.MaxLength == nil {
		return unbounded
	}
	return max(0, *n.props.MaxLength) * each
}

// longest is the length of the longest text.
func longest(of []JSON) (length int64) {
	for _, each := range of {
		if v, err := each.value(); err == nil {
			text, _ := v.(string)
			length = max(length, int64(len(text)))
		}
	}
	return length
}

// fields are those that rules can name: a whole object has apiVersion, kind, and a metadata with name and generateName, whatever its schema says.
func (n *node) fields(whole bool) map[string]*node {
	meta := n.properties["metadata"]
	isText := func(c *node) bool { return c != nil && c.typ == "string" }
	if !whole || isText(n.properties["apiVersion"]) && isText(n.properties["kind"]) && meta != nil && isText(meta.properties["name"]) && isText(meta.properties["generateName"]) {
		return n.properties
	}
	text := func(name string, length int) *node {
		most := int64(length)
		if meta != nil && meta.properties[name] != nil && meta.properties[name].props.MaxLength != nil {
			most = min(most, *meta.properties[name].props.MaxLength)
		}
		return &node{typ: "string", props: &JSONSchemaProps{MaxLength: &most}}
	}
	out := make(map[string]*node, len(n.properties)+3)
	maps.Copy(out, n.properties)
	out["apiVersion"] = &node{typ: "string", props: &JSONSchemaProps{}}
	out["kind"] = out["apiVersion"]
	out["metadata"] = &node{typ: "object", props: &JSONSchemaProps{}, properties: map[string]*node{
		"name": text("name", validation.DNS1123SubdomainMaxLength), "generateName": text("generateName", validation.DNS1123SubdomainMaxLength-1),
	}}
	return out
}

func limit(n *int64) int64 {
	if n == nil {
		return -1
	}
	return max(0, *n)
}

func objectType(n *node, whole bool, name string) *expr.Type {
	properties := n.fields(whole)
	fields := make(map[string]*expr.Type, len(properties))
	required := map[string]bool{}
	for _, r := range n.props.Required {
		required[r] = true
	}
	min := int64(2) // {}
	for field, c := range properties {
		escaped, named := expr.Escape(field)
		t := typeOf(c, c.embedded, name+"."+escaped)
		if t == nil {
			continue
		}
		if named {
			fields[escaped] = t
		}
		if required[field] && !c.hasDef {
			min += int64(len(field)) + t.Min() + 4
		}
	}
	return expr.Object(name, fields, min)
}
