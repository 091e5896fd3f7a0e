package enrollment

import (
	"context"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"go.uber.org/zap"
	certificatesv1 "k8s.io/api/certificates/v1"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/util/wait"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller/certificate"
	"github.com/keelson-dev/keelson/internal/telemetry/logctx"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
	"github.com/keelson-dev/keelson/internal/unit/agents/fleet"
)

const (
	enrollTimeout = 5 * time.Second  // of a call of Config.Enroll
	heldInterval  = 30 * time.Second // a held request is decided again after one to two of these
	maxReason     = 1024             // in bytes

	// A slow call of Config.Enroll suspends the calls for held requests, for a multiple of its duration. One worker signs all certificates,
	// and renewals must not queue behind a thousand timeouts.
	slowEnroll  = 20 * time.Millisecond
	slowBackoff = 4
)

type csr = certificatesv1.CertificateSigningRequest

// Enrollments decides the certificate requests of machines that have a token or an expired certificate. All its state is in the requests,
// the tokens' Secrets, and the agents' Leases and objects, so any member can continue another's work.
type Enrollments struct {
	*Registry
	Log       *zap.Logger
	Authority certificate.Authority
	Validity  time.Duration // of certificates

	// TokenIsNewer reports whether the token of a requester was created after a user's last revocation, if there is one.
	TokenIsNewer func(ctx context.Context, requester, user string) (bool, error)

	suspendedUntil atomic.Pointer[time.Time]
}

// deniedError is why a machine may not enroll.
type deniedError string

func (e deniedError) Error() string { return string(e) }

func denyf(format string, args ...any) error { return deniedError(fmt.Sprintf(format, args...)) }

// displaced returns a deniedError that tells a machine to stop its units.
func displaced(d agentapi.Displacement, format string, args ...any) error {
	return fmt.Errorf("%w%w", denyf(format, args...), &d) // d has no text of its own
}

// IsEnrollment reports whether a request is handled by Enrollments.
func IsEnrollment(req *csr) bool {
	return req.Spec.SignerName == agentapi.ClientSigner && HasToken(&authn.User{Groups: req.Spec.Groups})
}

// Restrict implements certificate.Config.Restrict, and approves requests itself. As it also runs before signing, an approval with
// kubectl is subject to the same limits. It puts the instance that the machine was given into parsed.
func (e *Enrollments) Restrict(ctx context.Context, req *csr, parsed *x509.CertificateRequest) (denial string, _ time.Duration, err error) {
	asked, _ := agentapi.Parse(parsed.Subject.CommonName, parsed.Subject.Organization)
	var delay time.Duration
	if enrolled := conditionOf(req, agentapi.EnrolledCondition); enrolled != nil {
		if asked.Instance = enrolled.Reason; asked.Instance == "NameClaimed" { // by a member of release 2ca0ad0b
			asked.Instance = enrolled.Message
		}
		parsed.Subject.Organization = asked.Groups()
		err = e.checkRevocation(ctx, req, asked)
	} else {
		delay, err = wait.Jitter(heldInterval, 1), e.decide(ctx, req) // a write triggers an earlier reconcile
	}
	if denied, ok := errors.AsType[deniedError](err); ok {
		e.Log.Info("denied an enrollment", zap.String("user", asked.User()), zap.String("request", req.Name), zap.Error(denied),
			logctx.Field(ctx))
		if d, ok := errors.AsType[*agentapi.Displacement](err); ok {
			return "", delay, e.denyDisplaced(ctx, req, d, denied.Error())
		}
		return denied.Error(), 0, nil
	}
	return "", delay, err
}

// denyDisplaced denies a request as the controller would, and adds agentapi.DisplacedCondition in the same write.
func (e *Enrollments) denyDisplaced(ctx context.Context, req *csr, d *agentapi.Displacement, message string) error {
	verdict := certificatesv1.CertificateDenied
	if conditionOf(req, certificatesv1.CertificateApproved) != nil {
		verdict = certificatesv1.CertificateFailed
	}
	details, _ := json.Marshal(d) // cannot fail
	req = withCondition(req, verdict, "AutoDenied", message)
	_, err := e.Client.Do(ctx, conditionsUpdate(withCondition(req, agentapi.DisplacedCondition, "NameTaken", string(details))))
	return err
}

