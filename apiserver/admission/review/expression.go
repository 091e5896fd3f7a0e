package review

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"sync"

	"github.com/google/cel-go/cel"
	"github.com/google/cel-go/common/types"
	"github.com/google/cel-go/common/types/ref"
	registration "k8s.io/api/admissionregistration/v1"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/fields"
	"k8s.io/apimachinery/pkg/labels"
	utilerrors "k8s.io/apimachinery/pkg/util/errors"
	kjson "sigs.k8s.io/json"

	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/authz"
	"github.com/keelson-dev/keelson/apiserver/expr"
	"github.com/keelson-dev/keelson/apiserver/kind"
)

// What the expressions of one binding may cost together, and its match conditions. Source: k8s.io/apiserver, pkg/apis/cel.
const (
	Budget           = expr.ValueBudget
	conditionsBudget = Budget / 4
)

// ErrBudget ends an evaluation whose expressions cost too much together.
var ErrBudget = errors.New("validation failed due to running out of cost budget, no further validation rules will be run")

// Expression is one that was compiled, or why it can't be.
type Expression struct {
	Text    string
	Program *expr.Program
	Err     error
}

// Compile compiles an expression that must give one of some types.
func Compile(s *expr.Scope, text string, results ...*cel.Type) Expression {
	p, err := s.Compile(text, results...)
	return Expression{text, p, err}
}

// Evaluation is the evaluation of expressions that belong together for one request. It belongs to one goroutine.
type Evaluation struct {
	values    map[string]any
	variables map[string]Expression
	*costs
}

type costs struct {
	left  int64 // of the budget
	spent int64 // by variables, since the last expression began
}

// Input is what expressions are given beside the request.
type Input struct {
	Kind      *kind.Kind            // the version in which the resource is seen
	Params    kind.Instance         // nil: none
	Namespace *corev1.Namespace     // nil: none
	Variables map[string]Expression // of the author
	Budget    int64
}

// Evaluate begins an evaluation.
func (v *Review) Evaluate(ctx context.Context, in Input) (*Evaluation, error) {
	obj, old, err := v.In(ctx, in.Kind)
	if err != nil {
		return nil, err
	}
	sent := v.Sent(in.Kind)
	e := &Evaluation{variables: in.Variables, costs: &costs{left: in.Budget}}
	e.values = map[string]any{
		varObject: v.show(shown{name: varObject, kind: in.Kind}, func() ref.Val { return value(sent, obj) }),
		varOld:    v.show(shown{name: varOld, kind: in.Kind}, func() ref.Val { return value(sent, old) }),
		varParams: sync.OnceValue(func() ref.Val { return value(nil, in.Params) }),
		varRequest: v.show(shown{name: varRequest, kind: in.Kind}, func() ref.Val {
			r, err := v.Describe(in.Kind)
			if err != nil {
				return types.WrapErr(err)
			}
			return plain(r)
		}),
		varNamespace: v.show(shown{name: varNamespace, namespace: in.Namespace}, func() ref.Val {
			if in.Namespace == nil {
				return types.NullValue
			}
			ns := corev1.Namespace{ObjectMeta: in.Namespace.ObjectMeta, Spec: in.Namespace.Spec, Status: in.Namespace.Status}
			ns.ManagedFields, ns.OwnerReferences, ns.SelfLink = nil, nil, ""
			return plain(&ns)
		}),
	}
	ask := v.authorizer(ctx)
	e.values[varAuthorizer] = ask.Value()
	e.values[varResource] = ask.Resource(expr.Check{
		Group: v.Kind.Group, Resource: v.Kind.Plural, Subresource: v.Subresource, Namespace: v.InNamespace(), Name: v.name(),
	})
	e.bindVariables(ctx)
	return e, nil
}

// shown identifies the value of a variable among the evaluations of a review.
type shown struct {
	name      string
	kind      *kind.Kind        // the version, if the value depends on that
	namespace *corev1.Namespace // likewise; match conditions see none
}

// show returns a variable that is converted when an expression first uses it. All policies and webhooks of a review share the result, until
// one replaces the object: converting a pod costs far more than most expressions.
func (v *Review) show(key shown, convert func() ref.Val) func() ref.Val {
	return func() ref.Val {
		if v.shown[key] == nil {
			if v.shown == nil {
				v.shown = map[shown]ref.Val{}
			}
			v.shown[key] = convert()
		}
		return v.shown[key]
	}
}

// WithoutAuthorizer returns an evaluation with the same inputs and the same budget in which nothing can use authorizer, not even
// through a variable. Messages and audit annotations are evaluated in this way.
func (e *Evaluation) WithoutAuthorizer(ctx context.Context) *Evaluation {
	out := &Evaluation{values: maps.Clone(e.values), variables: e.variables, costs: e.costs}
	delete(out.values, varAuthorizer)
	delete(out.values, varResource)
	out.bindVariables(ctx)
	return out
}

