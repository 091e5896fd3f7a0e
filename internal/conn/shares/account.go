package shares

import (
	"context"
	"fmt"
	"path"
	"strings"

	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/internal/conn/streamlimit"
	"github.com/keelson-dev/keelson/internal/conn/wellknown"
)

// Class decides from which pools an account is served.
type Class int

const (
	// Tenant is any user without another class.
	Tenant Class = iota
	// Machine is a node or an agent. Their streams have a pool of their own.
	Machine
	// Administrator is a member of system:masters. Only its streams are limited, and they displace those of others.
	Administrator
)

// Account is the party that is charged for a request.
type Account struct {
	Name  string // as messages show it
	Class Class
}

// AccountOf returns the account of a user. The ServiceAccounts of a namespace share one account, because a tenant can create any number of
// them. So do its units. Those of kube-system, which belong to the cluster's own components, have one each.
func AccountOf(user authn.User) Account {
	a := Account{Name: `user "` + user.Name + `"`}
	rest, serviceAccount := strings.CutPrefix(user.Name, "system:serviceaccount:")
	namespace, _, _ := strings.Cut(rest, ":")
	unitNamespace, unit := wellknown.UnitNamespace(user.Name)
	switch {
	case user.In(authn.GroupMasters):
		a.Class = Administrator
	case user.In(authn.GroupNodes), strings.HasPrefix(user.Name, wellknown.AgentUserPrefix):
		a.Class = Machine
	case serviceAccount && namespace != "kube-system":
		a.Name = `the ServiceAccounts of namespace "` + namespace + `"`
	case unit:
		a.Name = `the units of namespace "` + unitNamespace + `"`
	}
	return a
}

// WithStream returns the context for a user's stream to the machine that runs an object. It decides the user's share of those streams.
func WithStream(ctx context.Context, user authn.User, resource, namespace, name string) context.Context {
	account := AccountOf(user)
	unit := fmt.Sprintf("%s %q", resource, path.Join(namespace, name))
	claim := streamlimit.Claim{User: account.Name, Share: streamlimit.PerUser, Unit: unit}
	if account.Class == Administrator {
		claim.Share = streamlimit.PerAdministrator
	}
	return streamlimit.WithClaim(ctx, claim)
}

// IsGateway reports whether a user's dials are those of a gateway.
func IsGateway(user authn.User) bool {
	return user.In(wellknown.GatewayGroup) || user.In(authn.GroupMasters)
}

// AsGateway raises the share in a context from WithStream to that of a user who dials for many clients.
func AsGateway(ctx context.Context) context.Context {
	claim := streamlimit.ClaimOf(ctx)
	claim.Share = streamlimit.PerGateway
	return streamlimit.WithClaim(ctx, claim)
}

// limitError returns the error for an account that cannot have more of a pool. The caller holds mu.
func (b *Budget) limitError(p *pool, a Account) error {
	what, remedy := "watches and streams", "close some, share them between informers, or give the control plane more memory"
	switch p {
	case b.requests:
		what, remedy = "requests in flight", "send fewer at once, or give the control plane more memory"
	case b.gatewayDials:
		what, remedy = "connections to units", "give the control plane more memory"
	case b.connections:
		what, remedy = "connections", "close some, use HTTP/2, or raise the control plane's MaxConnections and its limit on open files"
	}
	held := 0
	if own := p.accounts[a.Name]; own != nil {
		held = own.charges.Len()
	}
	return fmt.Errorf("too many %s for %s (%d open; this server's limit is %d%% used): %s", what, a.Name, held, 100*p.used/p.limit, remedy)
}
