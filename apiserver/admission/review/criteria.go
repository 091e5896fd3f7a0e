package review

import (
	"context"
	"fmt"
	"slices"
	"strings"

	registration "k8s.io/api/admissionregistration/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"

	"github.com/keelson-dev/keelson/apiserver/admission"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
)

// Criteria say which requests a webhook, a policy or a binding is about.
type Criteria struct {
	rules, except []registration.NamedRuleWithOperations
	everything    bool // without rules everything matches, and not nothing
	equivalent    bool // a rule also matches requests in other versions than it names
	narrows       bool // they only select among the requests of a policy
	namespaces    labels.Selector
	objects       labels.Selector
}

// ForWebhook are the criteria of a webhook.
func ForWebhook(rules []registration.RuleWithOperations, policy *registration.MatchPolicyType, namespaces, objects *metav1.LabelSelector) (*Criteria, error) {
	named := make([]registration.NamedRuleWithOperations, len(rules))
	for i, r := range rules {
		named[i].RuleWithOperations = r
	}
	return criteria(Criteria{rules: named}, policy, namespaces, objects)
}

// ForPolicy are the criteria of a policy. Nil matches everything.
func ForPolicy(m *registration.MatchResources) (*Criteria, error) {
	if m == nil {
		return &Criteria{everything: true, namespaces: labels.Everything(), objects: labels.Everything()}, nil
	}
	return criteria(Criteria{rules: m.ResourceRules, except: m.ExcludeResourceRules, everything: true}, m.MatchPolicy, m.NamespaceSelector, m.ObjectSelector)
}

// ForBinding are the criteria of a binding. Nil matches everything.
func ForBinding(m *registration.MatchResources) (*Criteria, error) {
	c, err := ForPolicy(m)
	if err == nil {
		c.narrows = true
	}
	return c, err
}

func criteria(c Criteria, policy *registration.MatchPolicyType, namespaces, objects *metav1.LabelSelector) (*Criteria, error) {
	c.equivalent = policy == nil || *policy == registration.Equivalent
	var err error
	if c.namespaces, err = selector(namespaces); err != nil {
		return nil, err
	}
	c.objects, err = selector(objects)
	return &c, err
}

// selector reads a selector; none selects everything, as the API's default does.
func selector(s *metav1.LabelSelector) (labels.Selector, error) {
	if s == nil {
		return labels.Everything(), nil
	}
	return metav1.LabelSelectorAsSelector(s)
}

// Match reports in which version of the resource the request is to be seen; nil when it is not.
func (c *Criteria) Match(ctx context.Context, v *Review) (*kind.Kind, error) {
	if c.matchRules(v, c.except) != nil {
		return nil, nil
	}
	as := v.Kind
	if len(c.rules) > 0 || !c.everything {
		as = c.matchRules(v, c.rulesFor(v))
	}
	if as == nil || !c.matchObject(v) {
		return nil, nil
	}
	ok, err := c.matchNamespace(ctx, v)
	if err != nil || !ok {
		return nil, err
	}
	return as, nil
}

// rulesFor returns the rules that can select a request. One for a kind.Handler needs a rule that names CONNECT or the subresource. A rule
// with wildcards for both expects objects of the kind, and would reject each dial of a gateway, or make it depend on a webhook.
func (c *Criteria) rulesFor(v *Review) []registration.NamedRuleWithOperations {
	if c.narrows || !v.isCall() {
		return c.rules
	}
	namesSubresource := func(resource string) bool { return strings.HasSuffix(resource, "/"+v.Subresource) }
	return slices.DeleteFunc(slices.Clone(c.rules), func(r registration.NamedRuleWithOperations) bool {
		return !slices.Contains(r.Operations, registration.Connect) && !slices.ContainsFunc(r.Resources, namesSubresource)
	})
}

// matchRules finds the version in which some rule matches, first of all the request's own.
func (c *Criteria) matchRules(v *Review, rules []registration.NamedRuleWithOperations) *kind.Kind {
	for i := range rules {
		if matches(&rules[i], v, v.Kind) {
			return v.Kind
		}
	}
	if !c.equivalent || len(rules) == 0 {
		return nil
	}
	others := v.versions()
	if len(others) == 0 {
		return nil
	}
	for i := range rules {
		for _, k := range others {
			if matches(&rules[i], v, k) {
				return k
			}
		}
	}
	return nil
}

func matches(r *registration.NamedRuleWithOperations, v *Review, k *kind.Kind) bool {
	if !either(r.APIGroups, k.Group) || !either(r.APIVersions, k.Version) || !slices.ContainsFunc(r.Resources, func(text string) bool {
		resource, sub, _ := strings.Cut(text, "/")
		return (resource == "*" || resource == k.Plural) && (sub == "*" || sub == v.Subresource)
	}) {
		return false
	}
	if r.Scope != nil && (*r.Scope == registration.ClusterScope && v.Kind.Namespaced || *r.Scope == registration.NamespacedScope && !v.Kind.Namespaced) {
		return false
	}
	operation := registration.OperationType(v.operation())
	if !slices.Contains(r.Operations, registration.OperationAll) && !slices.Contains(r.Operations, operation) {
		return false
	}
	return len(r.ResourceNames) == 0 || slices.Contains(r.ResourceNames, v.name())
}

func either(items []string, want string) bool {
	return slices.ContainsFunc(items, func(s string) bool { return s == "*" || s == want })
}

func (c *Criteria) matchObject(v *Review) bool {
	if c.objects.Empty() {
		return true
	}
	if v.Verb == admission.Connect {
		return false // the options of a stream can't have labels: no selector matches them
	}
	for _, obj := range []kind.Instance{v.Object, v.Old} {
		if obj != nil && c.objects.Matches(labels.Set(obj.GetLabels())) {
			return true
		}
	}
	return false
}

// matchNamespace compares the labels of the namespace that the request is in. What belongs to the whole cluster always matches, except for
// namespaces: those are compared by their own labels.
func (c *Criteria) matchNamespace(ctx context.Context, v *Review) (bool, error) {
	itself := v.Kind.Is(kind.Namespace.Kind())
	if c.namespaces.Empty() || v.Namespace == "" && !itself {
		return true, nil
	}
	if itself && v.Subresource == "" && (v.Verb == client.Create || v.Verb == client.Update) {
		return c.namespaces.Matches(labels.Set(v.Object.GetLabels())), nil
	}
	if itself && v.Old != nil {
		return c.namespaces.Matches(labels.Set(v.Old.GetLabels())), nil
	}
	ns, err := v.NamespaceObject(ctx)
	if apierrors.IsNotFound(err) {
		return false, err
	}
	if err != nil {
		return false, apierrors.NewInternalError(fmt.Errorf("read the namespace: %w", err))
	}
	return ns == nil || c.namespaces.Matches(labels.Set(ns.Labels)), nil
}
