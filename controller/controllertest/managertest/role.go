package managertest

import (
	"context"
	"crypto/rand"
	"fmt"
	"slices"
	"sync"

	rbacv1 "k8s.io/api/rbac/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/authz"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller/controllertest/internal/role"
)

// operatorRole implements Config.RBAC. It is an authorizer, because a Role whose namespace is chosen at installation cannot be bound.
type operatorRole struct {
	user  authn.User
	token string

	mu   sync.Mutex
	role *role.Role
}

// loadRole reads cfg.RBAC, and adds its user to cfg.Cluster, whose Tokens belong to the control plane.
func (cp *ControlPlane) loadRole(cfg *Config) error {
	if len(cfg.RBAC) == 0 {
		return nil
	}
	if cp.exploration != nil {
		cp.exploration.RBAC(cfg.RBAC)
		return nil
	}
	loaded, err := role.Load(cfg.RBAC)
	if err != nil {
		return fmt.Errorf("RBAC: %w", err)
	}
	cp.role = &operatorRole{user: authn.User{Name: "operator", Groups: []string{"system:authenticated"}}, token: rand.Text(), role: loaded}
	cfg.Cluster.Tokens[cp.role.token] = cp.role.user
	cfg.Cluster.Authorizers = append(slices.Clone(cfg.Cluster.Authorizers), cp.role)
	return nil
}

// assumeRole gives REST the operator's credentials. It also stores the operator's rules, since the API server looks there to decide which
// permissions the operator may grant to others.
func (cp *ControlPlane) assumeRole(ctx context.Context) error {
	if cp.role == nil {
		return nil
	}
	cp.REST.CertData, cp.REST.KeyData, cp.REST.BearerToken = nil, nil, cp.role.token

	meta := metav1.ObjectMeta{Name: "managertest:operator"}
	rules := &rbacv1.ClusterRole{ObjectMeta: meta, Rules: cp.role.role.ClusterRules()}
	if _, err := client.For(cp.Cluster.Client(), kind.ClusterRole).Create(ctx, rules); err != nil {
		return fmt.Errorf("RBAC: %w", err)
	}
	_, err := client.For(cp.Cluster.Client(), kind.ClusterRoleBinding).Create(ctx, &rbacv1.ClusterRoleBinding{
		ObjectMeta: meta,
		RoleRef:    rbacv1.RoleRef{APIGroup: rbacv1.GroupName, Kind: "ClusterRole", Name: meta.Name},
		Subjects:   []rbacv1.Subject{{APIGroup: rbacv1.GroupName, Kind: rbacv1.UserKind, Name: cp.role.user.Name}},
	})
	return err
}

// Authorize implements authz.Authorizer. Leases are allowed, because the role for leader election is usually in another file.
func (r *operatorRole) Authorize(_ context.Context, a authz.Attributes) (authz.Decision, error) {
	if a.User.Name != r.user.Name || a.Resource == "" {
		return authz.Decision{}, nil
	}
	needed := role.Permission{
		Verb: a.Verb, Group: a.Group, Resource: a.Resource, Subresource: a.Subresource, Namespace: a.Namespace, Name: a.Name,
	}

	r.mu.Lock()
	defer r.mu.Unlock()
	if r.role.Use(needed) || needed.Target() == "leases.coordination.k8s.io" {
		return authz.Decision{Allowed: true}, nil
	}
	return authz.Decision{Reason: "the roles lack " + needed.Marker()}, nil
}
