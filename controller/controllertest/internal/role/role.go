package role

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	rbacv1 "k8s.io/api/rbac/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/runtime"

	"github.com/keelson-dev/keelson/apiserver/authz"
	"github.com/keelson-dev/keelson/controller/controllertest/internal/manifests"
)

// Permission is the permission that one request needs.
type Permission struct{ Verb, Group, Resource, Subresource, Namespace, Name string }

// Target returns the resource as kubectl auth can-i takes it, such as "deployments.apps/scale".
func (p Permission) Target() string {
	return strings.TrimSuffix(strings.TrimSuffix(p.Resource+"."+p.Group, ".")+"/"+p.Subresource, "/")
}

// Marker returns the kubebuilder marker that grants the permission.
func (p Permission) Marker() string {
	resource := strings.TrimSuffix(p.Resource+"/"+p.Subresource, "/")
	return fmt.Sprintf("+kubebuilder:rbac:groups=%q,resources=%s,verbs=%s", p.Group, resource, p.Verb)
}

// Permissions splits rules into one permission for each verb, resource and name. It leaves out non-resource URLs.
func Permissions(rules []rbacv1.PolicyRule, namespace string) []Permission {
	var out []Permission
	for _, rule := range authz.Missing(nil, rules) {
		if len(rule.Resources) == 0 {
			continue
		}
		p := Permission{Verb: rule.Verbs[0], Group: rule.APIGroups[0], Namespace: namespace, Name: strings.Join(rule.ResourceNames, "")}
		p.Resource, p.Subresource, _ = strings.Cut(rule.Resources[0], "/")
		out = append(out, p)
	}
	return out
}

// Role holds all permissions of a controller. It records which of them were used, and is not safe for concurrent use.
type Role struct {
	grants   []*grant
	standard map[string][]rbacv1.PolicyRule // the ClusterRoles that every cluster has
}

// grant allows one verb on one resource. An empty Namespace means the whole cluster.
type grant struct {
	Permission
	used bool
}

// anyNamespace stands for a namespace that is chosen at installation.
const anyNamespace = "*"

// manifest has the fields of all four RBAC kinds.
type manifest struct {
	metav1.TypeMeta   `json:",inline"`
	metav1.ObjectMeta `json:"metadata"`
	Rules             []rbacv1.PolicyRule     `json:"rules"`
	AggregationRule   *rbacv1.AggregationRule `json:"aggregationRule"`
	RoleRef           rbacv1.RoleRef          `json:"roleRef"`
	Subjects          []rbacv1.Subject        `json:"subjects"`
}

func (m manifest) isBinding() bool { return strings.HasSuffix(m.Kind, "Binding") }

func (m manifest) scope() string {
	switch {
	case strings.HasPrefix(m.Kind, "Cluster"):
		return ""
	case m.Namespace == "" || m.Namespace == "system": // kubebuilder's placeholder
		return anyNamespace
	}
	return m.Namespace
}

// Load reads files and directories. If they have bindings, only the roles that those refer to count.
func Load(paths []string) (*Role, error) {
	var own []manifest
	kinds := []string{"ClusterRole", "Role", "ClusterRoleBinding", "RoleBinding"}
	err := manifests.Each(paths, kinds, func(obj *unstructured.Unstructured) error {
		var m manifest
		if err := runtime.DefaultUnstructuredConverter.FromUnstructuredWithValidation(obj.Object, &m, true); err != nil {
			return fmt.Errorf("%s %s: %w", obj.GetKind(), obj.GetName(), err)
		}
		own = append(own, m)
		return nil
	})
	if err != nil {
		return nil, err
	}
	if len(own) == 0 {
		return nil, errors.New("no files: want those with the controller's roles, such as config/rbac/role.yaml")
	}
	standard := standardRoles()
	all := slices.Concat(own, standard)
	r := &Role{standard: map[string][]rbacv1.PolicyRule{}}
	for _, m := range standard {
		r.standard[m.Name] = rulesOf(m, all)
	}
	r.grant(r.standard["system:basic-user"], "", true)
	bound := slices.ContainsFunc(own, manifest.isBinding)
	for i, m := range own {
		if m.isBinding() != bound {
			continue
		}
		if bound {
			i = slices.IndexFunc(all, func(role manifest) bool {
				inScope := role.scope() == "" || role.scope() == m.scope() || role.scope() == anyNamespace || m.scope() == anyNamespace
				return role.Kind == m.RoleRef.Kind && role.Name == m.RoleRef.Name && inScope
			})
		}
		if i < 0 {
			const text = "%s %s refers to the %s %q, which is in none of the files"
			return nil, fmt.Errorf(text, m.Kind, m.Name, m.RoleRef.Kind, m.RoleRef.Name)
		}
		r.grant(rulesOf(all[i], all), m.scope(), i >= len(own))
	}
	return r, nil
}

