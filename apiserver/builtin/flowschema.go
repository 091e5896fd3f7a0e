package builtin

import (
	"fmt"
	"slices"
	"strings"
	"time"

	flowcontrolv1 "k8s.io/api/flowcontrol/v1"
	"k8s.io/apimachinery/pkg/util/validation/field"

	"github.com/keelson-dev/keelson/apiserver/internal/gonames"
	"github.com/keelson-dev/keelson/apiserver/kind"
)

// maxPrecedence is the highest number that a schema may have. Source: k8s.io/api, flowcontrol/v1.
const maxPrecedence = 10000

func flowSchemas() behaviour[*flowcontrolv1.FlowSchema] {
	type schema = flowcontrolv1.FlowSchema
	return behaviour[*schema]{
		defaults: func(f *schema) { set(&f.Spec.MatchingPrecedence, 1000) },
		validate: func(f, _ *schema) field.ErrorList { return validateFlowSchema(f) },
		validateStatus: func(f, _ *schema) field.ErrorList {
			return validateConditionTypes(f.Status.Conditions, func(c *flowcontrolv1.FlowSchemaCondition) string { return string(c.Type) })
		},
		status: true,
		columns: []kind.Column{
			nameColumn(),
			text("PriorityLevel", "Level of the requests that match", func(f *schema) string { return f.Spec.PriorityLevelConfiguration.Name }),
			column("MatchingPrecedence", "The schema with the lowest number is taken", func(f *schema, _ time.Time) any { return int64(f.Spec.MatchingPrecedence) }),
			text("DistinguisherMethod", "What parts requests into flows", func(f *schema) string {
				if f.Spec.DistinguisherMethod == nil {
					return none
				}
				return string(f.Spec.DistinguisherMethod.Type)
			}),
			ageColumn(),
			text("MissingPL", "Whether its level does not exist", func(f *schema) string {
				for _, c := range f.Status.Conditions {
					if c.Type == flowcontrolv1.FlowSchemaConditionDangling {
						return string(c.Status)
					}
				}
				return "?"
			}),
		},
	}
}

func validateFlowSchema(f *flowcontrolv1.FlowSchema) field.ErrorList {
	at, s := field.NewPath("spec"), &f.Spec
	var errs field.ErrorList
	precedence := at.Child("matchingPrecedence")
	switch n := s.MatchingPrecedence; {
	case n <= 0:
		errs = append(errs, field.Invalid(precedence, n, "must be a positive value"))
	case n > maxPrecedence:
		errs = append(errs, field.Invalid(precedence, n, fmt.Sprintf("must not be greater than %d", maxPrecedence)))
	case n == 1 && f.Name != exempt:
		errs = append(errs, field.Invalid(precedence, n, "only the schema named 'exempt' may have matchingPrecedence 1"))
	}
	if m := s.DistinguisherMethod; m != nil {
		if bad := supported(m.Type, at.Child("distinguisherMethod", "type"), flowcontrolv1.FlowDistinguisherMethodByNamespaceType, flowcontrolv1.FlowDistinguisherMethodByUserType); len(bad) > 0 {
			bad[0].BadValue = gonames.Of(m)
			errs = append(errs, bad...)
		}
	}
	level := at.Child("priorityLevelConfiguration", "name")
	if s.PriorityLevelConfiguration.Name == "" {
		errs = append(errs, field.Required(level, "must reference a priority level"))
	}
	errs = append(errs, mayName(s.PriorityLevelConfiguration.Name, level, dnsSubdomain)...)
	for i := range s.Rules {
		errs = append(errs, validateFlowRule(&s.Rules[i], at.Child("rules").Index(i))...)
	}
	return errs
}

func validateFlowRule(r *flowcontrolv1.PolicyRulesWithSubjects, at *field.Path) field.ErrorList {
	var errs field.ErrorList
	if len(r.Subjects) == 0 {
		errs = append(errs, field.Required(at.Child("subjects"), "subjects must contain at least one value"))
	}
	for i := range r.Subjects {
		errs = append(errs, validateFlowSubject(&r.Subjects[i], at.Child("subjects").Index(i))...)
	}
	if len(r.ResourceRules) == 0 && len(r.NonResourceRules) == 0 {
		errs = append(errs, field.Required(at, "at least one of resourceRules and nonResourceRules has to be non-empty"))
	}
	for i, rule := range r.ResourceRules {
		here := at.Child("resourceRules").Index(i)
		errs = append(errs, flowVerbs(rule.Verbs, here.Child("verbs"))...)
		errs = append(errs, flowList(rule.APIGroups, here.Child("apiGroups"), "resource rules must supply at least one api group", "api groups")...)
		errs = append(errs, flowList(rule.Resources, here.Child("resources"), "resource rules must supply at least one resource", "resources")...)
		namespaces := here.Child("namespaces")
		if len(rule.Namespaces) == 0 && rule.ClusterScope {
			continue
		}
		errs = append(errs, flowList(rule.Namespaces, namespaces, "resource rules that are not cluster scoped must supply at least one namespace", "namespaces")...)
		if !slices.Contains(rule.Namespaces, "*") {
			for j, name := range rule.Namespaces {
				for _, msg := range dnsLabel(name) {
					errs = append(errs, field.Invalid(namespaces.Index(j), name, "each member of this list must be '*' or a DNS-1123 label; "+msg))
				}
			}
		}
	}
	for i, rule := range r.NonResourceRules {
		here := at.Child("nonResourceRules").Index(i)
		errs = append(errs, flowVerbs(rule.Verbs, here.Child("verbs"))...)
		urls := here.Child("nonResourceURLs")
		errs = append(errs, flowList(rule.NonResourceURLs, urls, "nonResourceURLs must contain at least one value", "non-resource URLs")...)
		if !slices.Contains(rule.NonResourceURLs, "*") {
			for j, path := range rule.NonResourceURLs {
				if msg := flowPath(path); msg != "" {
					errs = append(errs, field.Invalid(urls.Index(j), path, msg))
				}
			}
		}
	}
	return errs
}

