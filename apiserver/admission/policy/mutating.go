package policy

import (
	"context"
	"errors"
	"fmt"

	jsonpatch "gopkg.in/evanphx/json-patch.v4"
	registration "k8s.io/api/admissionregistration/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/apiserver/admission"
	"github.com/keelson-dev/keelson/apiserver/admission/internal/patching"
	"github.com/keelson-dev/keelson/apiserver/admission/review"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/kubernetes/policyquirk"
)

// invocation is one evaluation of a mutating policy that a request calls for.
type invocation struct {
	bound
	binding *binding
	param   kind.Instance
	kind    *kind.Kind // the version in which it sees the resource
}

// key tells invocations apart from one round to the next.
func (i *invocation) key() string {
	key := i.name + "/" + i.binding.name
	if i.param != nil {
		key += "/" + i.param.GetNamespace() + "/" + i.param.GetName()
	}
	return key
}

// failures are those of all policies that count.
type failures struct{ texts []string }

func (f *failures) add(b bound, at *binding, err error) {
	switch {
	case b.ignore:
	case at == nil:
		f.texts = append(f.texts, fmt.Sprintf("policy %q denied request: %v", b.name, err))
	default:
		f.texts = append(f.texts, fmt.Sprintf("policy '%s' with binding '%s' denied request: %v", b.name, at.name, err))
	}
}

// status is the failures as the client hears them.
func (f *failures) status(r *admission.Request, reason metav1.StatusReason) error {
	if len(f.texts) == 0 {
		return nil
	}
	var out *apierrors.StatusError
	if !errors.As(admission.Forbidden(r, "admission request denied by policy"), &out) {
		return errors.New(f.texts[0])
	}
	out.ErrStatus.Message, out.ErrStatus.Reason = f.texts[0], reason
	for _, text := range f.texts {
		out.ErrStatus.Details.Causes = append(out.ErrStatus.Details.Causes, metav1.StatusCause{Message: text})
	}
	return out
}

func (p *plugin) mutate(ctx context.Context, r *admission.Request) error {
	all, err := p.policies.inUse(ctx, &p.policies.mutating)
	if err != nil || len(all) == 0 || r.Verb == client.Delete || review.Exempt(r) {
		return err
	}
	v := review.New(r, p.c)
	var wrong failures
	calls := p.invocations(ctx, v, all, &wrong)
	reason := metav1.StatusReasonInvalid
	if len(wrong.texts) > 0 { // The first failure decides.
		reason = metav1.StatusReasonForbidden
	}
	if len(calls) == 0 {
		return wrong.status(r, reason)
	}
	rounds := v.Rounds(pluginName)
	applied := false
	for i := range calls {
		ok, err := p.change(ctx, v, rounds, &calls[i], &wrong)
		if err != nil {
			return err
		}
		applied = applied || ok
	}
	if applied { // Unlike a webhook, an IfNeeded policy is reinvoked after any mutation: also its own, and one that changed nothing.
		rounds.Saw("", true, false)
	}
	rounds.End()
	return wrong.status(r, reason)
}

// invocations are the evaluations that a request calls for, as it is before any of them.
func (p *plugin) invocations(ctx context.Context, v *review.Review, all []bound, wrong *failures) []invocation {
	var out []invocation
	for _, b := range all {
		as, params, err := b.about(ctx, v)
		if err != nil {
			wrong.add(b, nil, fmt.Errorf("failed to configure policy: %w", err))
			continue
		}
		if as == nil {
			continue
		}
		for _, binding := range b.bindings {
			found, err := p.inputs(ctx, v, binding, params)
			if err != nil {
				wrong.add(b, binding, fmt.Errorf("failed to configure binding: %w", err))
				continue
			}
			for _, param := range found {
				out = append(out, invocation{b, binding, param, as})
			}
		}
	}
	return out
}

// change evaluates a policy's mutations in order, if its conditions match and it is due. It reports whether any of them succeeded.
func (p *plugin) change(ctx context.Context, v *review.Review, rounds *review.Rounds, call *invocation, wrong *failures) (applied bool, err error) {
	program, err := call.program()
	if err != nil {
		return false, apierrors.NewInternalError(err)
	}
	in := review.Input{Kind: call.kind, Params: call.param, Variables: program.variables}
	if ok, err := program.conditions.Match(ctx, v, in); !ok || err != nil {
		if err != nil {
			wrong.add(call.bound, call.binding, err)
		}
		return false, nil
	}
	if !rounds.Wants(call.key()) { // after the conditions, which can fail in the second round too
		return false, nil
	}
	if in.Namespace, err = v.NamespaceObject(ctx); err != nil {
		return false, err
	}
	before := v.Visible()
	if before == nil || v.Verb == admission.Connect {
		return false, nil
	}
	for _, m := range program.mutations {
		obj, _, err := v.In(ctx, call.kind)
		if err == nil {
			in.Budget = review.Budget
			obj, err = p.mutated(ctx, v, m, in, obj)
		}
		if err == nil {
			err = policyquirk.Check(ctx, v.Sent(call.kind), v.Sent(v.Kind))
		}
		var undecodable *decodeError
		if errors.As(err, &undecodable) {
			return false, apierrors.NewInternalError(err)
		}
		if err != nil {
			wrong.add(call.bound, call.binding, err)
			continue
		}
		if err := v.Replace(ctx, call.kind, obj); err != nil {
			return false, apierrors.NewInternalError(fmt.Errorf("failed to convert object: %w", err))
		}
		applied = true
	}
	rounds.Saw(call.key(), !kind.Same(before, v.Visible()), call.again)
	return applied, nil
}

// decodeError says that the result of a JSON patch is no object of its kind. The failure policy does not apply to it.
type decodeError struct{ error }

// mutated is the object with one mutation.
func (p *plugin) mutated(ctx context.Context, v *review.Review, m mutation, in review.Input, obj kind.Instance) (kind.Instance, error) {
	if m.change.Err != nil {
		return nil, m.change.Err
	}
	e, err := v.Evaluate(ctx, in)
	if err != nil {
		return nil, err
	}
	value, err := e.Value(ctx, m.change)
	if err != nil {
		return nil, err
	}
	sent := v.Sent(in.Kind)
	if m.how == registration.PatchTypeApplyConfiguration {
		configuration, err := applyConfiguration(value)
		if err != nil {
			return nil, err
		}
		out, err := p.merger.merge(sent, obj, configuration)
		if err != nil {
			return nil, fmt.Errorf("error applying patch: %w", err)
		}
		return out, nil
	}
	patch, err := jsonPatch(value)
	if err != nil {
		return nil, err
	}
	document, err := patching.Apply(sent, obj, patch)
	if errors.Is(err, jsonpatch.ErrTestFailed) {
		return sent.Copy(obj), nil
	}
	if err != nil {
		return nil, fmt.Errorf("JSON Patch: %w", err)
	}
	out, err := patching.Decode(sent, document, true)
	if err != nil {
		return nil, &decodeError{err}
	}
	return out, nil
}