func standardRoles() []manifest {
	var out []manifest
	for _, d := range authz.Bootstrap() {
		m := manifest{TypeMeta: metav1.TypeMeta{Kind: d.Kind.Name}}
		switch role := d.Object.(type) {
		case *rbacv1.ClusterRole:
			m.ObjectMeta, m.Rules, m.AggregationRule = role.ObjectMeta, role.Rules, role.AggregationRule
		case *rbacv1.Role:
			m.ObjectMeta, m.Rules = role.ObjectMeta, role.Rules
		default:
			continue
		}
		out = append(out, m)
	}
	return out
}

// rulesOf returns the rules of a role, including those that it aggregates from others.
func rulesOf(role manifest, others []manifest) []rbacv1.PolicyRule {
	if role.AggregationRule == nil {
		return role.Rules
	}
	others = slices.DeleteFunc(slices.Clone(others), func(m manifest) bool { return m.Kind != role.Kind || m.Name == role.Name })
	var rules []rbacv1.PolicyRule
	for _, s := range role.AggregationRule.ClusterRoleSelectors {
		selector, err := metav1.LabelSelectorAsSelector(&s)
		for _, other := range others {
			if err == nil && selector.Matches(labels.Set(other.Labels)) {
				rules = append(rules, rulesOf(other, others)...)
			}
		}
	}
	return rules
}

func (r *Role) grant(rules []rbacv1.PolicyRule, namespace string, used bool) {
	for _, p := range Permissions(rules, namespace) {
		r.grants = append(r.grants, &grant{p, used})
	}
}

// Standard returns the rules of a role that every cluster has, or nil.
func (r *Role) Standard(name string) []rbacv1.PolicyRule { return r.standard[name] }

// ClusterRules returns the rules that hold in the whole cluster.
func (r *Role) ClusterRules() []rbacv1.PolicyRule {
	var rules []rbacv1.PolicyRule
	for _, g := range r.grants {
		if g.Namespace == "" {
			rules = append(rules, *g.rule())
		}
	}
	return rules
}

func (g *grant) rule() *rbacv1.PolicyRule {
	return &rbacv1.PolicyRule{
		Verbs: []string{g.Verb}, APIGroups: []string{g.Group}, ResourceNames: strings.Fields(g.Name),
		Resources: []string{strings.TrimSuffix(g.Resource+"/"+g.Subresource, "/")},
	}
}

// Use reports whether the role has a permission, and marks the rules that grant it as used.
func (r *Role) Use(p Permission) bool {
	request := &authz.Attributes{Verb: p.Verb, Group: p.Group, Resource: p.Resource, Subresource: p.Subresource, Name: p.Name}
	allowed := false
	for _, g := range r.grants {
		inScope := g.Namespace == "" || g.Namespace == p.Namespace || (g.Namespace == anyNamespace && p.Namespace != "")
		if inScope && authz.Allows(g.rule(), request) {
			g.used, allowed = true, true
		}
	}
	return allowed
}

// Unused lists the permissions that Use was never asked for, by resource, such as "secrets (delete, patch)". It leaves out Leases.
func (r *Role) Unused() []string {
	verbs := map[string][]string{}
	for _, g := range r.grants {
		if !g.used && g.Resource != "leases" {
			verbs[g.Target()] = append(verbs[g.Target()], g.Verb)
		}
	}
	var out []string
	for _, target := range slices.Sorted(maps.Keys(verbs)) {
		slices.Sort(verbs[target])
		out = append(out, fmt.Sprintf("%s (%s)", target, strings.Join(slices.Compact(verbs[target]), ", ")))
	}
	return out
}
