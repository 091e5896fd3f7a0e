package crd

import (
	"errors"
	"fmt"
	"math"
	"math/bits"
	"slices"
	"strings"

	"k8s.io/apimachinery/pkg/util/validation/field"

	"github.com/keelson-dev/keelson/apiserver/expr"
	"github.com/keelson-dev/keelson/apiserver/internal/gonames"
)

// maxRules bounds the rules of one schema: each is compiled when the definition is written.
const maxRules = 1000

// ruleCheck is the check of a schema's rules when a definition is written: that they compile, and that they cannot cost too much.
type ruleCheck struct {
	env     *expr.Env
	invalid map[string]bool
	errs    field.ErrorList
	total   uint64
	costs   []ruleCost
}

// ruleCost is what an expression can cost in one request.
type ruleCost struct {
	at   *field.Path
	cost uint64
}

// validateRules reports what is wrong with the rules of a schema. Rules are not compiled for a level whose path is in invalid.
func validateRules(env func() (*expr.Env, error), root *node, at *field.Path, invalid map[string]bool) field.ErrorList {
	if !root.hasRules() {
		return nil
	}
	e, err := env()
	if err != nil {
		return field.ErrorList{field.InternalError(at, err)}
	}
	c := ruleCheck{env: e, invalid: invalid}
	one := uint64(1)
	c.level(root, at, ruleScope{}.own(root, true), &one, nil)
	if c.total > expr.SchemaEstimate {
		slices.SortStableFunc(c.costs, func(a, b ruleCost) int {
			if a.cost > b.cost {
				return -1
			}
			return 1
		})
		for _, each := range c.costs[:min(len(c.costs), 4)] {
			if each.cost < expr.SchemaEstimate/100 {
				break
			}
			c.errs = append(c.errs, field.Forbidden(each.at, "contributed to estimated rule cost total exceeding cost limit for entire OpenAPIv3 schema"))
		}
		c.errs = append(c.errs, field.Forbidden(at, tooCostly("x-kubernetes-validations estimated rule cost total for entire OpenAPIv3 schema", c.total, expr.SchemaEstimate)))
	}
	return c.errs
}

// ruleScope is the CEL type of a level. From the outermost level with rules down, each takes its type from the one above.
type ruleScope struct {
	active bool       // this level or one above it has rules
	failed bool       // this level or one above it has no type of its own
	of     *expr.Type // nil if there is none
}

// own returns the scope of a level below s that is typed by its own schema.
func (s ruleScope) own(n *node, whole bool) ruleScope {
	if s.failed || !n.hasRules() || !s.active && len(n.props.XValidations) == 0 {
		return s
	}
	of := typeOf(n, whole || n.embedded, selfType)
	return ruleScope{active: true, failed: of == nil, of: of}
}

func (s ruleScope) property(name string, n *node) ruleScope {
	if of, _ := fieldType(s.of, name); of != nil {
		return ruleScope{active: true, of: of}
	}
	return s.own(n, false)
}

// element returns the scope of items or additionalProperties.
func (s ruleScope) element(n *node) ruleScope {
	if s.active {
		s.of = elemType(s.of)
		return s
	}
	return s.own(n, false)
}

// level checks one level. Times is how often its value can be in an object, nil when that has no bound; lost is where above it values
// lose what they were before, nil when they do not.
func (c *ruleCheck) level(n *node, at *field.Path, scope ruleScope, times *uint64, lost *field.Path) {
	if !n.hasRules() {
		return
	}
	switch rulesAt := at.Child("x-kubernetes-validations"); {
	case len(n.props.XValidations) == 0 || c.invalid[at.String()]:
	case scope.failed:
		c.errs = append(c.errs, field.InternalError(rulesAt, fmt.Errorf("internal error: failed to construct type information for x-kubernetes-validations rules: %w", errUntyped)))
	case scope.of == nil:
		c.errs = append(c.errs, field.InternalError(rulesAt, errors.New("failed to convert to declType for CEL validation rules")))
	default:
		c.rules(n, at, scope.of, times, lost)
	}
	times = n.multiply(times)
	inProperties := lost
	if t := n.props.XMapType; lost == nil && t != nil && *t != mapAtomic && *t != "granular" {
		inProperties = at
	}
	for _, name := range n.names {
		child := n.properties[name]
		c.level(child, at.Child("properties").Key(name), scope.property(name, child), times, inProperties)
	}
	c.level(n.additional, at.Child("additionalProperties"), scope.element(n.additional), times, lost)
	if n.listType != listMap && lost == nil {
		lost = at
	}
	c.level(n.items, at.Child("items"), scope.element(n.items), times, lost)
}

// countRules counts the rules at this level and below.
func (n *node) countRules() int {
	if n == nil {
		return 0
	}
	count := len(n.props.XValidations) + n.items.countRules() + n.additional.countRules()
	for _, c := range n.properties {
		count += c.countRules()
	}
	return count
}

// multiply is how often what is below a level can be in an object, when the level can be there so many times; nil when that has no bound.
func (n *node) multiply(times *uint64) *uint64 {
	var by *int64
	switch {
	case n.typ == "array":
		by = n.props.MaxItems
	case n.typ == "object" && n.props.AdditionalProperties != nil:
		by = n.props.MaxProperties
	default:
		return times
	}
	if times == nil || by == nil {
		return nil
	}
	out := product(*times, uint64(max(0, *by)))
	return &out
}

