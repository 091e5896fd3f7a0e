package wire

import (
	"context"
	"errors"
	"fmt"
	"strings"

	authorizationv1 "k8s.io/api/authorization/v1"
	"k8s.io/apimachinery/pkg/api/equality"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	metav1validation "k8s.io/apimachinery/pkg/apis/meta/v1/validation"
	"k8s.io/apimachinery/pkg/fields"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/selection"
	vfield "k8s.io/apimachinery/pkg/util/validation/field"

	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/authz"
	"github.com/keelson-dev/keelson/apiserver/kind"
)

// The reviews that ask what somebody may do. Answers and refusals are kube-apiserver's.

func mayI(ctx context.Context, h *Handler, user authn.User, obj kind.Instance) error {
	rev := obj.(*authorizationv1.SelfSubjectAccessReview)
	errs := checkAttributes(rev.Spec.ResourceAttributes, rev.Spec.NonResourceAttributes)
	if err := refused(append(errs, checkEmpty(rev.ObjectMeta, "must be empty")...)); err != nil {
		return err
	}
	rev.Status = h.decide(ctx, user, rev.Spec.ResourceAttributes, rev.Spec.NonResourceAttributes)
	return nil
}

func mayThey(ctx context.Context, h *Handler, _ authn.User, obj kind.Instance) error {
	rev := obj.(*authorizationv1.SubjectAccessReview)
	if err := refused(append(checkSubject(&rev.Spec), checkEmpty(rev.ObjectMeta, "must be empty")...)); err != nil {
		return err
	}
	rev.Status = h.decide(ctx, subject(&rev.Spec), rev.Spec.ResourceAttributes, rev.Spec.NonResourceAttributes)
	return nil
}

func mayTheyHere(ctx context.Context, h *Handler, _ authn.User, obj kind.Instance) error {
	rev := obj.(*authorizationv1.LocalSubjectAccessReview)
	meta := rev.ObjectMeta
	meta.Namespace = ""
	errs := append(checkSubject(&rev.Spec), checkEmpty(meta, "must be empty except for namespace")...)
	if r := rev.Spec.ResourceAttributes; r != nil && r.Namespace != rev.Namespace {
		errs = append(errs, vfield.Invalid(vfield.NewPath("spec.resourceAttributes.namespace"), r.Namespace, "must match metadata.namespace"))
	}
	if n := rev.Spec.NonResourceAttributes; n != nil {
		errs = append(errs, vfield.Invalid(vfield.NewPath("spec.nonResourceAttributes"), quoted(n), "disallowed on this kind of request"))
	}
	if err := refused(errs); err != nil {
		return err
	}
	rev.Status = h.decide(ctx, subject(&rev.Spec), rev.Spec.ResourceAttributes, nil)
	return nil
}

func whatMayI(ctx context.Context, h *Handler, user authn.User, obj kind.Instance) error {
	rev := obj.(*authorizationv1.SelfSubjectRulesReview)
	namespace := rev.Spec.Namespace
	if namespace == "" {
		return apierrors.NewBadRequest("no namespace on request")
	}
	found, err := authz.Rules{Incomplete: true}, errors.New("the authorizer of this server can't list rules")
	if l, ok := h.cfg.Authorizer.(authz.RuleLister); ok {
		found, err = l.Rules(ctx, user, namespace)
	}
	status := authorizationv1.SubjectRulesReviewStatus{
		ResourceRules: []authorizationv1.ResourceRule{}, NonResourceRules: []authorizationv1.NonResourceRule{}, Incomplete: found.Incomplete,
	}
	for _, r := range found.Rules {
		if len(r.Resources) > 0 {
			status.ResourceRules = append(status.ResourceRules, authorizationv1.ResourceRule{Verbs: r.Verbs, APIGroups: r.APIGroups, Resources: r.Resources, ResourceNames: r.ResourceNames})
		}
		if len(r.NonResourceURLs) > 0 {
			status.NonResourceRules = append(status.NonResourceRules, authorizationv1.NonResourceRule{Verbs: r.Verbs, NonResourceURLs: r.NonResourceURLs})
		}
	}
	if err != nil {
		status.EvaluationError = err.Error()
	}
	*rev = authorizationv1.SelfSubjectRulesReview{TypeMeta: rev.TypeMeta, Status: status}
	return nil
}

func subject(spec *authorizationv1.SubjectAccessReviewSpec) authn.User {
	user := authn.User{Name: spec.User, UID: spec.UID, Groups: spec.Groups}
	if len(spec.Extra) > 0 {
		user.Extra = make(map[string][]string, len(spec.Extra))
		for k, v := range spec.Extra {
			user.Extra[k] = v
		}
	}
	return user
}

// decide asks the Authorizer about one of the two kinds of attributes.
func (h *Handler) decide(ctx context.Context, user authn.User, res *authorizationv1.ResourceAttributes, non *authorizationv1.NonResourceAttributes) authorizationv1.SubjectAccessReviewStatus {
	a := authz.Attributes{User: user}
	var problems []string
	if non != nil {
		a.Verb, a.Path = non.Verb, non.Path
	} else {
		a.Verb, a.Group, a.Version, a.Resource = res.Verb, res.Group, res.Version, res.Resource
		a.Subresource, a.Namespace, a.Name = res.Subresource, res.Namespace, res.Name
		if a.Version == "" {
			a.Version = "*"
		}
		problems = selectors(&a, res)
	}
	d, err := h.cfg.Authorizer.Authorize(ctx, a)
	if err != nil {
		problems = append([]string{err.Error()}, problems...)
	}
	return authorizationv1.SubjectAccessReviewStatus{Allowed: d.Allowed && err == nil, Denied: d.Denied && err == nil, Reason: d.Reason, EvaluationError: strings.Join(problems, "; ")}
}

