package enrollment

import (
	"context"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"slices"
	"strings"
	"time"

	certificatesv1 "k8s.io/api/certificates/v1"
	coordinationv1 "k8s.io/api/coordination/v1"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
	"github.com/keelson-dev/keelson/internal/unit/agents/fleet"
)

const tokenUserPrefix = "system:bootstrap:"

// candidate is a machine that asks to enroll, and the objects that its admission would write.
type candidate struct {
	pool      *Pool
	request   *csr
	parsed    *x509.CertificateRequest
	id        agentapi.ID // with the proven instance if it is returning, and otherwise with the labels of its token
	returning bool
	tokenID   string // empty without a usable token
	named     bool   // the token is for this name only

	lease  *coordinationv1.Lease // of the name, or nil
	object kind.Instance         // likewise
	token  *corev1.Secret        // with this use counted; nil if there is nothing to count

	acquired *metav1.MicroTime // when it has got the name; nil means now
}

// examine returns the candidate of a request, or a deniedError if no decision could admit it.
func (e *Enrollments) examine(ctx context.Context, req *csr) (*candidate, error) {
	c, err := e.identify(ctx, req)
	if err != nil {
		return nil, err
	}
	err = c.useToken(ctx)
	if c.returning && c.pool.Enroll != nil && errors.As(err, new(deniedError)) {
		c.tokenID, err = "", nil
	}
	if err == nil {
		err = e.checkRevocation(ctx, req, c.id)
	}
	if err != nil {
		return nil, err
	}
	return c, c.checkName(ctx, e.Credentials)
}

// identify determines the requester and the current holder of the name.
func (e *Enrollments) identify(ctx context.Context, req *csr, opts ...client.Option) (*candidate, error) {
	block, _ := pem.Decode(req.Spec.Request)
	if block == nil {
		return nil, denyf("the request is not in PEM")
	}
	parsed, err := x509.ParseCertificateRequest(block.Bytes)
	if err == nil {
		err = signer{registry: e.Registry, usage: certificatesv1.UsageClientAuth}.Check(parsed, req.Spec.Usages)
	}
	if err != nil {
		return nil, deniedError(err.Error())
	}
	id, _ := agentapi.Parse(parsed.Subject.CommonName, parsed.Subject.Organization)
	c := &candidate{pool: e.Pools[id.Resource], request: req, parsed: parsed, id: id}
	if !slices.Contains(req.Spec.Groups, expiredGroup) {
		c.tokenID = strings.TrimPrefix(req.Spec.Username, tokenUserPrefix)
	}
	if c.lease, err = e.Leases().Get(ctx, agentapi.LeaseNamespace, id.Lease(), opts...); client.IgnoreNotFound(err) != nil {
		return nil, err
	}
	if c.object, err = client.For(e.Client, kind.Untyped(c.pool.Kind)).Get(ctx, "", id.Name, opts...); client.IgnoreNotFound(err) != nil {
		return nil, err
	}
	var lapsed bool
	proven := id
	proven.Instance, lapsed = e.provenInstance(req, id)
	if lapsed && c.registered() == "" { // once the record of a deletion may be gone, only the object shows that there was none
		proven.Instance = ""
	}
	switch {
	case id.Instance != agentapi.InstanceOf(parsed.PublicKey):
		return nil, denyf("the instance must be the hash of the request's key")
	case proven.Instance != "" && c.nameBelongsTo(proven):
		if c.id, c.returning = proven, true; c.lease != nil {
			c.id.Instance = fleet.Holder(c.lease) // an earlier attempt may have added labels
		}
	case proven.Instance != "" && !c.nameBelongsTo(id): // a machine that was replaced must not take the name back by itself
		return nil, displaced(agentapi.Displacement{Replaced: true},
			"another agent has joined under the name %s: to replace it, remove the subdirectory pki and use a token for it", id.Name)
	case c.tokenID == "":
		return nil, denyf("the expired certificate is revoked, too old, or not that of the agent %s: use a token", id.Name)
	}
	return c, nil
}

// registered returns the origin of the instance that has the name and its object, or "". An object that is being deleted does not count.
func (c *candidate) registered() string {
	origins := originsOf(c.object, c.lease)
	if c.object == nil || c.object.GetDeletionTimestamp() != nil || len(origins) == 0 {
		return ""
	}
	return origins[len(origins)-1]
}

// nameBelongsTo reports whether no other instance has taken the name.
func (c *candidate) nameBelongsTo(id agentapi.ID) bool {
	if c.lease != nil {
		return agentapi.ID{Instance: fleet.Holder(c.lease)}.Origin() == id.Origin()
	}
	return c.object == nil || !BelongsToAnother(c.object, id)
}

