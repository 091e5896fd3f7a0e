package webhook

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"sync"
	"time"

	jsonpatch "github.com/evanphx/json-patch/v5"
	admissionv1 "k8s.io/api/admission/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/validate/content"

	"github.com/keelson-dev/keelson/apiserver/admission"
	"github.com/keelson-dev/keelson/apiserver/admission/review"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/hook"
	"github.com/keelson-dev/keelson/apiserver/internal/apimetrics"
	"github.com/keelson-dev/keelson/apiserver/kind"
)

const pluginName = "AdmissionWebhooks"

// New makes the plugin that asks webhooks. c is a client in the server's process that may read webhook configurations and namespaces. calls stays
// the caller's, who closes it after the server has ended. The plugin belongs at the end of the chain, where it sees what others have made of an object.
func New(c client.Client, calls *hook.Caller) admission.Plugin {
	p := &plugin{c: c, calls: calls, configurations: follow(c)}
	return admission.Plugin{Name: pluginName, Mutate: p.mutate, Validate: p.validate, Call: p.admitCall}
}

type plugin struct {
	c              client.Client
	calls          *hook.Caller
	configurations *configurations
}

// call is one webhook that wants to see a request, in some version of the resource.
type call struct {
	*webhook
	kind *kind.Kind
}

// wants answers in which version a webhook wants to see the request; nil when it does not.
func (w *webhook) wants(ctx context.Context, v *review.Review) (*kind.Kind, error) {
	criteria, err := w.criteria()
	if err != nil {
		return nil, apierrors.NewInternalError(err)
	}
	k, err := criteria.Match(ctx, v)
	if k == nil || err != nil {
		return nil, err
	}
	v.AwaitEarlier()
	conditions, err := w.conditions()
	if err != nil {
		return nil, apierrors.NewInternalError(err)
	}
	ok, err := conditions.Match(ctx, v, review.Input{Kind: k})
	if err != nil && !w.ignore {
		return nil, admission.Forbidden(v.Request, err.Error())
	}
	if !ok || err != nil {
		return nil, nil
	}
	return k, nil
}

// dryRun refuses a dry run that a webhook would take for the real thing.
func (w *webhook) dryRun(r *admission.Request) error {
	if r.DryRun && !w.dryRuns {
		return apierrors.NewBadRequest(fmt.Sprintf("admission webhook %q does not support dry run", w.name))
	}
	return nil
}

func (p *plugin) mutate(ctx context.Context, r *admission.Request) error {
	hooks, err := p.configurations.webhooks(ctx, &p.configurations.mutating)
	if err != nil || len(hooks) == 0 || review.Exempt(r) {
		return err
	}
	defer apimetrics.WaitsOf(ctx).Since(time.Now())
	v := review.New(r, p.c)
	rounds := v.Rounds(pluginName)
	for i, w := range hooks {
		k, err := w.wants(ctx, v) // A match condition can fail in the second round even if the webhook is not due.
		if err != nil {
			return err
		}
		if k == nil || !rounds.Wants(w.key()) {
			continue
		}
		changed, err := p.change(ctx, v, call{w, k}, i)
		rounds.Saw(w.key(), changed, w.again)
		if err = w.forgiven(r, err, "mutation", i); err != nil {
			return err
		}
	}
	rounds.End()
	return nil
}

// admitCall also asks the mutating webhooks, which can deny a request although they cannot change it.
func (p *plugin) admitCall(ctx context.Context, r *admission.Request) error {
	if err := p.mutate(ctx, r); err != nil {
		return err
	}
	return p.validate(ctx, r)
}

// round is the place of a call in the audit log.
func round(r *admission.Request, place int) string {
	n := 0
	if r.Second {
		n = 1
	}
	return fmt.Sprintf("round_%d_index_%d", n, place)
}

// note keeps what a mutating webhook did for the audit log.
func note(r *admission.Request, what string, place int, value map[string]any) {
	if data, err := json.Marshal(value); err == nil {
		r.Note(what+".webhook.admission.k8s.io/"+round(r, place), string(data))
	}
}

