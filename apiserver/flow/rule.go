package flow

import (
	"cmp"
	"slices"
	"strings"

	flowcontrolv1 "k8s.io/api/flowcontrol/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/authz"
	"github.com/keelson-dev/keelson/internal/conn/wellknown"
)

// rule is a FlowSchema with its level. It is immutable.
type rule struct {
	name  string
	uid   types.UID
	by    flowcontrolv1.FlowDistinguisherMethodType // what tells its flows apart; empty: it is one flow
	rules []flowcontrolv1.PolicyRulesWithSubjects   // nil matches everything
	level *level
}

// newRules sorts schemas by precedence. The last rule takes what no other does.
func newRules(schemas []*flowcontrolv1.FlowSchema, levels map[string]*level, last *level) []*rule {
	sorted := slices.SortedFunc(slices.Values(schemas), func(a, b *flowcontrolv1.FlowSchema) int {
		return cmp.Or(cmp.Compare(a.Spec.MatchingPrecedence, b.Spec.MatchingPrecedence), cmp.Compare(a.Name, b.Name))
	})
	out := make([]*rule, 0, len(sorted)+1)
	for _, s := range sorted {
		l := levels[s.Spec.PriorityLevelConfiguration.Name]
		if l == nil || len(s.Spec.Rules) == 0 {
			continue
		}
		r := &rule{name: s.Name, uid: s.UID, rules: s.Spec.Rules, level: l}
		if d := s.Spec.DistinguisherMethod; d != nil {
			r.by = d.Type
		}
		out = append(out, r)
	}
	return append(out, &rule{name: flowcontrolv1.FlowSchemaNameCatchAll, by: flowcontrolv1.FlowDistinguisherMethodByUserType, level: last})
}

func match(rules []*rule, a *authz.Attributes) *rule {
	i := slices.IndexFunc(rules, func(r *rule) bool { return r.matches(a) })
	return rules[i] // the last one matches everything
}

func (r *rule) matches(a *authz.Attributes) bool {
	if r.rules == nil {
		return true
	}
	return slices.ContainsFunc(r.rules, func(p flowcontrolv1.PolicyRulesWithSubjects) bool {
		return slices.ContainsFunc(p.Subjects, func(s flowcontrolv1.Subject) bool { return isSubject(&s, a) }) &&
			(slices.ContainsFunc(p.ResourceRules, func(r flowcontrolv1.ResourcePolicyRule) bool { return wantsResource(&r, a) }) ||
				slices.ContainsFunc(p.NonResourceRules, func(r flowcontrolv1.NonResourcePolicyRule) bool { return wantsPath(&r, a) }))
	})
}

// flow is what tells the request's flow apart from others of the schema.
func (r *rule) flow(a *authz.Attributes) string {
	switch r.by {
	case flowcontrolv1.FlowDistinguisherMethodByUserType:
		if namespace, ok := wellknown.UnitNamespace(a.User.Name); ok { // a tenant can create any number of units
			return r.name + "\x00units\x00" + namespace
		}
		return r.name + "\x00" + a.User.Name
	case flowcontrolv1.FlowDistinguisherMethodByNamespaceType:
		return r.name + "\x00" + a.Namespace
	}
	return r.name
}

func isSubject(s *flowcontrolv1.Subject, a *authz.Attributes) bool {
	switch {
	case s.Kind == flowcontrolv1.SubjectKindUser && s.User != nil:
		return s.User.Name == flowcontrolv1.NameAll || s.User.Name == a.User.Name
	case s.Kind == flowcontrolv1.SubjectKindGroup && s.Group != nil:
		return s.Group.Name == flowcontrolv1.NameAll || slices.Contains(a.User.Groups, s.Group.Name)
	case s.Kind == flowcontrolv1.SubjectKindServiceAccount && s.ServiceAccount != nil:
		account, ok := strings.CutPrefix(a.User.Name, authn.ServiceAccount(s.ServiceAccount.Namespace, ""))
		return ok && (s.ServiceAccount.Name == flowcontrolv1.NameAll || s.ServiceAccount.Name == account)
	}
	return false
}

func wantsResource(r *flowcontrolv1.ResourcePolicyRule, a *authz.Attributes) bool {
	if a.Resource == "" || !has(r.Verbs, a.Verb) || !has(r.APIGroups, a.Group) {
		return false
	}
	resource := a.Resource
	if a.Subresource != "" {
		resource += "/" + a.Subresource
	}
	if !has(r.Resources, resource) {
		return false
	}
	if a.Namespace == "" {
		return r.ClusterScope
	}
	return has(r.Namespaces, a.Namespace)
}

func wantsPath(r *flowcontrolv1.NonResourcePolicyRule, a *authz.Attributes) bool {
	return a.Resource == "" && has(r.Verbs, a.Verb) && slices.ContainsFunc(r.NonResourceURLs, func(pattern string) bool {
		if below, ok := strings.CutSuffix(pattern, "*"); ok {
			return strings.HasPrefix(a.Path, below)
		}
		return pattern == a.Path
	})
}

// has reports whether a list names a value, or all.
func has(list []string, value string) bool {
	return slices.Contains(list, value) || slices.Contains(list, flowcontrolv1.NameAll)
}
