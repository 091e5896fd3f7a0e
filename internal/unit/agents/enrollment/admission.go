package enrollment

import (
	"cmp"
	"context"
	"crypto/x509"
	"fmt"

	"go.uber.org/zap"
	certificatesv1 "k8s.io/api/certificates/v1"
	coordinationv1 "k8s.io/api/coordination/v1"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/telemetry/logctx"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
	"github.com/keelson-dev/keelson/internal/unit/agents/fleet"
	"github.com/keelson-dev/keelson/internal/unit/unitstate"
)

// admit approves a candidate's request, counts the use of its token, gives it the name and replaces the reserved labels, in one
// transaction. The transaction fails with a conflict if any of them has changed since it was read, so only one of several concurrent claims
// wins.
func (e *Enrollments) admit(ctx context.Context, c *candidate, d agent.Decision, approval string) error {
	if !c.returning {
		c.id = c.id.Confer(labels.Merge(c.id.Conferred(), d.Labels))
	}
	// Any client can repeat another's request, with a token that has other labels.
	if fleet.Held(c.lease) && fleet.Holder(c.lease) != c.id.Instance {
		return c.nameTaken(ctx)
	}
	if c.returning && c.object == nil && !MatchesReserved(d.Labels, c.id.Conferred()) {
		c.id = c.id.Confer(labels.Merge(c.id.Conferred(), d.Labels)) // only the certificate can carry them to its registration
	}
	serving, err := e.signServing(ctx, c)
	if err != nil {
		return err
	}
	req := c.request
	if conditionOf(req, certificatesv1.CertificateApproved) == nil {
		req = withCondition(req, certificatesv1.CertificateApproved, approval, withReason("the machine may enroll", d.Reason))
	}
	req = withCondition(req, agentapi.ServingCondition, "Issued", string(serving))
	// The reason has the instance, and the message repeats it for release 2ca0ad0b. The requester could set an annotation.
	writes := append(c.claim(d.Labels), conditionsUpdate(withCondition(req, agentapi.EnrolledCondition, c.id.Instance, c.id.Instance)))
	if c.replaces() { // first, since nothing would repeat it after the transaction
		if err := c.pool.EvictReserved(ctx, c.id); err != nil {
			return err
		}
	}
	_, err = client.Transact(context.WithValue(ctx, fleet.OwnWrite{}, true), e.Client, writes...)
	switch {
	case apierrors.IsNotFound(err) || apierrors.IsAlreadyExists(err):
		return apierrors.NewConflict(c.pool.Kind.GroupResource(), c.id.Name, err)
	case err != nil:
		return err
	case c.returning:
		e.Log.Info("admitted an agent whose certificate has expired", zap.String("user", c.id.User()), zap.String("token", c.tokenID),
			logctx.Field(ctx))
	case c.replaces():
		e.reportTakeover(ctx, c)
	}
	return nil
}

// signServing returns the certificate for agentapi.ServingCondition.
func (e *Enrollments) signServing(ctx context.Context, c *candidate) ([]byte, error) {
	req := *c.parsed
	req.Subject.Organization, req.DNSNames = c.id.Groups(), []string{agentapi.ServerName}
	cert, err := e.Authority.Sign(&req, x509.KeyUsageDigitalSignature, []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth}, e.Validity)
	if err != nil {
		return nil, err
	}
	return cert, e.checkRevocation(ctx, c.request, c.id) // a revocation just before the signature would not cover it
}

// claim returns the writes of the Lease, the object and the token. decided are the labels of the decision.
func (c *candidate) claim(decided labels.Set) (writes []*client.Request) {
	self, leases := c.pool.Client, c.pool.Leases()
	spec := coordinationv1.LeaseSpec{HolderIdentity: &c.id.Instance, AcquireTime: cmp.Or(c.acquired, new(metav1.NowMicro()))}
	switch {
	case c.lease == nil:
		meta := metav1.ObjectMeta{Namespace: agentapi.LeaseNamespace, Name: c.id.Lease()}
		writes = append(writes, leases.CreateRequest(&coordinationv1.Lease{ObjectMeta: meta, Spec: spec}))
	case !c.returning || fleet.Holder(c.lease) != c.id.Instance:
		lease := c.lease.DeepCopy()
		lease.Spec, lease.Annotations = spec, nil
		writes = append(writes, leases.UpdateRequest(lease))
	}
	if c.replaces() || (c.object != nil && len(decided) > 0) {
		obj := c.pool.Kind.Copy(c.object)
		if c.returning {
			obj.SetLabels(labels.Merge(obj.GetLabels(), decided))
		} else {
			obj.SetLabels(fleet.With(labels.Merge(agentapi.Unreserved(obj.GetLabels()), c.id.Conferred()), agentapi.ReadyLabel, "false"))
		}
		obj.SetAnnotations(fleet.With(obj.GetAnnotations(), agentapi.InstanceAnnotation, c.id.Origin()))
		obj.SetAnnotations(fleet.With(obj.GetAnnotations(), agentapi.FormerAnnotation, c.predecessors()))
		writes = append(writes, client.For(self, kind.Untyped(c.pool.Kind)).UpdateRequest(obj))
	}
	if c.token != nil {
		writes = append(writes, client.For(self, kind.Secret).UpdateRequest(c.token))
	}
	return writes
}

// reportTakeover writes its event directly, since an operator's approval may arrive at a member that runs no controllers.
func (e *Enrollments) reportTakeover(ctx context.Context, c *candidate) {
	dropped := agentapi.Reserved(c.object.GetLabels())
	if c.nameBelongsTo(c.id) && MatchesReserved(dropped, c.id.Conferred()) {
		return // it repeats its request, or an administrator has created the object for it
	}
	message := fmt.Sprintf("Another machine has taken over the name, with the token %s", c.tokenID)
	if len(dropped) > 0 {
		message += fmt.Sprintf("; it does not inherit the labels %.800s", dropped.String())
	}
	k, now := c.pool.Kind, metav1.Now()
	_, err := client.For(e.Client, kind.Event).Create(ctx, &corev1.Event{
		ObjectMeta:     metav1.ObjectMeta{Namespace: metav1.NamespaceDefault, GenerateName: "agent-replaced-"},
		InvolvedObject: corev1.ObjectReference{APIVersion: k.APIVersion(), Kind: k.Name, Name: c.id.Name, UID: c.object.GetUID()},
		Source:         corev1.EventSource{Component: "agent-controller"},
		Type:           corev1.EventTypeWarning, Reason: unitstate.ReasonReplaced, Message: message, Count: 1, FirstTimestamp: now,
		LastTimestamp: now,
	})
	e.Log.Warn("another machine has taken over an agent's name", zap.String("resource", c.id.Resource), zap.String("name", c.id.Name),
		zap.String("token", c.tokenID), zap.NamedError("eventError", err), logctx.Field(ctx))
}
