package policy

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync/atomic"

	"go.uber.org/zap"
	registration "k8s.io/api/admissionregistration/v1"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/validation/field"

	"github.com/keelson-dev/keelson/apiserver/admission/review"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/expr"
	"github.com/keelson-dev/keelson/apiserver/kind"
)

const (
	checkerName = "validatingadmissionpolicy-status-controller" // as which managed fields know it, as upstream
	maxTypes    = 10                                            // kinds that one rule's expressions are checked against
)

// Checker compiles the expressions of ValidatingAdmissionPolicies with the types that they are about, and writes what it finds into their status: a
// field that no Deployment has is a mistake, though nothing refuses it. Several may run at once: each finds the same.
type Checker struct {
	client   client.Client
	kinds    func() *kind.Set
	logger   *zap.Logger
	language *review.Language
	running  atomic.Bool
}

// NewChecker makes a checker over a client that may read policies and write their status. kinds are those that are served at present. A nil logger
// means none.
func NewChecker(c client.Client, kinds func() *kind.Set, logger *zap.Logger) (*Checker, error) {
	if c == nil || kinds == nil {
		return nil, errors.New("policy: NewChecker: a client and the kinds are required")
	}
	if logger == nil {
		logger = zap.NewNop()
	}
	return &Checker{client: c, kinds: kinds, logger: logger, language: review.NewLanguage()}, nil
}

// Run follows the policies until ctx ends, and returns nil then. A checker runs once.
func (c *Checker) Run(ctx context.Context) error {
	if !c.running.CompareAndSwap(false, true) {
		return errors.New("policy: Run was called before")
	}
	client.Follow(ctx, c.follow, func(err error) {
		if !errors.Is(err, io.EOF) {
			c.logger.Debug("policies are read again", zap.Error(err))
		}
	})
	return nil
}

func (c *Checker) follow(ctx context.Context) error {
	view, err := client.Open(ctx, c.client, &client.Request{Verb: client.List, Kind: kind.ValidatingAdmissionPolicy.Kind()})
	if err != nil {
		return err
	}
	defer func() { _ = view.Watcher.Close() }()
	var failed []error // one policy's failure does not keep others from being looked at
	for _, obj := range view.Items {
		failed = append(failed, c.look(ctx, obj))
	}
	if err := errors.Join(failed...); err != nil {
		return err
	}
	for {
		e, err := view.Watcher.Next(ctx)
		if err != nil {
			return err
		}
		if e.Type == client.Added || e.Type == client.Modified {
			if err := c.look(ctx, e.Object); err != nil {
				return err
			}
		}
	}
}

// look checks a policy that is newer than its status.
func (c *Checker) look(ctx context.Context, obj kind.Instance) error {
	p, ok := obj.(*registration.ValidatingAdmissionPolicy)
	if !ok || p.Generation <= p.Status.ObservedGeneration {
		return nil
	}
	status := registration.ValidatingAdmissionPolicyStatus{ObservedGeneration: p.Generation, TypeChecking: &registration.TypeChecking{ExpressionWarnings: c.Check(p)}}
	data, err := json.Marshal(map[string]any{
		"apiVersion": registration.SchemeGroupVersion.String(), "kind": "ValidatingAdmissionPolicy", "metadata": map[string]any{"name": p.Name}, "status": status,
	})
	if err != nil {
		return err
	}
	_, err = c.client.Do(ctx, &client.Request{
		Verb: client.Patch, Kind: kind.ValidatingAdmissionPolicy.Kind(), Subresource: "status", Name: p.Name, PatchType: types.ApplyYAMLPatchType, PatchData: data,
		FieldManager: checkerName, Force: true,
	})
	return client.IgnoreNotFound(err)
}

// Check is what is wrong with a policy's expressions, for each kind that its rules name.
func (c *Checker) Check(p *registration.ValidatingAdmissionPolicy) []registration.ExpressionWarning {
	set := c.kinds()
	var params *expr.Type
	if k := p.Spec.ParamKind; k != nil {
		if k, ok := set.ByKind(schema.FromAPIVersionAndKind(k.APIVersion, k.Kind)); ok {
			params = typeOf(k)
		}
	}
	type scope struct {
		*expr.Scope
		of schema.GroupVersionKind
	}
	var scopes []scope
	for _, k := range namedKinds(p, set) {
		t := typeOf(k)
		if t == nil {
			continue
		}
		s, err := c.language.ScopeOf(review.Has{Params: p.Spec.ParamKind != nil, Authorizer: true}, t, params)
		if err != nil {
			c.logger.Error("expressions can't be checked", zap.Error(err))
			return nil
		}
		for _, v := range p.Spec.Variables {
			_, _ = s.Define(v.Name, v.Expression) // who uses it hears of it
		}
		scopes = append(scopes, scope{s, k.GroupVersionKind()})
	}
	var out []registration.ExpressionWarning
	check := func(at *field.Path, text string) {
		var found []string
		for _, s := range scopes {
			_, err := s.Compile(text)
			if wrong := (*expr.CompileError)(nil); errors.As(err, &wrong) {
				found = append(found, fmt.Sprintf("%v: %s\n", s.of, wrong.Issues))
			}
		}
		if len(found) > 0 {
			out = append(out, registration.ExpressionWarning{FieldRef: at.String(), Warning: strings.Join(found, "\n")})
		}
	}
	for i, v := range p.Spec.Validations {
		at := field.NewPath("spec", "validations").Index(i)
		check(at.Child("expression"), v.Expression)
		if v.MessageExpression != "" {
			check(at.Child("messageExpression"), v.MessageExpression)
		}
	}
	return out
}

// namedKinds are the kinds that a policy's rules name one by one.
func namedKinds(p *registration.ValidatingAdmissionPolicy, set *kind.Set) []*kind.Kind {
	if p.Spec.MatchConstraints == nil {
		return nil
	}
	var out []*kind.Kind
	for _, r := range p.Spec.MatchConstraints.ResourceRules {
		if slices.Contains(r.APIGroups, "*") || slices.Contains(r.APIVersions, "*") {
			continue
		}
		for _, group := range r.APIGroups {
			for _, version := range r.APIVersions {
				for _, resource := range r.Resources {
					k, ok := set.ByResource(schema.GroupVersionResource{Group: group, Version: version, Resource: resource})
					if ok && !slices.Contains(out, k) && len(out) < maxTypes {
						out = append(out, k)
					}
				}
			}
		}
	}
	slices.SortFunc(out, func(a, b *kind.Kind) int {
		return cmp.Or(cmp.Compare(a.Group, b.Group), cmp.Compare(a.Version, b.Version), cmp.Compare(a.Name, b.Name))
	})
	return out
}
