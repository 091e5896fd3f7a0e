package expr

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"

	"github.com/google/cel-go/cel"
	"github.com/google/cel-go/checker"
	"github.com/google/cel-go/common/types"
	"github.com/google/cel-go/common/types/ref"
	"github.com/google/cel-go/ext"
	"github.com/google/cel-go/interpreter"
)

// What rules may cost, in units of CEL's cost model. Source: k8s.io/apiserver, pkg/apis/cel.
const (
	PerCallLimit   = 1_000_000  // one evaluation
	ValueBudget    = 10_000_000 // all evaluations for one object
	RuleEstimate   = 10_000_000 // one rule, as estimated from the schema
	SchemaEstimate = 100_000_000

	interruptEvery = 100 // iterations of a comprehension
)

// ErrCost is the sentinel for an evaluation that was ended because it cost too much.
var ErrCost = errors.New("the rule cost more than it may")

// ErrProgram is the sentinel for an expression that has the right types but cannot be turned into a program.
var ErrProgram = errors.New("program instantiation failed")

// Env compiles expressions.
type Env struct {
	base   *cel.Env
	strict bool // made by NewStrictEnv
}

// NewEnv makes an environment. Unlike Kubernetes, it compiles what stored expressions may contain: sign of a quantity, isMask of
// a CIDR, and find or findAll with an invalid pattern.
func NewEnv() (*Env, error) {
	e, err := newEnv(regexes{})
	if err != nil {
		return nil, err
	}
	isMask := on(func(p netip.Prefix) ref.Val { return types.Bool(p == p.Masked()) })
	return e.With(
		cel.Function("sign", cel.MemberOverload("quantity_sign_member", []*cel.Type{QuantityType()}, cel.IntType, cel.UnaryBinding(on(sign)))),
		cel.Function("isMask", cel.MemberOverload("cidr_is_mask", []*cel.Type{cel.OpaqueType(cidrTypeName)}, cel.BoolType, cel.UnaryBinding(isMask))),
	)
}

// NewStrictEnv makes an environment with only the functions of Kubernetes, for validating new expressions.
func NewStrictEnv() (*Env, error) { return newEnv(regexes{strict: true}) }

func newEnv(r regexes) (*Env, error) {
	base, err := cel.NewEnv(
		cel.HomogeneousAggregateLiterals(), cel.EagerlyValidateDeclarations(true), cel.DefaultUTCTimeZone(true),
		cel.CrossTypeNumericComparisons(true), cel.OptionalTypes(),
		cel.CostEstimatorOptions(checker.PresenceTestHasCost(false)),
		cel.ASTValidators(cel.ValidateDurationLiterals(), cel.ValidateTimestampLiterals(), cel.ValidateRegexLiterals(), cel.ValidateHomogeneousAggregateLiterals()),
		ext.Strings(ext.StringsVersion(2)), ext.Sets(), ext.TwoVarComprehensions(), ext.Lists(ext.ListsVersion(3)),
		lists(), cel.Lib(r), networks(), urls(), quantities(), formats(), semvers(), authorizers(),
	)
	if err == nil {
		base, err = withMeter(base)
	}
	if err != nil {
		return nil, fmt.Errorf("expr: %w", err)
	}
	return &Env{base, r.strict}, nil
}

// With is the environment with more of the language, such as one of cel-go's libraries.
func (e *Env) With(more ...cel.EnvOption) (*Env, error) {
	base, err := e.base.Extend(more...)
	if err != nil {
		return nil, fmt.Errorf("expr: %w", err)
	}
	return &Env{base, e.strict}, nil
}

// Options vary the compilation of an expression.
type Options struct {
	Variables map[string]*Type    // what the expression may name
	Optional  map[string]bool     // those of them that are optional values
	Result    *cel.Type           // what it must give; nil is bool
	OrUnknown bool                // a result whose type shows at run time only is accepted too
	Unknown   *cel.Type           // the type of such a result; nil is dyn
	Unbounded bool                // in the cost estimate, a value that is no part of a variable can have any size
	WithLimit func(limit *uint64) // may lower PerCallLimit; nil keeps it
}

// Program is a compiled expression. It is safe for concurrent use.
type Program struct {
	program cel.Program
	of      *cel.Type // what it gives; nil unless a Scope made it
	names   map[string]bool
	quick   *quickProgram // nil unless an Env made it

	Estimate uint64 // what it can cost at most
}

// Compile compiles an expression. The error's text is for its author.
func (e *Env) Compile(text string, o Options) (*Program, error) {
	var opts []cel.EnvOption
	var roots []*Type
	for name, t := range o.Variables {
		ct := t.cel
		if o.Optional[name] {
			ct = types.NewOptionalType(ct)
		}
		opts = append(opts, cel.Variable(name, ct))
		roots = append(roots, t)
	}
	opts = append(opts, cel.CustomTypeProvider(newProvider(e.base.CELTypeProvider(), roots...)))
	env, err := e.base.Extend(opts...)
	if err != nil {
		return nil, err
	}
	ast, issues := env.Compile(text)
	if issues != nil && issues.Err() != nil {
		return nil, fmt.Errorf("compilation failed: %s", issues.String())
	}
	want := cmp.Or(o.Result, cel.BoolType)
	if out := ast.OutputType(); !out.IsExactType(want) && !(o.OrUnknown && out.IsExactType(cmp.Or(o.Unknown, cel.DynType))) {
		if o.OrUnknown {
			return nil, fmt.Errorf("must evaluate to %s or the unknown type, not %s", want, out)
		}
		return nil, fmt.Errorf("cel expression must evaluate to a %s", want)
	}
	limit := uint64(PerCallLimit)
	if o.WithLimit != nil {
		o.WithLimit(&limit)
	}
	costs := newEstimator(o.Variables)
	if o.Unbounded {
		costs.rest = nil
	}
	program, err := env.Program(ast, cel.EvalOptions(cel.OptOptimize, cel.OptTrackCost), cel.CostLimit(limit), cel.CostTracking(costs),
		cel.CostTrackerOptions(interpreter.PresenceTestHasCost(false)), cel.InterruptCheckFrequency(interruptEvery))
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrProgram, err)
	}
	estimate, err := env.EstimateCost(ast, costs)
	if err != nil {
		return nil, fmt.Errorf("cost estimation failed: %w", err)
	}
	p := &Program{program: program, names: map[string]bool{}, Estimate: estimate.Max}
	p.quick = planQuick(ast.NativeRep(), env.CELTypeProvider(), slices.Sorted(maps.Keys(o.Variables)))
	for _, r := range ast.NativeRep().ReferenceMap() {
		p.names[r.Name] = true
	}
	return p, nil
}

// Uses reports whether the expression names a variable.
func (p *Program) Uses(name string) bool { return p.names[name] }

// Eval evaluates the expression: its value in Go and what it cost. An error that is ErrCost ended it because of the limit.
func (p *Program) Eval(ctx context.Context, variables map[string]any) (any, int64, error) {
	out, cost, err := p.Value(ctx, variables)
	if err != nil {
		if strings.Contains(err.Error(), "actual cost limit exceeded") {
			err = fmt.Errorf("%w: %w", ErrCost, err)
		}
		return nil, cost, err
	}
	return out.Value(), cost, nil
}

// Optional is a value for a variable that is optional; nil is none.
func Optional(v any) any {
	if v == nil {
		return types.OptionalNone
	}
	return types.OptionalOf(types.DefaultTypeAdapter.NativeToValue(v))
}
