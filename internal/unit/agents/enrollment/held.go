package enrollment

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"time"

	"go.uber.org/zap"
	certificatesv1 "k8s.io/api/certificates/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/runtime/schema"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/internal/telemetry/logctx"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
)

const (
	// The maximum numbers of held requests: in total, for one token, and for one expired certificate. The certificate controller deletes
	// each after a day, and a machine that still waits then asks again.
	maxHeld        = 1000
	maxHeldToken   = 250
	maxHeldExpired = 4

	decideAttempts = 20 // after conflicts
)

func isHeld(req *csr) bool {
	return len(req.Status.Conditions) == 1 && conditionOf(req, agentapi.HeldCondition) != nil && IsEnrollment(req)
}

func (e *Enrollments) heldRequests(ctx context.Context) (requests []*csr, _ error) {
	page, err := client.For(e.Client, kind.CertificateSigningRequest).List(ctx)
	for _, req := range page.Items {
		if isHeld(req) {
			requests = append(requests, req)
		}
	}
	return requests, err
}

// WatchHeld returns a function that reports whether any request is held, in a time that does not depend on the number of requests.
func (e *Enrollments) WatchHeld(m *controller.Manager) (anyHeld func() bool, _ error) {
	if len(e.Pools) == 0 {
		return func() bool { return false }, nil
	}
	const index = "held"
	var requests *controller.Informer[*csr]
	err := m.Optionally(func() error {
		requests = controller.InformerFor(m, kind.CertificateSigningRequest)
		return requests.AddIndex(index, func(req *csr) []string { return []string{strconv.FormatBool(isHeld(req))} })
	})
	return func() bool { return len(requests.ByIndex(index, "true")) > 0 }, err
}

// hold records why a request waits.
func (e *Enrollments) hold(ctx context.Context, c *candidate, reason string) error {
	switch before := conditionOf(c.request, agentapi.HeldCondition); {
	case before == nil:
		if err := e.checkHeldLimits(ctx, c.request); err != nil {
			return err
		}
		e.Log.Info("holding an enrollment", zap.String("user", c.id.User()), zap.String("request", c.request.Name),
			zap.String("reason", reason), logctx.Field(ctx))
	case before.Message == reason:
		return nil
	case time.Since(before.LastUpdateTime.Time) < heldInterval: // a write triggers another decision, and the reason may differ each time
		return nil
	}
	_, err := e.Client.Do(ctx, conditionsUpdate(withCondition(c.request, agentapi.HeldCondition, "AwaitingApproval", reason)))
	return err
}

func (e *Enrollments) checkHeldLimits(ctx context.Context, req *csr) error {
	all, err := e.heldRequests(ctx)
	own, limit := 0, maxHeldToken
	if slices.Contains(req.Spec.Groups, expiredGroup) {
		limit = maxHeldExpired
	}
	for _, other := range all {
		if other.Spec.Username == req.Spec.Username {
			own++
		}
	}
	if len(all) >= maxHeld || own >= limit {
		return denyf("too many enrollments are held (%d, and %d of them from %s): approve or deny some, and join again",
			len(all), own, req.Spec.Username)
	}
	return err
}

// Held returns the enrollments that wait for an operator, oldest first.
func (e *Enrollments) Held(ctx context.Context) ([]agent.HeldEnrollment, error) {
	list := []agent.HeldEnrollment{}
	if len(e.Pools) == 0 {
		return list, nil
	}
	requests, err := e.heldRequests(ctx)
	if err != nil {
		return nil, err
	}
	for _, req := range requests {
		c, err := e.identify(ctx, req, client.Cached())
		if errors.As(err, new(deniedError)) {
			continue // the controller is about to deny it
		} else if err != nil {
			return nil, err
		}
		list = append(list, agent.HeldEnrollment{
			ID: req.Name, Resource: c.id.Resource, Name: c.id.Name, TokenID: c.tokenID, Returning: c.returning, Replaces: c.replaces(),
			Reason: conditionOf(req, agentapi.HeldCondition).Message, Since: req.CreationTimestamp.UTC(),
		})
	}
	slices.SortFunc(list, func(a, b agent.HeldEnrollment) int {
		return cmp.Or(a.Since.Compare(b.Since), cmp.Compare(a.Name, b.Name))
	})
	return list, nil
}

// Resolve carries out an operator's decision about a held enrollment. An enrollment that cannot be admitted is left unchanged.
func (e *Enrollments) Resolve(ctx context.Context, id string, d agent.Decision) (err error) {
	if err := validateDecision(d, agent.Admit, agent.Deny); err != nil {
		return apierrors.NewBadRequest(err.Error())
	}
	for range decideAttempts {
		if err = e.resolve(ctx, id, d); !apierrors.IsConflict(err) {
			break
		}
	}
	if errors.As(err, new(deniedError)) {
		return apierrors.NewBadRequest(fmt.Sprintf("cannot approve %s: %v", id, err))
	}
	return err
}

func (e *Enrollments) resolve(ctx context.Context, id string, d agent.Decision) error {
	notHeld := apierrors.NewNotFound(schema.GroupResource{Resource: "held enrollment"}, id)
	if len(e.Pools) == 0 || id == "" {
		return notHeld
	}
	req, err := client.For(e.Client, kind.CertificateSigningRequest).Get(ctx, "", id)
	switch {
	case apierrors.IsNotFound(err), err == nil && !isHeld(req):
		return notHeld
	case err != nil:
		return err
	case d.Verdict == agent.Deny:
		message := withReason("an operator has denied the enrollment", d.Reason)
		_, err := e.Client.Do(ctx, conditionsUpdate(withCondition(req, certificatesv1.CertificateDenied, "OperatorDenied", message)))
		return err
	}
	c, err := e.examine(ctx, req)
	if err != nil {
		return err
	}
	return e.admit(ctx, c, d, "OperatorApproved")
}