// selectors reads those of a review. What can't be read is left out, which asks for more than was meant and so allows no more.
func selectors(a *authz.Attributes, res *authorizationv1.ResourceAttributes) (problems []string) {
	say := func(which string, bad bool, found int) {
		partially := ""
		if found > 0 {
			partially = "partially "
		}
		if bad {
			problems = append(problems, fmt.Sprintf("spec.resourceAttributes.%sSelector %signored due to parse error", which, partially))
		}
	}
	if s := res.FieldSelector; s != nil {
		bad := len(s.RawSelector) > maxQuery // No request has such a selector, and parsing takes hundreds of times its length.
		if s.RawSelector != "" && !bad {
			parsed, err := fields.ParseSelector(s.RawSelector)
			if bad = err != nil; !bad {
				a.Fields = parsed.Requirements()
			}
		}
		for _, r := range s.Requirements {
			op, ok := map[metav1.FieldSelectorOperator]selection.Operator{metav1.FieldSelectorOpIn: selection.Equals, metav1.FieldSelectorOpNotIn: selection.NotEquals}[r.Operator]
			if !ok || len(r.Values) != 1 {
				bad = true
				continue
			}
			a.Fields = append(a.Fields, fields.Requirement{Field: r.Key, Operator: op, Value: r.Values[0]})
		}
		say("field", bad, len(a.Fields))
	}
	if s := res.LabelSelector; s != nil {
		bad := len(s.RawSelector) > maxQuery
		if s.RawSelector != "" && !bad {
			parsed, err := labels.Parse(s.RawSelector)
			if bad = err != nil; !bad {
				a.Labels, _ = parsed.Requirements()
			}
		}
		for _, r := range s.Requirements {
			one, err := metav1.LabelSelectorAsSelector(&metav1.LabelSelector{MatchExpressions: []metav1.LabelSelectorRequirement{r}})
			if err != nil {
				bad = true
				continue
			}
			requirements, _ := one.Requirements()
			a.Labels = append(a.Labels, requirements...)
		}
		say("label", bad, len(a.Labels))
	}
	return problems
}

// refused is the answer to a review that makes no sense. It names no kind, as kube-apiserver's.
func refused(errs vfield.ErrorList) error {
	if len(errs) == 0 {
		return nil
	}
	const maxErrors = 64 // since joining n of them costs n*n
	return apierrors.NewInvalid(schema.GroupKind{Group: authorizationv1.GroupName}, "", errs[:min(len(errs), maxErrors)])
}

func checkSubject(spec *authorizationv1.SubjectAccessReviewSpec) vfield.ErrorList {
	errs := checkUnion(spec.ResourceAttributes, spec.NonResourceAttributes)
	if spec.User == "" && len(spec.Groups) == 0 {
		errs = append(errs, vfield.Invalid(vfield.NewPath("spec", "user"), spec.User, "at least one of user or group must be specified"))
	}
	return append(errs, checkSelectors(spec.ResourceAttributes)...)
}

func checkAttributes(res *authorizationv1.ResourceAttributes, non *authorizationv1.NonResourceAttributes) vfield.ErrorList {
	return append(checkUnion(res, non), checkSelectors(res)...)
}

func checkUnion(res *authorizationv1.ResourceAttributes, non *authorizationv1.NonResourceAttributes) vfield.ErrorList {
	if (res == nil) != (non == nil) {
		return nil
	}
	return vfield.ErrorList{vfield.Invalid(vfield.NewPath("spec"), quoted(non), "exactly one of nonResourceAttributes or resourceAttributes must be specified")}
}

// quoted is how kube-apiserver quotes a path's attributes when it refuses them.
func quoted(non *authorizationv1.NonResourceAttributes) any {
	type attributes struct{ Path, Verb string }
	if non == nil {
		return (*attributes)(nil)
	}
	return &attributes{non.Path, non.Verb}
}

func checkEmpty(meta metav1.ObjectMeta, text string) vfield.ErrorList {
	meta.ManagedFields = nil
	if equality.Semantic.DeepEqual(metav1.ObjectMeta{}, meta) {
		return nil
	}
	return vfield.ErrorList{vfield.Invalid(vfield.NewPath("metadata"), meta, text)}
}

func checkSelectors(res *authorizationv1.ResourceAttributes) (errs vfield.ErrorList) {
	if res == nil {
		return nil
	}
	check := func(name, raw string, requirements int) *vfield.Path {
		at := vfield.NewPath("spec.resourceAttributes", name)
		if raw != "" && requirements > 0 {
			errs = append(errs, vfield.Invalid(at.Child("rawSelector"), raw, "may not specified at the same time as requirements"))
		}
		if raw == "" && requirements == 0 {
			errs = append(errs, vfield.Required(at.Child("requirements"), fmt.Sprintf("when %s is specified, requirements or rawSelector is required", at)))
		}
		return at.Child("requirements")
	}
	if s := res.FieldSelector; s != nil {
		at := check("fieldSelector", s.RawSelector, len(s.Requirements))
		for i, r := range s.Requirements {
			errs = append(errs, metav1validation.ValidateFieldSelectorRequirement(r, metav1validation.FieldSelectorValidationOptions{AllowUnknownOperatorInRequirement: true}, at.Index(i))...)
		}
	}
	if s := res.LabelSelector; s != nil {
		at := check("labelSelector", s.RawSelector, len(s.Requirements))
		for i, r := range s.Requirements {
			errs = append(errs, metav1validation.ValidateLabelSelectorRequirement(r, metav1validation.LabelSelectorValidationOptions{AllowUnknownOperatorInRequirement: true}, at.Index(i))...)
		}
	}
	return errs
}
