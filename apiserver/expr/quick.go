package expr

import (
	"slices"
	"strings"

	"github.com/google/cel-go/common/ast"
	"github.com/google/cel-go/common/operators"
	"github.com/google/cel-go/common/types"
)

// nodeCost is at least what CEL charges for any node that the fast path evaluates, apart from the sizes of its arguments.
const nodeCost = 10

// quickProgram evaluates the common subset of CEL directly on JSON values, without cel-go's value wrappers and cost tracker. It
// gives up on whatever it does not support, and on anything that would be an error.
type quickProgram struct {
	variables []string // the first slots
	slots     int
	cost      int64 // of evaluating every node once
	run       step
}

// step evaluates one node to a bool, int64, string, []any or map[string]any. Nil means that it gives up.
type step func(*frame) any

// frame is the state of one evaluation.
type frame struct {
	slots []any
	cost  int64
}

// charge adds to the cost, and reports whether evaluation may continue.
func (f *frame) charge(cost int) bool {
	f.cost += int64(cost)
	return f.cost <= PerCallLimit
}

// Holds is a fast path for a rule whose variables are JSON values, which lookup returns. If it returns true, Eval would return true
// at no more than the returned cost. False means that only Eval can tell; the cost is then that of the attempt.
func (p *Program) Holds(lookup func(variable string) any) (holds bool, cost int64) {
	q := p.quick
	if q == nil {
		return false, 0
	}
	f := frame{slots: make([]any, q.slots), cost: q.cost}
	for i, name := range q.variables {
		f.slots[i] = lookup(name)
	}
	return q.run(&f) == true && f.cost <= PerCallLimit, f.cost
}

// planner turns a checked expression into steps.
type planner struct {
	checked      *ast.AST
	provider     types.Provider
	scope        []string // variables by slot
	accumulators []string
	slots, nodes int
}

func planQuick(checked *ast.AST, provider types.Provider, variables []string) *quickProgram {
	p := planner{checked: checked, provider: provider, scope: slices.Clone(variables), slots: len(variables)}
	run := p.plan(checked.Expr())
	return &quickProgram{variables: variables, slots: p.slots, cost: int64(p.nodes * nodeCost), run: run}
}

func giveUp(*frame) any { return nil }

func (p *planner) kind(e ast.Expr) types.Kind { return p.checked.GetType(e.ID()).Kind() }

// typed returns v if it has the JSON type that stands for a CEL type, and otherwise nil.
func typed(kind types.Kind, v any) any {
	fits := false
	switch v.(type) {
	case string:
		fits = kind == types.StringKind
	case int64:
		fits = kind == types.IntKind
	case bool:
		fits = kind == types.BoolKind
	case []any:
		fits = kind == types.ListKind
	case map[string]any:
		fits = kind == types.MapKind || kind == types.StructKind
	}
	if !fits {
		return nil
	}
	return v
}

func (p *planner) plan(e ast.Expr) step {
	p.nodes++
	kind := p.kind(e)
	switch e.Kind() {
	case ast.LiteralKind:
		v := typed(kind, e.AsLiteral().Value())
		return func(*frame) any { return v }
	case ast.IdentKind:
		for slot, name := range slices.Backward(p.scope) {
			if name == e.AsIdent() {
				return func(f *frame) any { return typed(kind, f.slots[slot]) }
			}
		}
	case ast.SelectKind:
		return p.selection(e.AsSelect())
	case ast.ListKind:
		return p.list(e.AsList())
	case ast.ComprehensionKind:
		return p.comprehension(e.AsComprehension())
	case ast.CallKind:
		return p.call(e.AsCall(), kind)
	}
	return giveUp
}

var unescaper = strings.NewReplacer("__underscores__", "__", "__dash__", "-", "__dot__", ".", "__slash__", "/")

// unescape is the inverse of Escape.
func unescape(name string) string {
	if word := strings.Trim(name, "_"); name == "__"+word+"__" && slices.Contains(reserved, word) {
		return word
	}
	return unescaper.Replace(name)
}

