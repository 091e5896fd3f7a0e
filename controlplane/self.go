package controlplane

import (
	"net/http"

	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/internal/cluster"
)

// Self refers to a control plane that may not exist yet. It is for what is built before New, or before package cli calls that: an
// authenticator, an authorizer, an admission plugin or a gateway. Put the same Self into Config.Self.
//
// It refers to the latest control plane that was created with it, so it follows a restart in a test. The zero value is ready for
// concurrent use, and must not be copied.
type Self cluster.Self

// Client returns the administrator's client. Requests wait until the control plane exists and is ready. An admission plugin, which
// also sees the writes before that, must pass on the context that it was given.
func (s *Self) Client() client.Client { return s.ClientFor(authn.System("admin")) }

// ClientFor is like Client, but acts as a user.
func (s *Self) ClientFor(user authn.User) client.Client { return (*cluster.Self)(s).ClientFor(user) }

// Authenticate identifies the sender of a request to one of the application's own servers: by a client certificate of the cluster's CA,
// by Config.Tokens or by Config.Authenticators, which therefore must not call it. The control plane needs Listen or Listener.
func (s *Self) Authenticate(r *http.Request) (user authn.User, ok bool, err error) {
	return (*cluster.Self)(s).Authenticate(r)
}