// product is a*b, or the largest number.
func product(a, b uint64) uint64 {
	if high, low := bits.Mul64(a, b); high == 0 {
		return low
	}
	return math.MaxUint64
}

func (c *ruleCheck) rules(n *node, at *field.Path, of *expr.Type, times *uint64, lost *field.Path) {
	cost := func(p *expr.Program) uint64 {
		if times != nil {
			return product(p.Estimate, *times)
		}
		return product(p.Estimate, of.Cardinality())
	}
	charge := func(at *field.Path, name string, n uint64) {
		if n > expr.RuleEstimate {
			c.errs = append(c.errs, field.Forbidden(at, tooCostly(name, n, expr.RuleEstimate)))
		}
		if c.total += n; c.total < n {
			c.total = math.MaxUint64
		}
		c.costs = append(c.costs, ruleCost{at, n})
	}
	for i, r := range compileLevel(c.env, n, of) {
		at := at.Child("x-kubernetes-validations").Index(i)
		if r.err != nil {
			c.errs = append(c.errs, field.Invalid(at.Child("rule"), gonames.Of(r.ValidationRule), r.err.Error()))
		} else {
			charge(at.Child("rule"), "estimated rule cost", cost(r.program))
		}
		if r.msgErr != nil {
			c.errs = append(c.errs, field.Invalid(at.Child("messageExpression"), gonames.Of(r.ValidationRule), r.msgErr.Error()))
		} else if r.message != nil {
			charge(at.Child("messageExpression"), "estimated messageExpression cost", r.message.Estimate) // it is evaluated for a rule that fails
		}
		switch uses := r.transition; {
		case uses && lost != nil:
			c.errs = append(c.errs, field.Invalid(at.Child("rule"), r.Rule, fmt.Sprintf("oldSelf cannot be used on the uncorrelatable portion of the schema within %v", lost)))
		case !uses && r.OptionalOldSelf != nil:
			c.errs = append(c.errs, field.Invalid(at.Child("optionalOldSelf"), *r.OptionalOldSelf, "may not be set if oldSelf is not used in rule"))
		}
	}
}

func tooCostly(name string, cost, limit uint64) string {
	by := float64(cost) / float64(limit)
	factor := fmt.Sprintf("%.1fx", by)
	switch {
	case by > 100:
		factor = "more than 100x"
	case by < 1.5:
		factor = fmt.Sprintf("%fx", by)
	}
	return fmt.Sprintf("%s exceeds budget by factor of %s (try simplifying the rule, or adding maxItems, maxProperties, and maxLength where arrays, maps, and strings are declared)", name, factor)
}

// schemaPath follows a path such as .spec['a-b'] through a schema, and returns it with the schema at its end. Brackets means that
// the second notation is allowed.
func schemaPath(p *JSONSchemaProps, text string, brackets bool) (at *field.Path, end *JSONSchemaProps, err error) {
	for text != "" {
		var name string
		if name, text, err = cutField(text, brackets); err != nil {
			return nil, nil, err
		}
		child, ok := p.Properties[name]
		switch a := p.AdditionalProperties; {
		case ok:
			at, p = at.Child(name), &child
		case len(p.Properties) > 0 || a == nil:
			return nil, nil, errors.New("does not refer to a valid field")
		case a.Schema == nil:
			at, p = at.Key(name), &JSONSchemaProps{}
		default:
			at, p = at.Key(name), a.Schema
		}
	}
	return at, p, nil
}

// cutField removes .name or ['name'] from the start of a path.
func cutField(text string, brackets bool) (name, rest string, err error) {
	first, rest := cutToken(text)
	switch {
	case first != "." && first != "[":
		return "", "", fmt.Errorf("expected [ or . but got: %s", first)
	case first == "[" && !brackets:
		return "", "", errors.New("array notation is not allowed")
	case rest == "":
		return "", "", errors.New("unexpected end of JSON path")
	}
	if name, rest = cutToken(rest); first == "." {
		return name, rest, nil
	}
	closing, rest := cutToken(rest)
	if len(name) < 2 || name[0] != '\'' || name[len(name)-1] != '\'' || closing != "]" {
		return "", "", fmt.Errorf("expected a single-quoted string and ] but got %s", name+closing)
	}
	var b strings.Builder
	for i := 1; i < len(name)-1; i++ {
		c := name[i]
		if c == '\\' {
			i++
			at := strings.IndexByte(`abfnrtv'\`, name[i])
			if at < 0 {
				return "", "", fmt.Errorf("invalid escape in %s", name)
			}
			c = "\a\b\f\n\r\t\v'\\"[at]
		}
		b.WriteByte(c)
	}
	return b.String(), rest, nil
}

// cutToken removes a delimiter, a quoted string or a name from the start of a path.
func cutToken(text string) (token, rest string) {
	for i := range len(text) {
		switch {
		case text[0] == '\'':
			if i > 0 && text[i] == '\'' && text[i-1] != '\\' {
				return text[:i+1], text[i+1:]
			}
		case text[i] == '.' || text[i] == '[' || text[i] == ']':
			return text[:max(i, 1)], text[max(i, 1):]
		}
	}
	return text, ""
}