// forgiven is err, unless it is a failure that the webhook's policy ignores.
func (w *webhook) forgiven(r *admission.Request, err error, phase string, place int) error {
	var failed *failure
	if !errors.As(err, &failed) {
		return err
	}
	if !w.ignore {
		return apierrors.NewInternalError(failed)
	}
	r.Note("failed-open."+phase+".webhook.admission.k8s.io/"+round(r, place), w.name)
	return nil
}

// change asks a mutating webhook and applies its patch. It reports whether the object is another one now.
func (p *plugin) change(ctx context.Context, v *review.Review, c call, place int) (changed bool, err error) {
	defer func() {
		note(v.Request, "mutation", place, map[string]any{"configuration": c.configuration, "webhook": c.name, "mutated": changed})
	}()
	if err := c.dryRun(v.Request); err != nil {
		return false, err
	}
	q, err := c.ask(ctx, v, c.kind)
	if err != nil {
		return false, err
	}
	answer, err := q.put(ctx, p.calls, true)
	if err != nil {
		return false, err
	}
	c.report(v.Request, answer)
	if !answer.Allowed {
		return false, c.denial(answer.Result)
	}
	if len(answer.Patch) == 0 {
		return false, nil
	}
	var patch jsonpatch.Patch // DecodePatch would reject invalid operations here, where the failure policy could ignore them.
	if err := json.Unmarshal(answer.Patch, &patch); err != nil {
		return false, &failure{c.name, fmt.Errorf("received undecodable patch in webhook response: %w", err)}
	}
	if len(patch) == 0 {
		return false, nil
	}
	obj, _, err := v.In(ctx, c.kind)
	if err != nil {
		return false, apierrors.NewInternalError(err)
	}
	if obj == nil {
		return false, apierrors.NewInternalError(fmt.Errorf("admission webhook %q attempted to modify the object, which is not supported for this operation", c.name))
	}
	if v.Verb == admission.Connect {
		return false, nil // the stream is opened as it was asked for
	}
	patched, err := review.Patch(v.Sent(c.kind), obj, patch)
	if err != nil {
		return false, apierrors.NewInternalError(fmt.Errorf("admission webhook %q: %w", c.name, err))
	}
	changed = !kind.Same(obj, patched)
	note(v.Request, "patch", place, map[string]any{"configuration": c.configuration, "webhook": c.name, "patch": patch, "patchType": "JSONPatch"})
	if err := v.Replace(ctx, c.kind, patched); err != nil {
		return false, apierrors.NewInternalError(err)
	}
	return changed, nil
}

// report passes on what a webhook says beside its decision.
func (w *webhook) report(r *admission.Request, answer *admissionv1.AdmissionResponse) {
	for key, value := range answer.AuditAnnotations {
		if key = w.name + "/" + key; len(content.IsLabelKey(key)) == 0 { // kube-apiserver drops other keys too.
			r.Note(key, value)
		}
	}
	r.Warnings = append(r.Warnings, answer.Warnings...)
}

// validate asks all validating webhooks at once.
func (p *plugin) validate(ctx context.Context, r *admission.Request) error {
	hooks, err := p.configurations.webhooks(ctx, &p.configurations.validating)
	if err != nil || len(hooks) == 0 || review.Exempt(r) {
		return err
	}
	defer apimetrics.WaitsOf(ctx).Since(time.Now())
	v := review.New(r, p.c)
	var calls []call
	for _, w := range hooks {
		k, err := w.wants(ctx, v)
		if err != nil {
			return err
		}
		if k != nil {
			calls = append(calls, call{w, k})
		}
	}
	answers, errs := make([]*admissionv1.AdmissionResponse, len(calls)), make([]error, len(calls))
	var wg sync.WaitGroup
	for i, c := range calls {
		if errs[i] = c.dryRun(r); errs[i] != nil {
			continue
		}
		q, err := c.ask(ctx, v, c.kind)
		if err != nil {
			errs[i] = err
			continue
		}
		wg.Go(func() { answers[i], errs[i] = q.put(ctx, p.calls, false) })
	}
	wg.Wait()
	var first error
	for i, c := range calls {
		err := c.forgiven(r, errs[i], "validating", i)
		if a := answers[i]; a != nil {
			if c.report(r, a); !a.Allowed {
				err = c.denial(a.Result)
			}
		}
		if first == nil {
			first = err
		}
	}
	return first
}
