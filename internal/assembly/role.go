package assembly

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	rbacv1 "k8s.io/api/rbac/v1"
	kcontent "k8s.io/apimachinery/pkg/api/validate/content"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/conn/duplex"
	"github.com/keelson-dev/keelson/internal/conn/wellknown"
)

// Role is the content of an app.RolePart.
type Role struct {
	Name          string
	Grants        []Grant
	Users, Groups []string
	Agents        []*kind.Kind
	AggregateTo   []string
}

// Grant is an access to one kind.
type Grant struct {
	Kind *kind.Kind
	Access
	Namespace string   // empty means all
	Names     []string // nil means all
}

// Access holds the permissions that one method of app.RolePart grants.
type Access struct {
	Method      string // for errors
	Subresource string
	Verbs       []string

	scales bool // it includes the subresource scale, if the kind has it
	narrow bool // it needs a Namespace or Names
	finds  bool // it includes reading the objects and their sets, by which clients find a unit
}

// The accesses that have a method of their own.
var (
	Read = Access{Method: "CanRead", Verbs: readVerbs}
	Edit = Access{Method: "CanEdit", Verbs: slices.Concat(readVerbs, writeVerbs), scales: true}
	Logs = Access{Method: "CanReadLogs", Subresource: "log", Verbs: []string{"get"}, finds: true}
	Exec = Access{Method: "CanExec", Subresource: "exec", Verbs: []string{"create"}, finds: true}
	Dial = Access{Method: "CanDial", Subresource: duplex.DialSubresource, Verbs: []string{"create"}, finds: true}

	ReadSubset  = Access{Method: "CanReadSubset", Verbs: readVerbs, narrow: true}
	Cache       = Access{Method: "Reads", Verbs: readVerbs}                     // of a gateway
	CacheSubset = Access{Method: "ReadsSubset", Verbs: readVerbs, narrow: true} // of a gateway
)

var (
	readVerbs    = []string{"get", "list", "watch"}
	writeVerbs   = []string{"create", "update", "patch", "delete", "deletecollection"}
	defaultRoles = []string{"view", "edit", "admin"}
)

func (r Role) addTo(p *Plan) error {
	if slices.ContainsFunc(p.Roles, func(other Role) bool { return other.Name == r.Name }) {
		if p.Gateway != nil && r.Name == gatewayRole {
			return fmt.Errorf("Role(%q) is also the role that gateway.Define brings: remove yours, or rename it", r.Name)
		}
		return fmt.Errorf("Role(%q) is listed twice", r.Name)
	}
	if err := r.check(); err != nil {
		return fmt.Errorf("Role(%q): %w", r.Name, err)
	}
	p.Roles = append(p.Roles, r)
	return nil
}

func (r Role) check() error {
	reserved := slices.Contains(defaultRoles, r.Name) || r.Name == "cluster-admin" ||
		strings.HasPrefix(r.Name, "system:") || strings.HasPrefix(r.Name, "keelson:")
	switch {
	case r.Name == "" || len(kcontent.IsPathSegmentName(r.Name)) > 0:
		return errors.New("want a name without / or %, such as tenant")
	case reserved:
		return errors.New("the name is that of a default role: choose another, and see AggregateTo")
	case len(r.Grants) == 0:
		return errors.New("it permits nothing: add CanRead, CanEdit or the like, with a kind")
	case slices.Contains(r.Users, "") || slices.Contains(r.Groups, ""):
		return errors.New("the name of a user or a group is empty")
	case slices.Contains(r.Agents, nil):
		return errors.New("ForAgents: the kind is not defined")
	}
	for _, g := range r.Grants {
		if g.Kind == nil {
			return fmt.Errorf("%s: a kind is not defined", g.Method)
		}
		if len(g.Verbs) == 0 || slices.Contains(g.Verbs, "") {
			return fmt.Errorf("%s(%s): want verbs, such as get and create", g.Method, g.Kind)
		}
		if err := r.checkSubset(g); err != nil {
			return fmt.Errorf("%s(%s): %w", g.Method, g.Kind, err)
		}
		if r.hasSubjects() && g.exposesJoinTokens() { // a role without subjects applies only where a binding grants it
			return fmt.Errorf("%s(%s): in all namespaces, that reveals the join tokens in kube-system: "+
				"name the Secrets or their namespace, with ReadsSubset of gateway.Define or CanReadSubset of app.Role, "+
				"or grant a role without subjects with a RoleBinding", g.Method, g.Kind)
		}
	}
	for _, role := range r.AggregateTo {
		if !slices.Contains(defaultRoles, role) {
			return fmt.Errorf("AggregateTo(%q): want view, edit or admin", role)
		}
	}
	return nil
}