// bindVariables makes each of the author's variables available, to be evaluated on first use.
func (e *Evaluation) bindVariables(ctx context.Context) {
	names := make([]string, 0, len(e.variables))
	for name := range e.variables {
		names = append(names, name)
	}
	e.values[varVariables] = expr.Lazy(names, func(name string) ref.Val {
		x := e.variables[name]
		if x.Err != nil {
			return types.NewErr("composited variable %q fails to compile: %v", name, x.Err)
		}
		out, cost, err := x.Program.Value(ctx, e.values)
		if e.spent += cost; err != nil {
			return types.NewErr("composited variable %q fails to evaluate: %v", name, err)
		}
		return out
	})
}

// Value evaluates an expression. After ErrBudget there is nothing more to evaluate.
func (e *Evaluation) Value(ctx context.Context, x Expression) (ref.Val, error) {
	if x.Err != nil {
		return nil, fmt.Errorf("compilation error: %w", x.Err)
	}
	e.spent = 0
	out, cost, err := x.Program.Value(ctx, e.values)
	if e.left -= cost + e.spent; e.left < 0 {
		return nil, ErrBudget
	}
	if err != nil {
		return nil, fmt.Errorf("expression '%s' resulted in error: %w", x.Text, err)
	}
	return out, nil
}

// value is an object as expressions see it: as it is in JSON.
func value(k *kind.Kind, obj kind.Instance) ref.Val {
	if obj == nil {
		return types.NullValue
	}
	if u, ok := obj.(*unstructured.Unstructured); ok {
		return types.DefaultTypeAdapter.NativeToValue(u.Object)
	}
	if k == nil {
		return plain(obj)
	}
	object, err := k.EncodeMap(obj)
	if err != nil {
		return types.WrapErr(err)
	}
	return types.DefaultTypeAdapter.NativeToValue(object)
}

// plain is a value of the API by way of its JSON.
func plain(v any) ref.Val {
	data, err := json.Marshal(v)
	if err != nil {
		return types.WrapErr(err)
	}
	var out map[string]any
	if err := kjson.UnmarshalCaseSensitivePreserveInts(data, &out); err != nil {
		return types.WrapErr(err)
	}
	return types.DefaultTypeAdapter.NativeToValue(out)
}

// authorizer lets expressions ask what the user may do. Each question is asked once.
func (v *Review) authorizer(ctx context.Context) expr.Authorizer {
	return func(c expr.Check) expr.Decision {
		if d, ok := v.decisions[c]; ok {
			return d
		}
		if v.decisions == nil {
			v.decisions = make(map[expr.Check]expr.Decision, 1)
		}
		d := v.decide(ctx, c)
		v.decisions[c] = d
		return d
	}
}

func (v *Review) decide(ctx context.Context, c expr.Check) expr.Decision {
	if v.Authorizer == nil {
		return expr.Decision{Allowed: true}
	}
	a := authz.Attributes{User: v.User, Verb: c.Verb, Path: c.Path}
	if sa := c.ServiceAccount; sa.Name != "" {
		a.User = authn.User{Name: authn.ServiceAccount(sa.Namespace, sa.Name), Groups: authn.AccountGroups(sa.Namespace)}
	}
	if c.Path == "" {
		a.Group, a.Version, a.Resource, a.Subresource, a.Namespace, a.Name = c.Group, "*", c.Resource, c.Subresource, c.Namespace, c.Name
		if s, err := fields.ParseSelector(c.FieldSelector); err == nil && c.FieldSelector != "" {
			a.Fields = s.Requirements()
		}
		if r, err := labels.ParseToRequirements(c.LabelSelector); err == nil && c.LabelSelector != "" {
			a.Labels = r
		}
	}
	d, err := v.Authorizer.Authorize(ctx, a)
	return expr.Decision{Allowed: d.Allowed, Reason: d.Reason, Err: err}
}

// Conditions are expressions that must all be true for a webhook to be called, or a policy to be evaluated.
type Conditions []Expression

// CompileConditions compiles conditions. What does not compile fails when it is evaluated.
func CompileConditions(s *expr.Scope, list []registration.MatchCondition) Conditions {
	out := make(Conditions, len(list))
	for i, c := range list {
		out[i] = Compile(s, c.Expression, cel.BoolType)
	}
	return out
}

// Match evaluates the conditions. One that is false decides, whatever becomes of the others. An error says that it can't be known, and the
// failure policy decides.
func (c Conditions) Match(ctx context.Context, v *Review, in Input) (bool, error) {
	if len(c) == 0 {
		return true, nil
	}
	in.Budget = conditionsBudget
	e, err := v.Evaluate(ctx, in)
	if err != nil {
		return false, err
	}
	var failed []error
	for _, x := range c {
		out, err := e.Value(ctx, x)
		switch {
		case errors.Is(err, ErrBudget):
			return false, err
		case err != nil:
			failed = append(failed, err)
		case out == types.False:
			return false, nil
		}
	}
	if len(failed) > 0 {
		return false, utilerrors.NewAggregate(failed)
	}
	return true, nil
}

// Ignores reports whether a failure policy lets a request pass when nobody can say what is to become of it.
func Ignores(p *registration.FailurePolicyType) bool { return p != nil && *p == registration.Ignore }