func (e *Enrollments) checkRevocation(ctx context.Context, req *csr, id agentapi.ID) error {
	switch err := e.Credentials.CheckEnrollment(id); {
	case errors.Is(err, authn.ErrInvalid):
		return denyf("the agent %s was deleted: join again with a token", id.Name)
	case err != nil:
		return err
	}
	if proven, _ := e.provenInstance(req, id); proven != "" { // by a certificate that is not revoked
		return nil
	}
	if newer, err := e.TokenIsNewer(ctx, req.Spec.Username, id.User()); err != nil || newer {
		return err
	}
	return denyf("%s was revoked: joining again takes a token that was created after that", id.User())
}

// decide admits or holds a request, or returns a deniedError.
func (e *Enrollments) decide(ctx context.Context, req *csr) error {
	if until := e.suspendedUntil.Load(); isHeld(req) && until != nil && time.Now().Before(*until) {
		return nil
	}
	c, err := e.examine(ctx, req)
	if err != nil {
		return err
	}
	decision := agent.Decision{Verdict: agent.Admit}
	switch {
	case conditionOf(req, certificatesv1.CertificateApproved) != nil: // an operator has decided
	case c.pool.Enroll == nil:
		if err := c.checkTakeover(); err != nil {
			return err
		}
	default:
		if decision, err = e.ask(ctx, c); err != nil {
			e.Log.Warn("Agents.Enroll failed, so the enrollment is held", zap.String("user", c.id.User()), zap.Error(err),
				logctx.Field(ctx))
			decision = agent.Decision{Verdict: agent.Hold, Reason: "the application could not decide: see the control plane's log"}
		}
	}
	switch decision.Verdict {
	case agent.Hold:
		return e.hold(ctx, c, decision.Reason)
	case agent.Deny:
		return deniedError(withReason("the application denies the enrollment", decision.Reason))
	}
	return e.admit(ctx, c, decision, "AutoApproved")
}

// ask calls the application's function.
func (e *Enrollments) ask(ctx context.Context, c *candidate) (decision agent.Decision, err error) {
	defer fleet.Catch("Enroll", &err)
	ctx, cancel := context.WithTimeout(ctx, enrollTimeout)
	defer cancel()
	began := time.Now()
	decision, err = c.pool.Enroll(ctx, c.enrollment())
	if took := time.Since(began); took > slowEnroll {
		e.suspendedUntil.Store(new(time.Now().Add(slowBackoff * took)))
	}
	if err != nil {
		return decision, err
	}
	return decision, validateDecision(decision, agent.Admit, agent.Hold, agent.Deny)
}

func validateDecision(d agent.Decision, verdicts ...agent.Verdict) error {
	switch {
	case !slices.Contains(verdicts, d.Verdict):
		return fmt.Errorf("the verdict is %q, want one of %q", d.Verdict, verdicts)
	case len(d.Labels) > 0 && d.Verdict != agent.Admit:
		return fmt.Errorf("the verdict %s has labels, which only %s confers", d.Verdict, agent.Admit)
	case len(d.Reason) > maxReason:
		return fmt.Errorf("the reason has %d bytes, want at most %d", len(d.Reason), maxReason)
	}
	return agentapi.ValidateConferred(d.Labels)
}

func withReason(message, reason string) string {
	if reason == "" {
		return message
	}
	return message + ": " + reason
}

func conditionOf(req *csr, t certificatesv1.RequestConditionType) *certificatesv1.CertificateSigningRequestCondition {
	for i := range req.Status.Conditions {
		if c := &req.Status.Conditions[i]; c.Type == t {
			return c
		}
	}
	return nil
}

// withCondition returns a copy of a request in which a condition takes the place of agentapi.HeldCondition.
func withCondition(req *csr, t certificatesv1.RequestConditionType, reason, message string) *csr {
	type condition = certificatesv1.CertificateSigningRequestCondition
	req = req.DeepCopy()
	req.Status.Conditions = slices.DeleteFunc(req.Status.Conditions, func(c condition) bool { return c.Type == agentapi.HeldCondition })
	req.Status.Conditions = append(req.Status.Conditions,
		condition{Type: t, Status: corev1.ConditionTrue, Reason: reason, Message: message})
	return req
}

// conditionsUpdate returns the write of a request's conditions, which fails if the request has changed.
func conditionsUpdate(req *csr) *client.Request {
	k := kind.CertificateSigningRequest.Kind()
	return &client.Request{Verb: client.Update, Kind: k, Subresource: "approval", Name: req.Name, Object: req}
}
