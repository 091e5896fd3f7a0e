package policy

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/google/cel-go/common/types"
	registration "k8s.io/api/admissionregistration/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/apiserver/admission"
	"github.com/keelson-dev/keelson/apiserver/admission/review"
	"github.com/keelson-dev/keelson/apiserver/kind"
)

const (
	maxMessage     = 5 << 10  // bytes of a message that an expression makes
	maxNote        = 10 << 10 // bytes of an audit annotation
	maxAudited     = 50       // failures that the audit log is told of
	failuresKey    = "validation.policy.admission.k8s.io/validation_failure"
	auditSeparator = ", "
)

// refusal is why a policy refuses a write.
type refusal struct {
	policy, binding string // binding is empty when the policy itself is at fault
	reason          metav1.StatusReason
	message         string
}

// audited is a failure as the audit log has it.
type audited struct {
	Message           string                          `json:"message"`
	Policy            string                          `json:"policy"`
	Binding           string                          `json:"binding"`
	ExpressionIndex   int                             `json:"expressionIndex"`
	ValidationActions []registration.ValidationAction `json:"validationActions"`
}

// verdicts are what all policies say about one request.
type verdicts struct {
	refusals []refusal
	audited  []audited
	notes    map[string][]string // of the policy that is being evaluated
}

func (p *plugin) validate(ctx context.Context, r *admission.Request) error {
	if err := p.checkExpressions(r); err != nil {
		return err
	}
	if err := p.authorizeParams(ctx, r); err != nil {
		return err
	}
	all, err := p.policies.inUse(ctx, &p.policies.validating)
	if err != nil || len(all) == 0 || review.Exempt(r) {
		return err
	}
	v := review.New(r, p.c)
	var out verdicts
	for _, b := range all {
		if err := p.validateOne(ctx, v, b, &out); err != nil {
			return err
		}
	}
	if len(out.audited) > 0 {
		if data, err := json.Marshal(out.audited[:min(len(out.audited), maxAudited)]); err == nil {
			r.Note(failuresKey, string(data))
		}
	}
	if len(out.refusals) == 0 {
		return nil
	}
	return out.refusals[0].status(r)
}

// status is the refusal as the client hears it.
func (f refusal) status(r *admission.Request) error {
	by := fmt.Sprintf("ValidatingAdmissionPolicy '%s'", f.policy)
	if f.binding != "" {
		by += fmt.Sprintf(" with binding '%s'", f.binding)
	}
	message := by + " denied request: " + f.message
	var out *apierrors.StatusError
	if !errors.As(admission.Forbidden(r, message), &out) {
		return errors.New(message)
	}
	s := &out.ErrStatus
	s.Details.Causes = append(s.Details.Causes, metav1.StatusCause{Message: message})
	switch s.Reason = f.reason; f.reason {
	case metav1.StatusReasonForbidden:
	case metav1.StatusReasonUnauthorized:
		s.Code = 401
	case metav1.StatusReasonRequestEntityTooLarge:
		s.Code = 413
	case "":
		s.Reason, s.Code = metav1.StatusReasonInvalid, 422
	default:
		s.Code = 422
	}
	return out
}

// validateOne evaluates a policy for all of its bindings that are about the request.
func (p *plugin) validateOne(ctx context.Context, v *review.Review, b bound, out *verdicts) error {
	as, params, err := b.about(ctx, v)
	if err != nil {
		out.misconfigured(b, nil, err)
		return nil
	}
	if as == nil {
		return nil
	}
	program, err := b.program()
	if err != nil {
		return apierrors.NewInternalError(err)
	}
	out.notes = nil
	for _, binding := range b.bindings {
		found, err := p.inputs(ctx, v, binding, params)
		if err != nil {
			out.misconfigured(b, binding, err)
			continue
		}
		for _, param := range found {
			ns, err := v.NamespaceObject(ctx)
			if err != nil {
				return err
			}
			in := review.Input{Kind: as, Params: param, Namespace: ns, Variables: program.variables, Budget: review.Budget}
			program.validate(ctx, &trial{v, b, binding, out}, in)
		}
	}
	for key, values := range out.notes {
		v.Note(b.name+"/"+key, strings.Join(values, auditSeparator))
	}
	return nil
}

// about reports in which version a policy sees the request, nil when it does not, and the kind of its parameters.
func (b bound) about(ctx context.Context, v *review.Review) (as, params *kind.Kind, err error) {
	c, err := b.criteria()
	if err != nil {
		return nil, nil, err
	}
	if as, err = c.Match(ctx, v); as == nil || err != nil {
		return nil, nil, err
	}
	params, err = paramKind(v, b.params)
	return as, params, err
}

// inputs are the parameters with which a binding wants the policy evaluated; none when it is not about the request.
func (p *plugin) inputs(ctx context.Context, v *review.Review, b *binding, params *kind.Kind) ([]kind.Instance, error) {
	c, err := b.criteria()
	if err != nil {
		return nil, err
	}
	if as, err := c.Match(ctx, v); as == nil || err != nil {
		return nil, err
	}
	v.AwaitEarlier() // Parameters and permissions may depend on what a deletecollection has deleted so far.
	return parameters(ctx, p.c, v, params, b.ref)
}

