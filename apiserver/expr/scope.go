package expr

import (
	"context"
	"fmt"
	"maps"
	"reflect"
	"strings"

	"github.com/google/cel-go/cel"
	"github.com/google/cel-go/common/types"
	"github.com/google/cel-go/common/types/ref"
	"github.com/google/cel-go/interpreter"
)

// Scope compiles expressions that share variables, as those of an admission policy do. Beside what an Env knows there are, when expressions
// may make patches, the types Object and JSONPatch.
type Scope struct {
	env      *cel.Env // compiles expressions
	composed *cel.Env // declares the variable "variables"; env may lack it until the first Define
	named    *Type    // of that variable, whose fields are added by Define

	// stored is tried if an expression does not compile. Its variables keep their exact types, on which stored expressions may depend.
	// It is nil in a scope of a strict Env.
	stored *Scope
}

// variablesName is the type of the variable that has the author's own ones as fields.
const variablesName = "kubernetes.variables"

// Scope makes a scope with variables by their names. With patches, expressions may make Objects and JSONPatches. Without them, a scope of
// a strict Env has no variable "variables" until one is defined.
func (e *Env) Scope(variables map[string]*Type, patches bool) (*Scope, error) {
	var opts []cel.EnvOption
	var roots []*Type
	for name, t := range variables {
		if name != "variables" {
			opts = append(opts, cel.Variable(name, t.cel))
			roots = append(roots, t)
		}
	}
	var from types.Provider = newProvider(e.base.CELTypeProvider(), roots...)
	if patches {
		from = makers{from}
		opts = append(opts, escapes())
	}
	env, err := e.base.Extend(append(opts, cel.CustomTypeProvider(from))...)
	if err != nil {
		return nil, fmt.Errorf("expr: %w", err)
	}
	s, err := compose(env)
	if err != nil {
		return nil, err
	}
	if !e.strict {
		if s.stored, err = compose(env); err != nil {
			return nil, err
		}
	} else if !patches {
		s.env = env
	}
	return s, nil
}

// compose returns a scope that adds the variable "variables" to env.
func compose(env *cel.Env) (*Scope, error) {
	named := Object(variablesName, map[string]*Type{}, 2)
	env, err := env.Extend(cel.Variable("variables", named.cel), cel.CustomTypeProvider(newProvider(env.CELTypeProvider(), named)))
	if err != nil {
		return nil, fmt.Errorf("expr: %w", err)
	}
	return &Scope{env: env, composed: env, named: named}, nil
}

// Define compiles an expression that later ones may use as variables.NAME. Its value is given to them by [Lazy]. One that does not compile
// can be named too, and has any type. So has one that gives an object.
func (s *Scope) Define(name, text string) (*Program, error) {
	s.env = s.composed
	p, err := s.compile(text, nil)
	s.named.fields[name] = &Type{cel: erased(typeOf(p))}
	if s.stored == nil {
		return p, err
	}
	exact, _ := s.stored.compile(text, nil)
	t := &Type{cel: typeOf(exact)}
	s.stored.named.fields[name] = t
	if escaped, ok := Escape(name); ok { // stored expressions may use this form
		s.stored.named.fields[escaped] = t
	}
	if err != nil && exact != nil {
		return exact, nil
	}
	return p, err
}

// typeOf returns the type of a program's result, or dyn if there is no program. It is also dyn for a very large type, since each variable
// could double the type of the one before it.
func typeOf(p *Program) *cel.Type {
	const maxTypeSize = 16
	if p == nil || typeSize(p.of) > maxTypeSize {
		return cel.DynType
	}
	return p.of
}

func typeSize(t *cel.Type) int {
	size := 1
	for _, parameter := range t.Parameters() {
		size += typeSize(parameter)
	}
	return size
}

// erased returns the type that Kubernetes gives a variable: it keeps only scalars, lists and maps.
func erased(t *cel.Type) *cel.Type {
	switch t.Kind() {
	case types.ListKind:
		return cel.ListType(erased(t.Parameters()[0]))
	case types.MapKind:
		return cel.MapType(erased(t.Parameters()[0]), erased(t.Parameters()[1]))
	case types.StructKind, types.OpaqueKind, types.TypeKind:
		return cel.DynType
	default:
		return t
	}
}