func (r Role) checkSubset(g Grant) error {
	isInvalid := func(name string) bool { return name == "" || name == "*" || len(kcontent.IsPathSegmentName(name)) > 0 }
	switch {
	case !g.narrow:
	case g.Names != nil && len(g.Names) == 0:
		return errors.New("the list of Names is empty: want at least one, or nil for all objects of the Namespace")
	case slices.ContainsFunc(g.Names, isInvalid):
		return fmt.Errorf("the Names are %q, want exact names of objects, without a namespace or a wildcard", g.Names)
	case g.Namespace == "" && g.Names == nil:
		return errors.New("the subset has all objects: want a Namespace, Names or both")
	case g.Namespace == "":
	case !g.Kind.Namespaced:
		return fmt.Errorf("the Namespace is %q, but the kind is cluster-scoped: want only Names", g.Namespace)
	case len(kcontent.IsDNS1123Label(g.Namespace)) > 0:
		return fmt.Errorf("the Namespace is %q, want the name of one namespace", g.Namespace)
	case !r.hasSubjects() || len(r.AggregateTo) > 0:
		return errors.New("only ForUsers, ForGroups and ForAgents can grant a permission in a Namespace: " +
			"use one of them without AggregateTo, or leave the namespace to a RoleBinding")
	}
	return nil
}

func (r Role) hasSubjects() bool { return len(r.Users)+len(r.Groups)+len(r.Agents) > 0 }

// exposesJoinTokens reports whether the grant covers every Secret, with a verb whose response can have a stored one.
func (g Grant) exposesJoinTokens() bool {
	coversAll := g.Kind.Is(kind.Secret.Kind()) && g.Names == nil && g.Namespace == ""
	return coversAll && slices.ContainsFunc(g.Verbs, func(verb string) bool { return verb != "create" })
}

// Server holds the information about a control plane that roles need.
type Server struct {
	Kinds    *kind.Set                   // as they are served, with the subresources of units
	MayCome  func(*kind.Kind) bool       // a CRD may define this kind, which is not served yet
	SetsOf   func(*kind.Kind) *kind.Kind // of a kind of units, or nil
	IsAgents func(*kind.Kind) bool
}

// Objects returns the ClusterRole, and its ClusterRoleBinding if it has subjects. Each namespace of a grant gets a Role and a RoleBinding.
func (r Role) Objects(s Server) ([]kind.Instance, error) {
	role := kind.ClusterRole.New()
	role.Name = r.Name
	for _, to := range r.AggregateTo {
		metav1.SetMetaDataLabel(&role.ObjectMeta, "rbac.authorization.k8s.io/aggregate-to-"+to, "true")
	}
	var errs []error
	byNamespace := map[string][]rbacv1.PolicyRule{}
	for _, g := range r.Grants {
		rules, err := g.rules(s)
		byNamespace[g.Namespace], errs = append(byNamespace[g.Namespace], rules...), append(errs, err)
	}
	role.Rules = append([]rbacv1.PolicyRule{}, byNamespace[""]...) // never null, so that applying it removes earlier rules
	delete(byNamespace, "")

	subjects, err := r.subjects(s)
	if err := errors.Join(errors.Join(errs...), err); err != nil {
		return nil, fmt.Errorf("Role(%q): %w", r.Name, err)
	}
	if len(subjects) == 0 {
		return []kind.Instance{role}, nil
	}
	binding := kind.ClusterRoleBinding.New()
	binding.Name, binding.Subjects = r.Name, subjects
	binding.RoleRef = rbacv1.RoleRef{APIGroup: rbacv1.GroupName, Kind: "ClusterRole", Name: r.Name}
	objects := []kind.Instance{role, binding}

	for _, namespace := range slices.Sorted(maps.Keys(byNamespace)) {
		role, binding := kind.Role.New(), kind.RoleBinding.New()
		role.Namespace, role.Name, role.Rules = namespace, r.Name, byNamespace[namespace]
		binding.Namespace, binding.Name, binding.Subjects = namespace, r.Name, subjects
		binding.RoleRef = rbacv1.RoleRef{APIGroup: rbacv1.GroupName, Kind: "Role", Name: r.Name}
		objects = append(objects, role, binding)
	}
	return objects, nil
}