// useToken checks the candidate's token, and applies its limits.
func (c *candidate) useToken(ctx context.Context) error {
	spec, group := &c.request.Spec, agentapi.TokenGroup(c.id.Resource)
	limited := slices.Contains(spec.Groups, group+agentapi.LimitedSuffix)
	switch {
	case !limited && !slices.Contains(spec.Groups, group):
		return deniedError(needsToken(spec.Username, c.id))
	case !limited && !strings.HasPrefix(spec.Username, tokenUserPrefix): // one of the application's authenticators vouches for it
		return nil
	}
	secret, err := client.For(c.pool.Client, kind.Secret).Get(ctx, metav1.NamespaceSystem, "bootstrap-token-"+c.tokenID)
	switch {
	case apierrors.IsNotFound(err), err == nil && tokenHasEnded(secret):
		return denyf("the token %s has expired or was revoked: create another", c.tokenID)
	case err != nil || !limited:
		return err
	}
	limits, err := agentapi.LimitsOf(secret.Data)
	if err == nil {
		err = limits.Validate(c.id.Resource)
	}
	before := agentapi.TokenUses(secret.Data[agentapi.UsedKey])
	switch after := before.With(c.id); {
	case err != nil:
		return denyf("the limits of the token %s are invalid: %v", c.tokenID, err)
	case limits.Name != "" && limits.Name != c.id.Name:
		return denyf("the token %s is only for the name %s, not for %s", c.tokenID, limits.Name, c.id.Name)
	case limits.Uses == 0 || after.Count() == before.Count():
	case after.Count() > limits.Uses:
		return denyf("the token %s is used up (%d of %d uses): create another", c.tokenID, before.Count(), limits.Uses)
	default:
		c.token = secret.DeepCopy()
		c.token.Data[agentapi.UsedKey] = after
	}
	c.named = limits.Name != ""
	if !c.returning {
		c.id = c.id.Confer(limits.Labels)
	}
	return nil
}

func tokenHasEnded(secret *corev1.Secret) bool {
	expires, err := time.Parse(time.RFC3339, string(secret.Data["expiration"]))
	return secret.DeletionTimestamp != nil || (err == nil && !time.Now().Before(expires))
}

// checkName denies the name of a live agent.
func (c *candidate) checkName(ctx context.Context, credentials Credentials) (err error) {
	var taken bool
	switch {
	case !fleet.Held(c.lease):
	case !c.returning: // a claim with its own key is from an earlier attempt
		taken = fleet.Live(c.lease) || !c.nameBelongsTo(c.id)
	case fleet.Live(c.lease): // its Lease outlasts its certificate; but if that was renewed, this is a copy of an old key
		taken, err = credentials.HasValidCertificate(ctx, c.id.User())
	}
	if taken {
		return c.nameTaken(ctx)
	}
	return err
}

func (c *candidate) nameTaken(ctx context.Context) error {
	timeout, err := c.pool.TimeoutOf(ctx, c.id.Name)
	if err != nil {
		return err
	}
	if c.returning {
		return displaced(agentapi.Displacement{Timeout: timeout},
			"the name %s belongs to a live agent with a newer copy of this data directory: stop that one and wait %s", c.id.Name, timeout)
	}
	return denyf("the name %s belongs to a live agent: choose another name, use that agent's DataDir, or stop it, wait %s and "+
		"use a token for that name", c.id.Name, timeout)
}

// checkTakeover denies the name of another machine to a token that is not for that name. That machine may only be switched off, and
// would lose its units.
func (c *candidate) checkTakeover() error {
	holder := c.registered()
	free := holder == "" || holder == c.id.Origin() || fleet.Ephemeral(c.object)
	if free || c.named {
		return nil
	}
	if c.lease != nil {
		machine, used := fleet.LastMachine(c.lease)
		same := machine != "" && c.request.Annotations[agentapi.MachineAnnotation] == agentapi.MachineDigest(machine, c.id.Origin())
		if same || !used {
			return nil
		}
	}
	return denyf(`the name %[1]s belongs to another machine: choose another name, use that agent's DataDir, or replace it with a token `+
		`for that name, from "token create agent --name %[1]s" or LimitedAgentToken`, c.id.Name)
}

func (c *candidate) replaces() bool { return c.object != nil && !c.returning }

func (c *candidate) enrollment() agent.Enrollment {
	e := agent.Enrollment{Name: c.id.Name, TokenID: c.tokenID, Labels: c.id.Conferred(), Returning: c.returning}
	if c.replaces() {
		e.Replaces = c.pool.Kind.Copy(c.object)
	}
	return e
}
