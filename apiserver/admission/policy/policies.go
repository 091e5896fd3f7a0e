package policy

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"sync"

	registration "k8s.io/api/admissionregistration/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/keelson-dev/keelson/apiserver/admission/review"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
)

// policy is a policy of either kind. It is immutable but for what is compiled once.
type policy struct {
	name     string
	ignore   bool // a failure does not refuse the write
	again    bool // it wants to see what others change after it
	params   *registration.ParamKind
	criteria func() (*review.Criteria, error)
	program  func() (*program, error)

	uid        types.UID // with generation, the object that it was made of
	generation int64
}

// binding puts a policy to use.
type binding struct {
	name, policy string
	ref          *registration.ParamRef
	actions      []registration.ValidationAction // of a validating policy
	criteria     func() (*review.Criteria, error)
}

// bound is a policy with its bindings, by name.
type bound struct {
	*policy
	bindings []*binding
}

// policies are the policies of both kinds. The mirror writes them.
type policies struct {
	mirror     *client.Mirror
	language   *review.Language
	validating shelf
	mutating   shelf
}

// shelf holds the policies of one kind and their bindings.
type shelf struct {
	policies map[string]*policy
	bindings map[string]*binding
	all      []bound // those that are put to use; replaced, never changed
}

func follow(c client.Client) *policies {
	p := &policies{language: review.NewLanguage()}
	p.mirror = client.NewMirror(c, p.clear, p.apply, kind.ValidatingAdmissionPolicy.Kind(), kind.ValidatingAdmissionPolicyBinding.Kind(),
		kind.MutatingAdmissionPolicy.Kind(), kind.MutatingAdmissionPolicyBinding.Kind())
	return p
}

// inUse are the policies of one kind that are bound at present.
func (p *policies) inUse(ctx context.Context, of *shelf) ([]bound, error) {
	if err := p.mirror.Read(ctx); err != nil {
		return nil, err
	}
	defer p.mirror.Done()
	return of.all, nil
}

func (p *policies) clear() { p.validating, p.mutating = shelf{}, shelf{} }

func (p *policies) apply(e client.Event) {
	gone := e.Type == client.Deleted
	switch o := e.Object.(type) {
	case *registration.ValidatingAdmissionPolicy:
		if old := p.validating.policies[o.Name]; old != nil && !gone && old.uid == o.UID && old.generation == o.Generation {
			return // only its status has changed
		}
		set(&p.validating, &p.validating.policies, o.Name, &policy{
			name: o.Name, uid: o.UID, generation: o.Generation,
			ignore: review.Ignores(o.Spec.FailurePolicy), params: o.Spec.ParamKind, criteria: criteria(o.Spec.MatchConstraints),
			program: sync.OnceValues(func() (*program, error) { return compileValidating(p.language, &o.Spec) }),
		}, gone)
	case *registration.MutatingAdmissionPolicy:
		set(&p.mutating, &p.mutating.policies, o.Name, &policy{
			name: o.Name, ignore: review.Ignores(o.Spec.FailurePolicy), params: o.Spec.ParamKind, criteria: criteria(o.Spec.MatchConstraints),
			again:   o.Spec.ReinvocationPolicy == registration.IfNeededReinvocationPolicy,
			program: sync.OnceValues(func() (*program, error) { return compileMutating(p.language, &o.Spec) }),
		}, gone)
	case *registration.ValidatingAdmissionPolicyBinding:
		set(&p.validating, &p.validating.bindings, o.Name, &binding{
			name: o.Name, policy: o.Spec.PolicyName, ref: o.Spec.ParamRef, actions: o.Spec.ValidationActions,
			criteria: narrowing(o.Spec.MatchResources),
		}, gone)
	case *registration.MutatingAdmissionPolicyBinding:
		set(&p.mutating, &p.mutating.bindings, o.Name, &binding{
			name: o.Name, policy: o.Spec.PolicyName, ref: o.Spec.ParamRef, criteria: narrowing(o.Spec.MatchResources),
		}, gone)
	}
}

func criteria(m *registration.MatchResources) func() (*review.Criteria, error) {
	return sync.OnceValues(func() (*review.Criteria, error) { return review.ForPolicy(m) })
}

func narrowing(m *registration.MatchResources) func() (*review.Criteria, error) {
	return sync.OnceValues(func() (*review.Criteria, error) { return review.ForBinding(m) })
}

// set puts an object on the shelf, or takes it away, and works out anew what is in use.
func set[T any](s *shelf, in *map[string]*T, name string, obj *T, gone bool) {
	if *in == nil {
		*in = make(map[string]*T, 1)
	}
	if (*in)[name] = obj; gone {
		delete(*in, name)
	}
	uses := make(map[string][]*binding, len(s.bindings))
	for _, b := range s.bindings {
		uses[b.policy] = append(uses[b.policy], b)
	}
	s.all = nil
	for _, name := range slices.Sorted(maps.Keys(s.policies)) {
		if list := uses[name]; len(list) > 0 {
			slices.SortFunc(list, func(a, b *binding) int { return cmp.Compare(a.name, b.name) })
			s.all = append(s.all, bound{s.policies[name], list})
		}
	}
}
