package policy

import (
	"strings"

	"github.com/google/cel-go/cel"
	registration "k8s.io/api/admissionregistration/v1"

	"github.com/keelson-dev/keelson/apiserver/admission/review"
	"github.com/keelson-dev/keelson/apiserver/expr"
)

// program is a policy's expressions, compiled. Those that do not compile fail when they are evaluated.
type program struct {
	variables   map[string]review.Expression
	conditions  review.Conditions
	validations []validation
	annotations []annotation
	mutations   []mutation
}

type validation struct {
	*registration.Validation
	holds, message review.Expression // message has no program when there is none
}

type annotation struct {
	key   string
	value review.Expression
}

type mutation struct {
	how    registration.PatchType
	change review.Expression
}

func compileValidating(l *review.Language, s *registration.ValidatingAdmissionPolicySpec) (*program, error) {
	scope, err := l.Scope(review.Has{Params: s.ParamKind != nil, Authorizer: true})
	if err != nil {
		return nil, err
	}
	p := begin(scope, s.Variables, s.MatchConditions)
	for i := range s.Validations {
		v := validation{Validation: &s.Validations[i]}
		v.holds = review.Compile(scope, v.Expression, cel.BoolType)
		if v.MessageExpression != "" {
			v.message = review.Compile(scope, v.MessageExpression, cel.StringType)
		}
		p.validations = append(p.validations, v)
	}
	for _, a := range s.AuditAnnotations {
		p.annotations = append(p.annotations, annotation{a.Key, review.Compile(scope, a.ValueExpression, cel.StringType, cel.NullType)})
	}
	return p, nil
}

func compileMutating(l *review.Language, s *registration.MutatingAdmissionPolicySpec) (*program, error) {
	scope, err := l.Scope(review.Has{Params: s.ParamKind != nil, Authorizer: true, Patches: true})
	if err != nil {
		return nil, err
	}
	p := begin(scope, s.Variables, s.MatchConditions)
	for _, m := range s.Mutations {
		p.mutations = append(p.mutations, mutation{m.PatchType, compileMutation(scope, &m)})
	}
	return p, nil
}

func compileMutation(scope *expr.Scope, m *registration.Mutation) review.Expression {
	switch {
	case m.PatchType == registration.PatchTypeApplyConfiguration && m.ApplyConfiguration != nil:
		return review.Compile(scope, strings.TrimSpace(m.ApplyConfiguration.Expression), expr.ObjectType())
	case m.JSONPatch != nil:
		return review.Compile(scope, strings.TrimSpace(m.JSONPatch.Expression), expr.PatchType())
	}
	return review.Compile(scope, "", cel.DynType)
}

// begin compiles what both kinds of policies have. A variable can name those before it.
func begin(scope *expr.Scope, variables []registration.Variable, conditions []registration.MatchCondition) *program {
	p := &program{variables: make(map[string]review.Expression, len(variables))}
	for _, v := range variables {
		x := review.Expression{Text: v.Expression}
		x.Program, x.Err = scope.Define(v.Name, v.Expression)
		p.variables[v.Name] = x
	}
	p.conditions = review.CompileConditions(scope, conditions)
	return p
}