func (r Role) subjects(s Server) (subjects []rbacv1.Subject, _ error) {
	groups := slices.Clone(r.Groups)
	for _, k := range r.Agents {
		if !s.IsAgents(k) {
			return nil, fmt.Errorf("ForAgents(%s): it is no kind of agents: add app.Agents for it", k)
		}
		groups = append(groups, wellknown.AgentGroupPrefix+k.String())
	}
	for _, name := range r.Users {
		subjects = append(subjects, rbacv1.Subject{APIGroup: rbacv1.GroupName, Kind: rbacv1.UserKind, Name: name})
	}
	for _, name := range groups {
		subjects = append(subjects, rbacv1.Subject{APIGroup: rbacv1.GroupName, Kind: rbacv1.GroupKind, Name: name})
	}
	return subjects, nil
}

func (g Grant) rules(s Server) ([]rbacv1.PolicyRule, error) {
	served, known := s.Kinds.Find(g.Kind)
	switch {
	case !known && !s.MayCome(g.Kind):
		return nil, fmt.Errorf("%s(%s): the kind is not served: %s", g.Method, g.Kind, HowToServe)
	case known && g.finds && !hasSubresource(served, g.Subresource):
		return nil, fmt.Errorf("%s(%s): the kind has no subresource %s: want a kind of units", g.Method, g.Kind, g.Subresource)
	case known && !hasSubresource(served, g.Subresource):
		return nil, fmt.Errorf("%s(%s): the kind has no subresource %s", g.Method, g.Kind, g.Subresource)
	}
	rules := []rbacv1.PolicyRule{rule(g.Kind, g.Subresource, g.Verbs)}
	rules[0].ResourceNames = g.Names
	if g.Method == Exec.Method && builtIn(g.Kind) { // kubectl opens a WebSocket to a pod, which also needs this verb
		rules = append(rules, rule(g.Kind, g.Subresource, []string{"get"}))
	}
	if g.scales && (!known || served.Scale != nil) {
		rules = append(rules, rule(g.Kind, "scale", []string{"get", "update", "patch"}))
	}
	if g.finds {
		rules = append(rules, rule(g.Kind, "", readVerbs))
		if sets := s.SetsOf(g.Kind); sets != nil {
			rules = append(rules, rule(sets, "", readVerbs))
		}
	}
	return rules, nil
}

func hasSubresource(k *kind.Kind, name string) bool {
	switch name {
	case "", "history":
		return true
	case "status":
		return k.Status
	case "scale":
		return k.Scale != nil
	}
	_, handled := k.Handlers[name]
	_, isPart := k.Parts[name]
	return handled || isPart || slices.Contains(k.Subresources, name)
}

func rule(k *kind.Kind, subresource string, verbs []string) rbacv1.PolicyRule {
	resource := strings.TrimSuffix(k.Plural+"/"+subresource, "/")
	return rbacv1.PolicyRule{APIGroups: []string{k.Group}, Resources: []string{resource}, Verbs: verbs}
}
