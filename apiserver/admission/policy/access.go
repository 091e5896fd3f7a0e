package policy

import (
	"context"
	"fmt"
	"slices"

	registration "k8s.io/api/admissionregistration/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/util/validation/field"

	"github.com/keelson-dev/keelson/apiserver/admission"
	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/authz"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
)

// authorizeParams rejects a policy or a binding whose author may not read the parameters that it refers to.
func (p *plugin) authorizeParams(ctx context.Context, r *admission.Request) error {
	policyOrBinding := r.Kind.Group == registration.GroupName && r.Subresource == ""
	if !policyOrBinding || r.Authorizer == nil || slices.Contains(r.User.Groups, authn.GroupMasters) {
		return nil
	}
	var err error
	name := "paramRef"
	switch o := r.Object.(type) {
	case *registration.ValidatingAdmissionPolicyBinding:
		err = p.authorizeRef(ctx, r, kind.ValidatingAdmissionPolicy.Kind(), o.Spec.PolicyName, o.Spec.ParamRef)
	case *registration.MutatingAdmissionPolicyBinding:
		err = p.authorizeRef(ctx, r, kind.MutatingAdmissionPolicy.Kind(), o.Spec.PolicyName, o.Spec.ParamRef)
	default:
		name, err = "paramKind", authorizeKind(ctx, r)
	}
	if err == nil {
		return nil
	}
	return apierrors.NewInvalid(r.Kind.GroupVersionKind().GroupKind(), r.Object.GetName(), field.ErrorList{field.Forbidden(field.NewPath("spec", name), err.Error())})
}

// authorizeKind requires permission to get all objects of a policy's paramKind, unless the stored policy has the same one.
func authorizeKind(ctx context.Context, r *admission.Request) error {
	params, old := paramKindOf(r.Object), paramKindOf(r.Old)
	if params == nil || (old != nil && *old == *params) {
		return nil
	}
	a := paramAccess(r, params)
	a.Namespace, a.Name = "*", "*"
	if d, err := r.Authorizer.Authorize(ctx, a); err != nil || d.Allowed {
		return err
	}
	return fmt.Errorf(`user %s must have "get" permission on all objects of the referenced paramKind (kind=%s, apiVersion=%s)`, describe(r.User), params.Kind, params.APIVersion)
}

// authorizeRef requires permission to read the parameters that a binding selects. If their kind is not known yet, it requires that for all
// resources.
func (p *plugin) authorizeRef(ctx context.Context, r *admission.Request, policies *kind.Kind, policy string, ref *registration.ParamRef) error {
	if ref == nil {
		return nil
	}
	var params *registration.ParamKind
	resp, getErr := p.c.Do(ctx, &client.Request{Verb: client.Get, Kind: policies, Name: policy})
	if getErr == nil {
		params = paramKindOf(resp.Object)
	}
	a := paramAccess(r, params)
	if a.Namespace, a.Name = ref.Namespace, ref.Name; ref.Name == "" {
		a.Verb = string(client.List)
	}
	const unknown = "to determine minimum required permissions and user %s does not have %q permission for all groups, versions and resources"
	switch d, err := r.Authorizer.Authorize(ctx, a); {
	case err != nil:
		return fmt.Errorf("failed to authorize request: %w", err)
	case d.Allowed:
		return nil
	case getErr != nil:
		return fmt.Errorf("unable to get policy %s "+unknown, policy, describe(r.User), a.Verb)
	case params != nil && a.Resource == "*":
		return fmt.Errorf("unable to resolve paramKind &{%s %s} "+unknown, params.APIVersion, params.Kind, describe(r.User), a.Verb)
	}
	return fmt.Errorf("user %s does not have %q permission on the object referenced by paramRef", describe(r.User), a.Verb)
}

// paramKindOf returns the paramKind of a policy, and nil for anything else.
func paramKindOf(obj kind.Instance) *registration.ParamKind {
	switch o := obj.(type) {
	case *registration.ValidatingAdmissionPolicy:
		return o.Spec.ParamKind
	case *registration.MutatingAdmissionPolicy:
		return o.Spec.ParamKind
	}
	return nil
}

// paramAccess returns the permission to get parameters of a kind, with a wildcard for each part that is not known.
func paramAccess(r *admission.Request, params *registration.ParamKind) authz.Attributes {
	a := authz.Attributes{User: r.User, Verb: string(client.Get), Group: "*", Version: "*", Resource: "*"}
	if params == nil {
		return a
	}
	gvk := schema.FromAPIVersionAndKind(params.APIVersion, params.Kind)
	a.Group, a.Version = gvk.Group, gvk.Version
	if r.Kinds != nil {
		if k, ok := r.Kinds.ByKind(gvk); ok {
			a.Resource = k.Plural
		}
	}
	return a
}

// describe formats a user as kube-apiserver does in these errors.
func describe(u authn.User) string {
	return fmt.Sprintf("&{%s %s %v %v}", u.Name, u.UID, u.Groups, u.Extra)
}
