package policy

import (
	"errors"
	"slices"
	"strings"

	"github.com/google/cel-go/cel"
	registration "k8s.io/api/admissionregistration/v1"
	"k8s.io/apimachinery/pkg/api/equality"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/util/validation/field"

	"github.com/keelson-dev/keelson/apiserver/admission"
	"github.com/keelson-dev/keelson/apiserver/admission/review"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/expr"
	"github.com/keelson-dev/keelson/apiserver/kind"
)

// checkExpressions refuses policies, and webhooks, whose expressions do not compile. What was stored before stays as it is.
func (p *plugin) checkExpressions(r *admission.Request) error {
	if r.Verb != client.Create && r.Verb != client.Update || r.Subresource != "" || !review.Exempt(r) {
		return nil
	}
	if equality.Semantic.DeepEqual(expressionsOf(r.Object), expressionsOf(r.Old)) {
		return nil
	}
	// The language that evaluates policies compiles variables that the strict one cannot, so it can reject a use of them that the strict one accepts.
	for _, language := range []*review.Language{p.strict, p.policies.language} {
		c := check(language, r.Object)
		if c.err != nil {
			return apierrors.NewInternalError(c.err)
		}
		if len(c.failures) == 0 {
			continue
		}
		if errs := c.without(check(language, r.Old)); len(errs) > 0 {
			return apierrors.NewInvalid(r.Kind.GroupVersionKind().GroupKind(), r.Object.GetName(), errs)
		}
	}
	return nil
}

// expressionsOf returns the part of a policy or a webhook configuration that holds its expressions.
func expressionsOf(obj kind.Instance) any {
	switch o := obj.(type) {
	case *registration.ValidatingAdmissionPolicy:
		return &o.Spec
	case *registration.MutatingAdmissionPolicy:
		return &o.Spec
	}
	return conditionsOf(obj)
}

// conditionsOf are those of each webhook of a configuration, and none of anything else.
func conditionsOf(obj kind.Instance) (all [][]registration.MatchCondition) {
	switch o := obj.(type) {
	case *registration.ValidatingWebhookConfiguration:
		for i := range o.Webhooks {
			all = append(all, o.Webhooks[i].MatchConditions)
		}
	case *registration.MutatingWebhookConfiguration:
		for i := range o.Webhooks {
			all = append(all, o.Webhooks[i].MatchConditions)
		}
	}
	return all
}

// checks compiles expressions for what is wrong with them.
type checks struct {
	language *review.Language
	failures []failure
	err      error // there is no language
}

// failure is an expression that does not compile.
type failure struct {
	at   *field.Path
	text string
	err  error
}

// check compiles the expressions of an object, which may be nil.
func check(language *review.Language, obj kind.Instance) *checks {
	c := &checks{language: language}
	switch o := obj.(type) {
	case *registration.ValidatingAdmissionPolicy:
		c.validating(&o.Spec)
	case *registration.MutatingAdmissionPolicy:
		c.mutating(&o.Spec)
	}
	for i, list := range conditionsOf(obj) {
		c.conditions(list, false, field.NewPath("webhooks").Index(i))
	}
	return c
}

// without returns the failures as errors, except for those that the stored object has too, at any place.
func (c *checks) without(stored *checks) (errs field.ErrorList) {
	for _, f := range c.failures {
		switch {
		case slices.ContainsFunc(stored.failures, func(s failure) bool { return s.text == f.text && s.err.Error() == f.err.Error() }):
		case errors.Is(f.err, expr.ErrProgram):
			errs = append(errs, field.InternalError(f.at, f.err))
		default:
			errs = append(errs, field.Invalid(f.at, f.text, f.err.Error()))
		}
	}
	return errs
}

func (c *checks) scope(has review.Has) *expr.Scope {
	s, err := c.language.Scope(has)
	if err != nil {
		c.err = err
	}
	return s
}

func (c *checks) add(at *field.Path, text string, err error) {
	if err != nil {
		c.failures = append(c.failures, failure{at, text, err})
	}
}

// conditions may not name the policy's variables.
func (c *checks) conditions(list []registration.MatchCondition, params bool, at *field.Path) {
	if len(list) == 0 {
		return
	}
	s := c.scope(review.Has{Params: params, Authorizer: true})
	if s == nil {
		return
	}
	for i, m := range list {
		text := strings.TrimSpace(m.Expression)
		_, err := s.Compile(text, cel.BoolType)
		c.add(at.Child("matchConditions").Index(i).Child("expression"), text, err)
	}
}

func (c *checks) variables(s *expr.Scope, list []registration.Variable, at *field.Path) {
	for i, v := range list {
		_, err := s.Define(v.Name, v.Expression)
		c.add(at.Child("variables").Index(i).Child("expression"), v.Expression, err)
	}
}

func (c *checks) validating(spec *registration.ValidatingAdmissionPolicySpec) {
	at := field.NewPath("spec")
	params := spec.ParamKind != nil
	c.conditions(spec.MatchConditions, params, at)
	s := c.scope(review.Has{Params: params, Authorizer: true})
	messages := s
	for _, v := range spec.Validations {
		if v.MessageExpression != "" && messages == s {
			messages = c.scope(review.Has{Params: params})
		}
	}
	if s == nil || messages == nil {
		return
	}
	c.variables(s, spec.Variables, at)
	messages.Inherit(s)
	for i, v := range spec.Validations {
		at := at.Child("validations").Index(i)
		_, err := s.Compile(v.Expression, cel.BoolType)
		c.add(at.Child("expression"), v.Expression, err)
		if v.MessageExpression != "" {
			_, err := messages.Compile(v.MessageExpression, cel.StringType)
			c.add(at.Child("messageExpression"), v.MessageExpression, err)
		}
	}
	for i, a := range spec.AuditAnnotations {
		_, err := s.Compile(strings.TrimSpace(a.ValueExpression), cel.StringType, cel.NullType)
		c.add(at.Child("auditAnnotations").Index(i).Child("valueExpression"), a.ValueExpression, err)
	}
}

func (c *checks) mutating(spec *registration.MutatingAdmissionPolicySpec) {
	at := field.NewPath("spec")
	c.conditions(spec.MatchConditions, spec.ParamKind != nil, at)
	variables := c.scope(review.Has{Params: spec.ParamKind != nil, Authorizer: true}) // they cannot make patches
	s := c.scope(review.Has{Params: spec.ParamKind != nil, Authorizer: true, Patches: true})
	if variables == nil || s == nil {
		return
	}
	c.variables(variables, spec.Variables, at)
	s.Inherit(variables)
	for i := range spec.Mutations {
		x := compileMutation(s, &spec.Mutations[i])
		what := "jsonPatch"
		if spec.Mutations[i].PatchType == registration.PatchTypeApplyConfiguration {
			what = "applyConfiguration"
		}
		c.add(at.Child("mutations").Index(i).Child(what, "expression"), x.Text, x.Err)
	}
}