// selection plans a.b and has(a.b). Both fail in CEL if the field has the wrong type.
func (p *planner) selection(s ast.SelectExpr) step {
	operand, of, name, test := p.plan(s.Operand()), p.checked.GetType(s.Operand().ID()), s.FieldName(), s.IsTestOnly()
	var kind types.Kind
	declared, isObject := p.provider.FindStructFieldType(of.TypeName(), name)
	switch {
	case isObject:
		kind, name = declared.Type.Kind(), unescape(name)
	case of.Kind() == types.MapKind:
		kind = of.Parameters()[1].Kind()
	default:
		return giveUp
	}
	return func(f *frame) any {
		object, ok := operand(f).(map[string]any)
		if !ok {
			return nil
		}
		switch v, present := object[name]; {
		case !test:
			return typed(kind, v)
		case !present || (v == nil && isObject):
			return false
		case typed(kind, v) != nil:
			return true
		}
		return nil
	}
}

func (p *planner) list(l ast.ListExpr) step {
	if len(l.OptionalIndices()) > 0 {
		return giveUp
	}
	items := make([]step, l.Size())
	for i, e := range l.Elements() {
		items[i] = p.plan(e)
	}
	return func(f *frame) any {
		out := make([]any, len(items))
		for i, item := range items {
			if out[i] = item(f); out[i] == nil {
				return nil
			}
		}
		return out
	}
}

// comprehension plans all, exists, exists_one, filter and map over a list.
func (p *planner) comprehension(c ast.ComprehensionExpr) step {
	if c.HasIterVar2() {
		return giveUp
	}
	over, initial := p.plan(c.IterRange()), p.plan(c.AccuInit())
	accumulator, before := len(p.scope), p.nodes
	p.scope, p.accumulators = append(p.scope, c.AccuVar(), c.IterVar()), append(p.accumulators, c.AccuVar())
	p.slots = max(p.slots, len(p.scope))
	more, next := p.plan(c.LoopCondition()), p.plan(c.LoopStep())
	each := (p.nodes - before) * nodeCost
	result := p.plan(c.Result())
	p.scope = p.scope[:accumulator]
	return func(f *frame) any {
		items, ok := over(f).([]any)
		if !ok {
			return nil
		}
		f.slots[accumulator] = initial(f)
		for _, item := range items {
			f.slots[accumulator+1] = item
			if !f.charge(each) {
				return nil
			}
			if proceed, ok := more(f).(bool); !ok {
				return nil
			} else if !proceed {
				break
			}
			if f.slots[accumulator] = next(f); f.slots[accumulator] == nil {
				return nil
			}
		}
		return result(f)
	}
}

func (p *planner) call(c ast.CallExpr, kind types.Kind) step {
	exprs := c.Args()
	if c.IsMemberFunction() {
		exprs = append([]ast.Expr{c.Target()}, exprs...)
	}
	args := make([]step, len(exprs))
	for i, e := range exprs {
		args[i] = p.plan(e)
	}
	switch name := c.FunctionName(); {
	case name == operators.LogicalAnd || name == operators.LogicalOr:
		return shortCircuit(args, name == operators.LogicalOr)
	case name == operators.Conditional:
		return func(f *frame) any {
			switch args[0](f) {
			case true:
				return args[1](f)
			case false:
				return args[2](f)
			}
			return nil
		}
	case len(args) == 1:
		if apply := unary(name); apply != nil {
			return func(f *frame) any { return apply(f, args[0](f)) }
		}
	case len(args) == 2:
		if apply := p.binary(name, exprs[0], exprs[1], kind); apply != nil {
			return func(f *frame) any {
				if a := args[0](f); a != nil {
					return apply(f, a, args[1](f))
				}
				return nil
			}
		}
	}
	return giveUp
}

// shortCircuit evaluates operands until one is the deciding value.
func shortCircuit(operands []step, deciding bool) step {
	return func(f *frame) any {
		for _, operand := range operands {
			if b, ok := operand(f).(bool); !ok {
				return nil
			} else if b == deciding {
				return deciding
			}
		}
		return !deciding
	}
}
