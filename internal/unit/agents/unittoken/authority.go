package unittoken

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/authn/serviceaccount"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/collection/syncmap"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
	"github.com/keelson-dev/keelson/internal/unit/agents/fleet"
	"github.com/keelson-dev/keelson/internal/unit/unitstate"
	"github.com/keelson-dev/keelson/internal/unit/unitstatus"
)

// confirmTimeout limits the wait for a quorum that is needed to confirm a rejection.
const confirmTimeout = 5 * time.Second

// Authority issues and verifies tokens on one member. It is safe for concurrent use once its fields are set.
type Authority struct {
	*fleet.Member
	Kinds       []*fleet.Declared
	Keys        Keys
	Revocations Revocations
	Quorum      func() context.Context // the result is canceled while there is no quorum

	privateKeys syncmap.Map // a crypto.Signer by ID
}

// Keys are the signing keys, newest first. Read creates the first one, and Known does not.
type Keys interface {
	Read(context.Context) ([]serviceaccount.Key, error)
	Known(context.Context) ([]serviceaccount.Key, error)
}

// Revocations holds the revocations of agents' certificates.
type Revocations interface {
	RevokedAt(user string) int64
	Revoked(authn.User) bool
	CheckEnrollment(agentapi.ID) error
}

// KeyVersion returns a short value that changes with the signing key, or "".
func (a *Authority) KeyVersion(ctx context.Context) string {
	if keys, err := a.Keys.Known(ctx); err == nil && len(keys) > 0 {
		return keys[0].ID()[:8]
	}
	return ""
}

// Issue returns the tokens of a binding, if it is the unit's current binding and the user is its agent.
func (a *Authority) Issue(ctx context.Context, d *fleet.Declared, unit kind.Instance, binding string, user authn.User,
) (*agentapi.UnitTokens, error) {
	id, _ := agentapi.Parse(user.Name, user.Groups)
	c := claims{
		Issuer: issuer, Binding: binding, Resource: d.Units.String(), Namespace: unit.GetNamespace(), Name: unit.GetName(),
		Revision: a.Store.Position().Revision, Instance: id.Instance, RevokedAt: a.Revocations.RevokedAt(user.Name),
	}
	// Revoked is called after RevokedAt, or a request in flight could get tokens that outlive its revocation.
	if id.Resource != d.Resource || id.Name != d.Status(unit).Agent || a.Revocations.Revoked(user) {
		return nil, invalid("only the unit's agent may get its tokens")
	}
	if err := a.checkBinding(ctx, d, unit, &c); err != nil {
		return nil, err
	}
	keys, err := a.Keys.Read(ctx)
	if err != nil {
		return nil, err
	}
	audiences := unitstatus.Extended(d.Status(unit)).Tokens
	version := fmt.Sprintf("%s %s %d %s", keys[0].ID(), c.Instance, c.RevokedAt, audiences)
	issued := &agentapi.UnitTokens{Version: version, Tokens: map[string]string{}}
	for _, c.Audience = range audiences {
		if issued.Tokens[c.Audience], err = a.sign(keys[0], c); err != nil {
			return nil, err
		}
	}
	return issued, nil
}

// Verify returns a copy of a token's unit, with its kind. A rejection wraps authn.ErrInvalid. The caches suffice to accept a token. Since
// they may be behind, a rejection that depends on them is confirmed, if there is a quorum.
func (a *Authority) Verify(ctx context.Context, token, audience string) (kind.Instance, error) {
	ctx, cancel := context.WithTimeout(ctx, confirmTimeout)
	defer cancel()
	noQuorum := context.Cause(a.Quorum())
	c, err := a.read(ctx, token, audience)
	if errors.Is(err, errUnknownKey) {
		if noQuorum != nil {
			return nil, noQuorum
		}
		if _, err = a.Store.Revision(ctx); err == nil {
			c, err = a.read(ctx, token, audience)
		}
	}
	if err != nil {
		return nil, err
	}
	switch unit, err := a.unitOf(ctx, c, client.Cached()); {
	case !errors.Is(err, authn.ErrInvalid):
		return unit, err
	case noQuorum == nil:
		return a.unitOf(ctx, c)
	case a.Store.Position().Revision < c.Revision:
		return nil, noQuorum
	default:
		return nil, err
	}
}

func (a *Authority) unitOf(ctx context.Context, c *claims, opts ...client.Option) (kind.Instance, error) {
	at := slices.IndexFunc(a.Kinds, func(d *fleet.Declared) bool { return d.Units.String() == c.Resource })
	if at < 0 {
		return nil, invalid("%s are no longer in Agents.Runs", c.Resource)
	}
	d := a.Kinds[at]
	unit, err := client.For(a.Client, kind.Untyped(d.Units)).Get(ctx, c.Namespace, c.Name, opts...)
	if apierrors.IsNotFound(err) {
		return nil, errUnbound
	}
	if err != nil {
		return nil, err
	}
	if err := a.checkBinding(ctx, d, unit, c, opts...); err != nil {
		return nil, err
	}
	if !slices.Contains(unitstatus.Extended(d.Status(unit)).Tokens, c.Audience) {
		return nil, invalid("the unit no longer needs a token for %s", c.Audience)
	}
	unit = d.Units.Copy(unit)
	d.Units.Stamp(unit)
	return unit, nil
}

var errUnbound = invalid("the unit's binding has ended")

// checkBinding fails unless the binding in the claims is still in effect, which includes its grace period, and still belongs to their
// agent.
func (a *Authority) checkBinding(ctx context.Context, d *fleet.Declared, unit kind.Instance, c *claims, opts ...client.Option) error {
	s := d.Status(unit)
	if agentapi.BindingID(unit.GetUID(), s.Fence) != c.Binding || !unitstatus.Is(s, unitstate.OnAgent) {
		return errUnbound
	}
	id := agentapi.ID{Resource: d.Resource, Name: s.Agent, Instance: c.Instance}
	if a.Revocations.RevokedAt(id.User()) > c.RevokedAt {
		return invalid("the unit's agent was revoked")
	}
	if err := a.Revocations.CheckEnrollment(id); err != nil {
		return err
	}
	lease, err := a.Leases().Get(ctx, agentapi.LeaseNamespace, id.Lease(), opts...)
	if err != nil {
		return client.IgnoreNotFound(err) // the agent restores a deleted Lease
	}
	if fleet.Holder(lease) != c.Instance || fleet.BoundToPredecessor(lease, s.Fence) {
		return invalid("the unit's agent was replaced")
	}
	return nil
}
