package controlplane

import (
	"net/http"

	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/plane"
)

// Self refers to a control plane that may not exist yet. It is for components that are built before New is called, by the application or by
// package cli: an authenticator, an authorizer, an admission plugin or a gateway. Put the same Self into Config.Self.
//
// It refers to the latest control plane that was created with it, so it follows a restart in a test. The zero value is ready for
// concurrent use, and must not be copied.
type Self plane.Self

// Client returns the administrator's client. Requests wait until the control plane exists and is ready. An admission plugin, which
// also sees the writes before that, must pass on the context that it was given.
func (s *Self) Client() client.Client { return s.ClientFor(authn.System("admin")) }

// ClientFor is like Client, but acts as a user.
func (s *Self) ClientFor(user authn.User) client.Client { return (*plane.Self)(s).ClientFor(user) }

// Authenticate identifies the sender of a request to one of the application's own servers: by a client certificate of the cluster's CA,
// by Config.Tokens or by Config.Authenticators, which therefore must not call it. The control plane needs Listen or Listener.
//
// Without a quorum, the member uses its last known state, and does not see new revocations. It returns a 503 status after
// Agents.ServeWithoutQuorum, or after Agents.Timeout (40 s) if no Agents have Runs.
func (s *Self) Authenticate(r *http.Request) (user authn.User, ok bool, err error) {
	return (*plane.Self)(s).Authenticate(r)
}

// AuthenticateUnit returns a copy of the unit whose bearer token for an audience is in a request: see agent.Needs.Tokens. The unit has the
// Go type and the kind that are in Agents.Runs. The error wraps authn.ErrInvalid if the request has no such token, or its binding has
// ended. After any other error the sender should retry.
//
// A token is accepted from this member's caches, which can be a moment behind. Without a quorum, the member uses its last known state for
// as long as Agents.ServeWithoutQuorum allows, but at most for Agents.Timeout for a Move unit that is not pinned, and for that and the
// grace period for an Exclusive unit. So a token does not replace agent.UnitStatus.Fence.
func (s *Self) AuthenticateUnit(r *http.Request, audience string) (kind.Instance, error) {
	return (*plane.Self)(s).AuthenticateUnit(r, audience)
}