// misconfigured is the verdict when a policy, or a binding of it, makes no sense.
func (o *verdicts) misconfigured(b bound, at *binding, err error) {
	switch {
	case b.ignore:
	case at == nil:
		o.refusals = append(o.refusals, refusal{policy: b.name, message: "failed to configure policy: " + err.Error()})
	default:
		o.refusals = append(o.refusals, refusal{policy: b.name, binding: at.name, message: "failed to configure binding: " + err.Error()})
	}
}

// trial is the evaluation of a policy for one binding and one parameter.
type trial struct {
	*review.Review
	policy  bound
	binding *binding
	out     *verdicts
}

// broken does what the binding wants when a validation, by its place, does not hold.
func (t *trial) broken(place int, reason metav1.StatusReason, message string) {
	for _, action := range t.binding.actions {
		switch action {
		case registration.Deny:
			t.out.refusals = append(t.out.refusals, refusal{t.policy.name, t.binding.name, reason, message})
		case registration.Audit:
			t.out.audited = append(t.out.audited, audited{message, t.policy.name, t.binding.name, place, t.binding.actions})
		case registration.Warn:
			t.Warnings = append(t.Warnings, fmt.Sprintf("Validation failed for ValidatingAdmissionPolicy '%s' with binding '%s': %s", t.policy.name, t.binding.name, message))
		}
	}
}

// failed does the same when nobody can say whether it holds, unless the policy ignores that.
func (t *trial) failed(place int, err error) {
	if !t.policy.ignore {
		t.broken(place, "", err.Error())
	}
}

func (p *program) validate(ctx context.Context, t *trial, in review.Input) {
	matching := in
	matching.Namespace = nil // as upstream
	switch ok, err := p.conditions.Match(ctx, t.Review, matching); {
	case err != nil:
		t.failed(0, err)
	case ok && p.check(ctx, t, in):
		p.annotate(ctx, t, in)
	}
}

// check evaluates the validations. It reports false when it could not get to all of them.
func (p *program) check(ctx context.Context, t *trial, in review.Input) bool {
	e, err := t.Evaluate(ctx, in)
	if err != nil {
		t.failed(0, err)
		return false
	}
	var messages *review.Evaluation
	for i, x := range p.validations {
		holds, err := e.Value(ctx, x.holds)
		switch {
		case err != nil:
			t.failed(i, err)
			if errors.Is(err, review.ErrBudget) {
				return false
			}
		case holds != types.True:
			if messages == nil {
				messages = e.WithoutAuthorizer(ctx)
			}
			t.broken(i, x.reason(), x.text(ctx, messages))
		}
	}
	return true
}

// annotate makes the notes for the audit log. One that can't be made refuses the request, whatever the binding's actions.
func (p *program) annotate(ctx context.Context, t *trial, in review.Input) {
	if len(p.annotations) == 0 {
		return
	}
	e, err := t.Evaluate(ctx, in) // which has a budget of its own
	if err != nil {
		t.failed(0, err)
		return
	}
	e = e.WithoutAuthorizer(ctx)
	for _, a := range p.annotations {
		value, err := e.Value(ctx, a.value)
		if err != nil && !t.policy.ignore {
			t.out.refusals = append(t.out.refusals, refusal{policy: t.policy.name, binding: t.binding.name, message: err.Error()})
		}
		if errors.Is(err, review.ErrBudget) {
			return
		}
		if text, ok := value.(types.String); ok {
			t.out.note(a.key, strings.TrimSpace(string(text)))
		}
	}
}

// note keeps an audit annotation. Bindings may give one key different values.
func (o *verdicts) note(key, value string) {
	if value == "" {
		return
	}
	value = strings.ToValidUTF8(value[:min(len(value), maxNote)], "")
	if slices.Contains(o.notes[key], value) {
		return
	}
	if o.notes == nil {
		o.notes = make(map[string][]string, 1)
	}
	o.notes[key] = append(o.notes[key], value)
}

func (x *validation) reason() metav1.StatusReason {
	if x.Reason == nil {
		return metav1.StatusReasonInvalid
	}
	return *x.Reason
}

// text is what the user hears of a validation that does not hold: the message that an expression makes, unless it is none that can be shown; the
// message as it is written; or the expression.
func (x *validation) text(ctx context.Context, e *review.Evaluation) string {
	if x.MessageExpression != "" {
		value, err := e.Value(ctx, x.message)
		if errors.Is(err, review.ErrBudget) {
			return "failed messageExpression: " + err.Error()
		}
		if made, ok := value.(types.String); ok && err == nil {
			if text := strings.TrimSpace(string(made)); text != "" && len(text) <= maxMessage && !strings.Contains(text, "\n") {
				return text
			}
		}
	}
	if text := strings.TrimSpace(x.Message); text != "" {
		return text
	}
	return "failed expression: " + strings.TrimSpace(x.Expression)
}
