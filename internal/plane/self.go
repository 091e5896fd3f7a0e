package plane

import (
	"context"
	"fmt"
	"net/http"
	"sync"
	"sync/atomic"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/private"
)

// Self implements controlplane.Self.
type Self struct {
	core atomic.Value // a *Core; naming that type would make importers of controlplane compile the generic types in it

	mu       sync.Mutex
	attached chan struct{}        // closed by the next attach; nil while no caller waits
	metrics  *prometheus.Registry // nil until its first use
}

// attach makes s refer to a control plane. s may be nil.
func (s *Self) attach(c *Core) {
	if s == nil {
		return
	}
	c.ApplicationMetrics = s.Metrics()
	s.mu.Lock()
	defer s.mu.Unlock()
	s.core.Store(c)
	if s.attached != nil {
		close(s.attached)
		s.attached = nil
	}
}

func (s *Self) await(ctx context.Context) (*Core, error) {
	if c, ok := s.core.Load().(*Core); ok {
		return c, nil
	}
	s.mu.Lock()
	if s.attached == nil {
		s.attached = make(chan struct{})
	}
	attached := s.attached
	s.mu.Unlock()
	if s.core.Load() == nil {
		select {
		case <-attached:
		case <-ctx.Done():
			return nil, fmt.Errorf("keelson: no control plane has been created with this Config.Self: %w", ctx.Err())
		}
	}
	return s.core.Load().(*Core), nil
}

// ClientFor returns a client that acts as a user.
func (s *Self) ClientFor(user authn.User) client.Client { return &lateClient{self: s, user: user} }

// Authenticate identifies the sender of a request.
func (s *Self) Authenticate(r *http.Request) (authn.User, bool, error) {
	c, err := s.await(r.Context())
	if err == nil {
		_, err = c.credentials(r.Context())
	}
	if err == nil {
		err = private.Of(c.Server).RoutesExpired()
	}
	if err != nil {
		return authn.User{}, false, err
	}
	return c.authenticator().Authenticate(r)
}

// AuthenticateUnit returns the unit whose token a request has.
func (s *Self) AuthenticateUnit(r *http.Request, audience string) (kind.Instance, error) {
	token, ok := authn.BearerToken(r)
	if !ok {
		return nil, fmt.Errorf("%w: the request has no bearer token", authn.ErrInvalid)
	}
	c, err := s.await(r.Context())
	if err == nil {
		err = c.Ready(r.Context())
	}
	if err != nil {
		return nil, err
	}
	return c.agents.VerifyToken(r.Context(), token, audience)
}