// Inherit makes the variables that another scope has defined so far known in this one.
func (s *Scope) Inherit(from *Scope) {
	if len(from.named.fields) == 0 {
		return
	}
	s.env = s.composed
	maps.Copy(s.named.fields, from.named.fields)
	if s.stored != nil && from.stored != nil {
		s.stored.Inherit(from.stored)
	}
}

// CompileError says why an expression does not compile: Issues is the compiler's text, with a mark at each place.
type CompileError struct{ Issues string }

func (e *CompileError) Error() string { return "compilation failed: " + e.Issues }

// Compile compiles an expression that must give one of some types; none accepts any. An error that is a *CompileError has the compiler's text.
func (s *Scope) Compile(text string, results ...*cel.Type) (*Program, error) {
	p, err := s.compile(text, results)
	if err != nil && s.stored != nil {
		if p, err := s.stored.compile(text, results); err == nil {
			return p, nil
		}
	}
	return p, err
}

func (s *Scope) compile(text string, results []*cel.Type) (*Program, error) {
	ast, issues := s.env.Compile(text)
	if issues != nil && issues.Err() != nil {
		return nil, &CompileError{issues.String()}
	}
	if err := gives(ast.OutputType(), results); err != nil {
		return nil, err
	}
	program, err := s.env.Program(ast, cel.EvalOptions(cel.OptOptimize, cel.OptTrackCost), cel.CostLimit(PerCallLimit), cel.CostTracking(estimator{}),
		cel.CostTrackerOptions(interpreter.PresenceTestHasCost(false)), cel.InterruptCheckFrequency(interruptEvery))
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrProgram, err)
	}
	return &Program{program: program, of: ast.OutputType()}, nil
}

// gives checks the type of an expression.
func gives(out *cel.Type, want []*cel.Type) error {
	if len(want) == 0 {
		return nil
	}
	names := make([]string, len(want))
	for i, t := range want {
		if out.IsExactType(t) {
			return nil
		}
		names[i] = t.String()
	}
	if len(want) == 1 {
		return fmt.Errorf("must evaluate to %s but got %s", names[0], out)
	}
	return fmt.Errorf("must evaluate to one of [%s] but got %s", strings.Join(names, " "), out)
}

// Value is Eval for who wants the value as the language has it.
func (p *Program) Value(ctx context.Context, variables map[string]any) (ref.Val, int64, error) {
	var used meter
	given := map[string]any{meterName: &used}
	maps.Copy(given, variables)
	out, details, err := p.program.ContextEval(ctx, given)
	cost := int64(PerCallLimit) // of an evaluation that does not tell
	if details != nil && details.ActualCost() != nil {
		cost = int64(min(*details.ActualCost(), 1<<62))
	}
	return out, max(cost, bytesCost(used.bytes)), err
}

// Lazy is an object for the variable "variables" of a Scope: get gives a field's value when an expression first asks for it. It belongs to one
// goroutine.
func Lazy(names []string, get func(name string) ref.Val) any {
	l := &lazy{names: make(map[string]string, len(names)), values: make(map[string]ref.Val, len(names)), get: get}
	for _, n := range names {
		l.names[n] = n
		if escaped, ok := Escape(n); ok {
			l.names[escaped] = n
		}
	}
	return l
}

// lazy is an object whose fields are worked out as they are asked for.
type lazy struct {
	names  map[string]string
	values map[string]ref.Val
	get    func(string) ref.Val
}

// Type is the object's type.
func (*lazy) Type() ref.Type { return cel.ObjectType(variablesName) }

// Value is the object itself.
func (l *lazy) Value() any { return l }

// Equal compares with another object.
func (l *lazy) Equal(other ref.Val) ref.Val { return types.Bool(other == ref.Val(l)) }

// ConvertToNative refuses.
func (*lazy) ConvertToNative(t reflect.Type) (any, error) {
	return nil, fmt.Errorf("%s is no %v", variablesName, t)
}

// ConvertToType refuses: the object is no value of any other type.
func (l *lazy) ConvertToType(t ref.Type) ref.Val {
	return types.NewErr("type conversion error from '%s' to '%s'", variablesName, t.TypeName())
}

// Get gives a field.
func (l *lazy) Get(field ref.Val) ref.Val {
	text, _ := field.(types.String)
	name, ok := l.names[string(text)]
	if !ok {
		return types.NewErr("no such key: %v", field.Value())
	}
	v, ok := l.values[name]
	if !ok {
		v = l.get(name)
		l.values[name] = v
	}
	return v
}
