package explore

import (
	"errors"
	"fmt"
	"strings"

	rbacv1 "k8s.io/api/rbac/v1"
	kfields "k8s.io/apimachinery/pkg/fields"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller/controllertest/internal/role"
)

type roleKey struct{}

// RBAC declares the files with the controller's roles. Requests are compared with them after the run, not denied, so that one missing
// permission hides neither the next one nor other bugs.
func (r *Run) RBAC(paths []string) {
	if r.role != nil {
		r.Misuse(errors.New("RBAC was called twice: pass all files in one call"))
	}
	if loaded, ok := r.shared.Load(roleKey{}); ok {
		r.role = loaded.(*role.Role)
		return
	}
	loaded, err := role.Load(paths)
	if err != nil {
		r.Misuse(fmt.Errorf("RBAC: %w", err))
	}
	r.shared.Store(roleKey{}, loaded)
	r.role = loaded
}

// need notes the permissions that a request needs. Leader election is left out: its role is usually in another file and namespace.
func (p *Process) need(req *client.Request, verbs ...client.Verb) {
	if req.Kind.Is(kind.Lease.Kind()) || eventOf(req.Object).InvolvedObject.Kind == "Lease" {
		return
	}
	needed := role.Permission{Group: req.Kind.Group, Resource: req.Kind.Plural, Subresource: req.Subresource, Namespace: req.Namespace}
	if selector, err := kfields.ParseSelector(req.List.FieldSelector); err == nil && !selector.Empty() {
		needed.Name, _ = selector.RequiresExactMatch("metadata.name")
	} else if req.Verb != client.Create || req.Subresource != "" {
		needed.Name = nameIn(req)
	}
	if req.Kind.Is(kind.Namespace.Kind()) {
		needed.Namespace = needed.Name
	}
	p.locked(func(r *Run) {
		r.useCostly(req.Kind)
		for _, verb := range verbs {
			if needed.Verb = string(verb); !r.runsPrevious() {
				r.needed[needed] = true
			}
		}
	})
}

// reads reports whether the process of a finished run has made a request for objects of a kind.
func (r *Run) reads(k *kind.Kind) bool {
	for p := range r.needed {
		if p.Group == k.Group && p.Resource == k.Plural {
			return true
		}
	}
	return false
}

// missingPermissions compares the requests of a finished run's process with its role.
func (r *Run) missingPermissions() []problem {
	if r.role == nil {
		return nil
	}
	var out []problem
	require := func(p role.Permission, purpose string) {
		if !r.role.Use(p) {
			scope := "in namespace " + p.Namespace
			if p.Namespace == "" {
				scope = "at the cluster scope"
			}
			text := fmt.Sprintf("%s is not allowed %s%s; add %s", p.Verb, scope, purpose, p.Marker())
			out = append(out, problem{checkRBAC, p.Target(), p.Verb, text})
		}
	}
	for p := range r.needed {
		require(p, "")
		if p.Verb == "list" { // which implies it
			p.Verb = "get"
			r.role.Use(p)
		}
	}
	for _, w := range r.writes() {
		if w.actor != byProcess || w.new == nil || w.previous {
			continue
		}
		if w.old == nil { // also if it was an apply
			require(role.Permission{Verb: "create", Group: w.kind.Group, Resource: w.kind.Plural, Namespace: w.namespace, Name: w.name}, "")
			r.useFinalizers(w)
		}
		// What the user's input makes a controller grant is up to the user, who must then extend its role.
		if rules, exemption := r.granted(w); len(rules) > 0 && !r.role.Use(exemption) && !r.isGuessed() {
			for _, p := range role.Permissions(rules, w.namespace) {
				require(p, ", so the controller cannot grant it with "+r.nameOf(w.id))
			}
		}
	}
	return r.reportable(out)
}

// useFinalizers marks as used the permission that clusters with OwnerReferencesPermissionEnforcement require for blockOwnerDeletion.
func (r *Run) useFinalizers(w *write) {
	for _, ref := range w.new.GetOwnerReferences() {
		for _, k := range r.kinds {
			if k.Name == ref.Kind && ref.BlockOwnerDeletion != nil && *ref.BlockOwnerDeletion {
				r.role.Use(role.Permission{
					Verb: "update", Group: k.Group, Resource: k.Plural, Subresource: "finalizers", Namespace: w.namespace,
				})
			}
		}
	}
}

// granted returns the rules that the write of a role or binding grants. The writer must hold either those or the exemption.
func (r *Run) granted(w *write) (rules []rbacv1.PolicyRule, exemption role.Permission) {
	exemption = role.Permission{Verb: "escalate", Group: rbacv1.GroupName, Resource: w.kind.Plural, Namespace: w.namespace, Name: w.name}
	var ref rbacv1.RoleRef
	switch obj := w.new.(type) {
	case *rbacv1.Role:
		return obj.Rules, exemption
	case *rbacv1.ClusterRole:
		return obj.Rules, exemption
	case *rbacv1.RoleBinding:
		ref = obj.RoleRef
	case *rbacv1.ClusterRoleBinding:
		ref = obj.RoleRef
	default:
		return nil, exemption
	}
	exemption.Verb, exemption.Resource, exemption.Name = "bind", strings.ToLower(ref.Kind)+"s", ref.Name
	rules = r.role.Standard(ref.Name)
	for _, other := range r.writes() {
		if other.new != nil && (other.id == id{ref.Kind, "", ref.Name} || other.id == id{ref.Kind, w.namespace, ref.Name}) {
			rules, _ = r.granted(other)
		}
	}
	return rules, exemption
}
