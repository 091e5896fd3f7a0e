package guard

import (
	"context"
	"errors"
	"fmt"

	rbacv1 "k8s.io/api/rbac/v1"
	"k8s.io/apimachinery/pkg/api/equality"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/runtime/schema"

	"github.com/keelson-dev/keelson/apiserver/admission"
	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/authz"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/internal/objectmeta"
	"github.com/keelson-dev/keelson/apiserver/kind"
)

// Escalation refuses a Role or ClusterRole with rights that its writer does not have, unless all lets them escalate the role, and a binding to a
// role with such rights, unless all lets them bind it. Members of system:masters are free.
func Escalation(rbac *authz.RBAC, all authz.Authorizer) admission.Plugin {
	e := escalation{rbac, all}
	return admission.Plugin{Name: "RBACEscalation", Mutate: e.check}
}

type escalation struct {
	rbac *authz.RBAC
	all  authz.Authorizer
}

func (e escalation) check(ctx context.Context, r *admission.Request) error {
	if r.Kind.Group == rbacv1.GroupName && r.Postpone() { // Only the final object counts.
		return nil
	}
	if r.Kind.Group != rbacv1.GroupName || r.Verb == client.Delete || r.User.In(authn.GroupMasters) || sameButOwners(r) && !blind(r) {
		return nil
	}
	switch obj := r.Object.(type) {
	case *rbacv1.Role:
		return e.role(ctx, r, obj.Rules, false)
	case *rbacv1.ClusterRole:
		aggregates := collects(obj)
		if old, ok := r.Old.(*rbacv1.ClusterRole); ok {
			aggregates = aggregates || collects(old)
		}
		return e.role(ctx, r, obj.Rules, aggregates)
	case *rbacv1.RoleBinding:
		return e.binding(ctx, r, obj.RoleRef)
	case *rbacv1.ClusterRoleBinding:
		return e.binding(ctx, r, obj.RoleRef)
	}
	return nil
}

// blind reports whether a PUT or a patch was made without the stored object's metadata. That counts as a change.
func blind(r *admission.Request) bool {
	if r.AsSent == nil {
		return false
	}
	sent, created := r.AsSent(), r.Old.GetCreationTimestamp().Time
	return sent.GetResourceVersion() == "" || sent.GetUID() == "" || !sent.GetCreationTimestamp().Time.Equal(created)
}

// forbidden is like admission.Forbidden, but does not present a generateName as the name.
func forbidden(r *admission.Request, why string) error {
	return apierrors.NewForbidden(r.Kind.GroupResource(), r.Object.GetName(), errors.New(why))
}

func collects(r *rbacv1.ClusterRole) bool {
	return r.AggregationRule != nil && len(r.AggregationRule.ClusterRoleSelectors) > 0
}

// sameButOwners reports whether an update changes only what the garbage collector does, who need not have the object's rights.
func sameButOwners(r *admission.Request) bool {
	if r.Old == nil {
		return false
	}
	now := r.Kind.Copy(r.Object)
	now.SetOwnerReferences(r.Old.GetOwnerReferences())
	now.SetFinalizers(r.Old.GetFinalizers())
	now.SetManagedFields(r.Old.GetManagedFields())
	return equality.Semantic.DeepEqual(now, r.Old)
}

func (e escalation) role(ctx context.Context, r *admission.Request, rules []rbacv1.PolicyRule, aggregates bool) error {
	name := r.Name
	if r.Verb == client.Create && !r.Patch && r.Memory[objectmeta.CreatedByPut{}] == nil {
		name = "" // The URL of a POST has no name.
	}
	if e.may(ctx, r, "escalate", r.Kind.GroupResource(), name) {
		return nil
	}
	if err := e.holds(ctx, r, rules); err != nil {
		return err
	}
	if aggregates && e.holds(ctx, r, authz.Everything()) != nil { // which it may come to grant
		return forbidden(r, "must have cluster-admin privileges to use the aggregationRule")
	}
	return nil
}

func (e escalation) binding(ctx context.Context, r *admission.Request, ref rbacv1.RoleRef) error {
	to := kind.ClusterRole.Kind()
	switch ref.Kind {
	case to.Name:
	case kind.Role.Kind().Name:
		to = kind.Role.Kind()
	default:
		return nil // validation says more
	}
	if e.may(ctx, r, "bind", schema.GroupResource{Group: ref.APIGroup, Resource: to.Plural}, ref.Name) {
		return nil
	}
	rules, err := e.rbac.RulesOf(ctx, ref, r.Namespace)
	if missing := (*authz.MissingRoleError)(nil); errors.As(err, &missing) {
		return apierrors.NewNotFound(r.Kind.GroupResource(), ref.Name) // of the binding's kind, as upstream
	}
	if err != nil {
		return err
	}
	return e.holds(ctx, r, rules)
}

// may asks for one of the verbs that have a meaning for roles alone. An error counts as no.
func (e escalation) may(ctx context.Context, r *admission.Request, verb string, roles schema.GroupResource, name string) bool {
	d, err := e.all.Authorize(ctx, authz.Attributes{
		User: r.User, Verb: verb, Group: roles.Group, Version: "*", Resource: roles.Resource, Namespace: r.Namespace, Name: name,
	})
	return err == nil && d.Allowed
}

// holds refuses the request unless its user has all the rights of some rules.
func (e escalation) holds(ctx context.Context, r *admission.Request, rules []rbacv1.PolicyRule) error {
	if n := countPermissions(rules); n > maxPermissions {
		return forbidden(r, fmt.Sprintf("the role's rules combine to %.0f permissions, and at most %d can be compared "+
			"with those of user %q: split the role, or ask for the verb escalate or bind", n, maxPermissions, r.User.Name))
	}
	held, err := e.rbac.Rules(ctx, r.User, r.Namespace)
	missing := authz.Missing(held.Rules, rules)
	if len(missing) == 0 {
		return nil
	}
	why := fmt.Sprintf("user %q (groups=%q) is attempting to grant RBAC permissions not currently held:\n%s",
		r.User.Name, r.User.Groups, describe(missing))
	if err != nil {
		why += fmt.Sprintf("; resolution errors: [%v]", err)
	}
	return forbidden(r, why)
}

// maxPermissions bounds a check, which compares each combination of a rule's groups, resources, verbs and names by itself.
const maxPermissions = 100_000

// countPermissions returns a float, since the product can overflow an integer.
func countPermissions(rules []rbacv1.PolicyRule) (n float64) {
	for _, r := range rules {
		objects := float64(len(r.APIGroups)) * float64(len(r.Resources)) * float64(max(len(r.ResourceNames), 1))
		n += float64(len(r.Verbs)) * (objects + float64(len(r.NonResourceURLs)))
	}
	return n
}

// describe lists as many permissions as fit into a message. Each of them may repeat the same long name.
func describe(missing []rbacv1.PolicyRule) string {
	const maxBytes = 128 << 10
	size := 0
	for i := range missing {
		if size += missing[i].Size(); size > maxBytes {
			return fmt.Sprintf("%s\n(and %d more)", authz.Describe(missing[:i]), len(missing)-i)
		}
	}
	return authz.Describe(missing)
}
