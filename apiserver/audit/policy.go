package audit

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/validation"

	"github.com/keelson-dev/keelson/apiserver/authz"
	"github.com/keelson-dev/keelson/internal/yamlfile"
)

// Level is how much of a request is recorded.
type Level string

// The levels, each with what the one before has.
const (
	LevelNone            Level = "None"
	LevelMetadata        Level = "Metadata"        // who, when, what, and how it ended
	LevelRequest         Level = "Request"         // what was sent
	LevelRequestResponse Level = "RequestResponse" // what came back
)

// Stage is the point of a request's way at which an event is made.
type Stage string

// The stages.
const (
	StageRequestReceived  Stage = "RequestReceived"
	StageResponseStarted  Stage = "ResponseStarted" // of watches and other streams alone
	StageResponseComplete Stage = "ResponseComplete"
	StagePanic            Stage = "Panic"
)

const apiVersion = "audit.k8s.io/v1"

// Policy says what is recorded: the first rule that matches a request decides, and a request that none matches is not recorded. It is
// the file that kube-apiserver takes as --audit-policy-file.
type Policy struct {
	metav1.TypeMeta   `json:",inline"`
	metav1.ObjectMeta `json:"metadata,omitempty"`

	Rules             []Rule  `json:"rules"`
	OmitStages        []Stage `json:"omitStages,omitempty"`        // of all requests
	OmitManagedFields bool    `json:"omitManagedFields,omitempty"` // unless the rule says otherwise
}

// Rule matches requests by everything that it names. An empty list matches all.
type Rule struct {
	Level             Level           `json:"level"`
	Users             []string        `json:"users,omitempty"`
	UserGroups        []string        `json:"userGroups,omitempty"` // one of them is enough
	Verbs             []string        `json:"verbs,omitempty"`
	Resources         []GroupResource `json:"resources,omitempty"`
	Namespaces        []string        `json:"namespaces,omitempty"` // "" is that of resources without one
	NonResourceURLs   []string        `json:"nonResourceURLs,omitempty"`
	OmitStages        []Stage         `json:"omitStages,omitempty"`
	OmitManagedFields *bool           `json:"omitManagedFields,omitempty"`
}

// GroupResource names resources of a group: pods, pods/log, pods/*, */scale or *.
type GroupResource struct {
	Group         string   `json:"group,omitempty"`
	Resources     []string `json:"resources,omitempty"`
	ResourceNames []string `json:"resourceNames,omitempty"`
}

// ReadPolicy reads a policy in YAML or JSON. Fields that do not exist are errors, as are rules that could never match.
func ReadPolicy(data []byte) (*Policy, error) {
	var p Policy
	if err := yamlfile.Unmarshal(data, &p); err != nil {
		return nil, fmt.Errorf("audit policy: %w", err)
	}
	if p.APIVersion != apiVersion || p.Kind != "Policy" {
		return nil, fmt.Errorf("audit policy: it is a %q of %q, want a Policy of %s", p.Kind, p.APIVersion, apiVersion)
	}
	return &p, p.check()
}

func (p *Policy) check() error {
	if len(p.Rules) == 0 {
		return errors.New("audit policy: rules: there are none, so that nothing is ever recorded")
	}
	if err := checkStages(p.OmitStages); err != nil {
		return fmt.Errorf("audit policy: omitStages: %w", err)
	}
	for i := range p.Rules {
		if err := p.Rules[i].check(); err != nil {
			return fmt.Errorf("audit policy: rules[%d].%w", i, err)
		}
	}
	return nil
}

func checkStages(stages []Stage) error {
	all := []Stage{StageRequestReceived, StageResponseStarted, StageResponseComplete, StagePanic}
	for _, s := range stages {
		if !slices.Contains(all, s) {
			return fmt.Errorf("%q is none of %v", s, all)
		}
	}
	return nil
}

func (r *Rule) check() error {
	if levels := []Level{LevelNone, LevelMetadata, LevelRequest, LevelRequestResponse}; !slices.Contains(levels, r.Level) {
		return fmt.Errorf("level: %q is none of %v", r.Level, levels)
	}
	if err := checkStages(r.OmitStages); err != nil {
		return fmt.Errorf("omitStages: %w", err)
	}
	if len(r.NonResourceURLs) > 0 && (len(r.Resources) > 0 || len(r.Namespaces) > 0) {
		return errors.New("nonResourceURLs: a rule is for these, or for resources and namespaces")
	}
	for _, url := range r.NonResourceURLs {
		if star := strings.IndexByte(url, '*'); url != "*" && (!strings.HasPrefix(url, "/") || star >= 0 && star < len(url)-1) {
			return fmt.Errorf("nonResourceURLs: %q, want a path that begins with a slash, with a star at its end or none", url)
		}
	}
	for _, gr := range r.Resources {
		if gr.Group != "" && gr.Group != "*" && len(validation.IsDNS1123Subdomain(gr.Group)) > 0 {
			return fmt.Errorf("resources: group %q: want an API group in lower case without a version, such as apps", gr.Group)
		}
		if len(gr.ResourceNames) > 0 && len(gr.Resources) == 0 {
			return fmt.Errorf("resources: the names %q need resources that they are of", gr.ResourceNames)
		}
	}
	return nil
}

// decision is what the policy says about one request.
type decision struct {
	level        Level
	omit         [2][]Stage
	omitsManaged bool
}

func (p *Policy) decide(a *authz.Attributes) decision {
	for i := range p.Rules {
		if r := &p.Rules[i]; r.matches(a) {
			d := decision{level: r.Level, omit: [2][]Stage{p.OmitStages, r.OmitStages}, omitsManaged: p.OmitManagedFields}
			if r.OmitManagedFields != nil {
				d.omitsManaged = *r.OmitManagedFields
			}
			return d
		}
	}
	return decision{level: LevelNone}
}

func (r *Rule) matches(a *authz.Attributes) bool {
	if len(r.Users) > 0 && !slices.Contains(r.Users, a.User.Name) ||
		len(r.UserGroups) > 0 && !slices.ContainsFunc(r.UserGroups, a.User.In) ||
		len(r.Verbs) > 0 && !slices.Contains(r.Verbs, a.Verb) {
		return false
	}
	if len(r.Namespaces) > 0 || len(r.Resources) > 0 {
		return a.Path == "" && (len(r.Namespaces) == 0 || slices.Contains(r.Namespaces, a.Namespace)) &&
			(len(r.Resources) == 0 || slices.ContainsFunc(r.Resources, func(gr GroupResource) bool { return gr.matches(a) }))
	}
	return len(r.NonResourceURLs) == 0 || a.Path != "" && slices.ContainsFunc(r.NonResourceURLs, func(url string) bool {
		prefix, open := strings.CutSuffix(url, "*")
		return url == a.Path || open && strings.HasPrefix(a.Path, prefix)
	})
}

func (gr *GroupResource) matches(a *authz.Attributes) bool {
	if gr.Group != "*" && gr.Group != a.Group {
		return false
	}
	if len(gr.Resources) == 0 {
		return true
	}
	if len(gr.ResourceNames) > 0 && !slices.Contains(gr.ResourceNames, a.Name) {
		return false
	}
	return slices.ContainsFunc(gr.Resources, func(r string) bool {
		of, sub, has := strings.Cut(r, "/")
		switch {
		case r == "*":
			return true
		case !has:
			return a.Subresource == "" && of == a.Resource
		case sub == "*":
			return of == a.Resource
		}
		return a.Subresource != "" && sub == a.Subresource && (of == "*" || of == a.Resource)
	})
}
