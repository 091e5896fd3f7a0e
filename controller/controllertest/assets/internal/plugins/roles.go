package plugins

import (
	"context"

	rbacv1 "k8s.io/api/rbac/v1"

	"github.com/keelson-dev/keelson/apiserver/admission"
	"github.com/keelson-dev/keelson/apiserver/authn"
)

// NoRoleAggregation keeps the control plane from filling in the rules of view, edit and admin when it starts. In Kubernetes a
// controller does that, so they are empty in envtest. It has no upstream counterpart.
func NoRoleAggregation() admission.Plugin {
	server := authn.System("kube-apiserver").Name
	return admission.Plugin{Name: "NoRoleAggregation", Mutate: func(_ context.Context, r *admission.Request) error {
		role, ok := r.Object.(*rbacv1.ClusterRole)
		if !ok || role.AggregationRule == nil || r.User.Name != server {
			return nil
		}
		role.Rules = nil
		if old, ok := r.Old.(*rbacv1.ClusterRole); ok {
			role.Rules = old.DeepCopy().Rules
		}
		return nil
	}}
}
