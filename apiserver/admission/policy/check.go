package policy

import (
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
	c := &checks{language: p.policies.language}
	switch o := r.Object.(type) {
	case *registration.ValidatingAdmissionPolicy:
		if old, ok := r.Old.(*registration.ValidatingAdmissionPolicy); !ok || !equality.Semantic.DeepEqual(old.Spec, o.Spec) {
			c.validating(&o.Spec)
		}
	case *registration.MutatingAdmissionPolicy:
		if old, ok := r.Old.(*registration.MutatingAdmissionPolicy); !ok || !equality.Semantic.DeepEqual(old.Spec, o.Spec) {
			c.mutating(&o.Spec)
		}
	default:
		before := conditionsOf(r.Old)
		for i, list := range conditionsOf(o) {
			if i >= len(before) || !equality.Semantic.DeepEqual(list, before[i]) {
				c.conditions(list, false, field.NewPath("webhooks").Index(i))
			}
		}
	}
	switch {
	case c.err != nil:
		return apierrors.NewInternalError(c.err)
	case len(c.errs) > 0:
		return apierrors.NewInvalid(r.Kind.GroupVersionKind().GroupKind(), r.Object.GetName(), c.errs)
	}
	return nil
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
	errs     field.ErrorList
	err      error // there is no language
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
		c.errs = append(c.errs, field.Invalid(at, text, err.Error()))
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
	if messages != s {
		for _, v := range spec.Variables {
			_, _ = messages.Define(v.Name, v.Expression) // what is wrong with it was said
		}
	}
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
	s := c.scope(review.Has{Params: spec.ParamKind != nil, Authorizer: true, Patches: true})
	if s == nil {
		return
	}
	c.variables(s, spec.Variables, at)
	for i := range spec.Mutations {
		x := compileMutation(s, &spec.Mutations[i])
		what := "jsonPatch"
		if spec.Mutations[i].PatchType == registration.PatchTypeApplyConfiguration {
			what = "applyConfiguration"
		}
		c.add(at.Child("mutations").Index(i).Child(what, "expression"), x.Text, x.Err)
	}
}
