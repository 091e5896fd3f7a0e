package assembly

import (
	"errors"
	"fmt"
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
}

// Access holds the permissions that one method of app.RolePart grants.
type Access struct {
	Method      string // for errors
	Subresource string
	Verbs       []string

	scales bool // it includes the subresource scale, if the kind has it
	finds  bool // it includes reading the objects and their sets, by which clients find a unit
}

// The accesses that have a method of their own.
var (
	Read = Access{Method: "CanRead", Verbs: readVerbs}
	Edit = Access{Method: "CanEdit", Verbs: slices.Concat(readVerbs, writeVerbs), scales: true}
	Logs = Access{Method: "CanReadLogs", Subresource: "log", Verbs: []string{"get"}, finds: true}
	Exec = Access{Method: "CanExec", Subresource: "exec", Verbs: []string{"create"}, finds: true}
	Dial = Access{Method: "CanDial", Subresource: duplex.DialSubresource, Verbs: []string{"create"}, finds: true}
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
	}
	for _, role := range r.AggregateTo {
		if !slices.Contains(defaultRoles, role) {
			return fmt.Errorf("AggregateTo(%q): want view, edit or admin", role)
		}
	}
	return nil
}

// Server holds the information about a control plane that roles need.
type Server struct {
	Kinds    *kind.Set                   // as they are served, with the subresources of units
	MayCome  func(*kind.Kind) bool       // a CRD may define this kind, which is not served yet
	SetsOf   func(*kind.Kind) *kind.Kind // of a kind of units, or nil
	IsAgents func(*kind.Kind) bool
}

// Objects returns the ClusterRole, and its ClusterRoleBinding if it has subjects.
func (r Role) Objects(s Server) ([]kind.Instance, error) {
	role := kind.ClusterRole.New()
	role.Name = r.Name
	for _, to := range r.AggregateTo {
		metav1.SetMetaDataLabel(&role.ObjectMeta, "rbac.authorization.k8s.io/aggregate-to-"+to, "true")
	}
	var errs []error
	for _, g := range r.Grants {
		rules, err := g.rules(s)
		role.Rules, errs = append(role.Rules, rules...), append(errs, err)
	}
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
	return []kind.Instance{role, binding}, nil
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