func validateFlowSubject(s *flowcontrolv1.Subject, at *field.Path) field.ErrorList {
	errs := supported(s.Kind, at.Child("kind"), flowcontrolv1.SubjectKindGroup, flowcontrolv1.SubjectKindServiceAccount, flowcontrolv1.SubjectKindUser)
	if len(errs) > 0 {
		return errs
	}
	var own, others field.ErrorList
	for _, g := range []struct {
		kind  flowcontrolv1.SubjectKind
		name  string
		is    bool
		check func(*field.Path) field.ErrorList
	}{
		{flowcontrolv1.SubjectKindServiceAccount, "serviceAccount", s.ServiceAccount != nil, func(at *field.Path) field.ErrorList { return validateFlowAccount(s.ServiceAccount, at) }},
		{flowcontrolv1.SubjectKindUser, "user", s.User != nil, func(at *field.Path) field.ErrorList { return needName(s.User.Name, at.Child("name"), anyName) }},
		{flowcontrolv1.SubjectKindGroup, "group", s.Group != nil, func(at *field.Path) field.ErrorList { return needName(s.Group.Name, at.Child("name"), anyName) }},
	} {
		switch here := at.Child(g.name); {
		case g.kind == s.Kind && g.is:
			own = g.check(here)
		case g.kind == s.Kind:
			own = append(own, field.Required(here, fmt.Sprintf("%s is required when subject kind is '%s'", g.name, g.kind)))
		case g.is:
			others = append(others, field.Forbidden(here, fmt.Sprintf("%s is forbidden when subject kind is not '%s'", g.name, g.kind)))
		}
	}
	return append(own, others...)
}

func validateFlowAccount(a *flowcontrolv1.ServiceAccountSubject, at *field.Path) (errs field.ErrorList) {
	if a.Name != "*" {
		errs = needName(a.Name, at.Child("name"), dnsSubdomain)
	}
	if a.Namespace == "" {
		return append(errs, field.Required(at.Child("namespace"), "must specify namespace for service account"))
	}
	return append(errs, checkName(a.Namespace, at.Child("namespace"), dnsLabel)...)
}

// flowList checks a list that may not be empty, and in which * stands alone.
func flowList(list []string, at *field.Path, missing, others string) field.ErrorList {
	switch {
	case len(list) == 0:
		return field.ErrorList{field.Required(at, missing)}
	case len(list) > 1 && slices.Contains(list, "*"):
		return field.ErrorList{field.Invalid(at, list, "if '*' is present, must not specify other "+others)}
	}
	return nil
}

func flowVerbs(verbs []string, at *field.Path) field.ErrorList {
	if errs := flowList(verbs, at, "verbs must contain at least one value", "verbs"); len(errs) > 0 {
		return errs
	}
	known := []string{"create", "delete", "deletecollection", "get", "list", "patch", "proxy", "update", "watch"}
	for _, v := range verbs {
		if v != "*" && !slices.Contains(known, v) {
			return field.ErrorList{field.NotSupported(at, verbs, known)}
		}
	}
	return nil
}

// flowPath says what is wrong with a path that requests are matched with: only its last segment may be *.
func flowPath(path string) string {
	switch {
	case path == "":
		return "must not be empty"
	case path[0] != '/':
		return "must start with slash"
	case strings.Contains(path, " "):
		return "must not contain white-space"
	case strings.Contains(path, "//"):
		return "must not contain double slash"
	case strings.Contains(strings.TrimSuffix(path, "/*"), "*"):
		return "wildcard can only do suffix matching"
	}
	return ""
}

// validateConditionTypes requires each condition of a status to have its own type.
func validateConditionTypes[C any](conditions []C, typeOf func(*C) string) (errs field.ErrorList) {
	types := make(seen[string], len(conditions))
	for i := range conditions {
		at, t := field.NewPath("status", "conditions").Index(i).Child("type"), typeOf(&conditions[i])
		if errs = append(errs, types.add(t, at)...); t == "" {
			errs = append(errs, field.Required(at, ""))
		}
	}
	return errs
}
