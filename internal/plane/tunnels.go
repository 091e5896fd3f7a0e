package plane

import (
	"context"
	"net/http"
	"slices"
	"strings"

	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/internal/conn/shares"
	"github.com/keelson-dev/keelson/internal/conn/tunnel"
	"github.com/keelson-dev/keelson/internal/plane/clusterpki"
	"github.com/keelson-dev/keelson/internal/rungroup"
)

// newHub leaves half of the connections to the API, so that tunnels cannot lock its clients out.
func (c *Core) newHub() *tunnel.Hub {
	members := tunnel.Members{
		Self: c.Store.Name, Others: c.otherMembers, HasLeader: c.Store.HasLeader, Dial: c.Store.DialMember, Accept: c.Store.AcceptMember,
		Serve: c.serveMember,
	}
	return tunnel.NewHub(members, c.maxConnections()/2)
}

func (c *Core) otherMembers() (names []string) {
	self := c.Store.Name()
	if self == "" {
		return nil
	}
	status, _ := c.Store.Status(context.Background()) // fails only with its context
	for _, m := range status.Members {
		if m.Name != self {
			names = append(names, m.Name)
		}
	}
	return names
}

// withTunnels adds the tunnels of agents and nodes to the API. The client certificate alone decides whose tunnel it is. Wrap the
// result with withCertificates, which closes a tunnel when that certificate is revoked.
func (c *Core) withTunnels(api http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path != tunnel.Path && r.URL.Path != tunnel.AgentPath {
			api.ServeHTTP(w, r)
			return
		}
		user, ok, err := c.Credentials.Authenticator().Authenticate(r)
		if err != nil || !ok {
			http.Error(w, "a tunnel needs a valid client certificate", http.StatusUnauthorized)
			return
		}
		owner, ok := c.tunnelOwner(user)
		if !ok {
			http.Error(w, "only agents and nodes can open a tunnel", http.StatusForbidden)
			return
		}
		if err := shares.Take(r.Context()).Admit(shares.AccountOf(user), shares.Watch); err != nil {
			w.Header().Set("Retry-After", "1")
			http.Error(w, err.Error(), http.StatusTooManyRequests)
			return
		}
		c.Tunnels.Serve(w, r, owner)
	})
}

func (c *Core) tunnelOwner(user authn.User) (tunnel.Owner, bool) {
	if strings.HasPrefix(user.Name, clusterpki.NodeUserPrefix) && slices.Contains(user.Groups, authn.GroupNodes) {
		return tunnel.Owner{Key: user.Name, Replaced: func(context.Context) bool { return false }}, true
	}
	return c.agents.TunnelOwner(user)
}

// serveMember serves the requests of the other members, which the store has authenticated.
func (c *Core) serveMember(w http.ResponseWriter, r *http.Request) {
	if !rungroup.IsClosed(c.ready) {
		w.WriteHeader(http.StatusServiceUnavailable)
		return
	}
	c.peers.ServeHTTP(w, r)
}
