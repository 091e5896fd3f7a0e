package agent

import (
	"context"
	"net/http"
	"sync/atomic"
	"time"

	authenticationv1 "k8s.io/api/authentication/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/keelson-dev/keelson/internal/agentapi"
	"github.com/keelson-dev/keelson/internal/rungroup"
	"github.com/keelson-dev/keelson/internal/trust"
)

// Call describes a request that the control plane has authorized and forwarded.
type Call struct {
	User     authenticationv1.UserInfo // the caller
	Resource string                    // the String of the unit's kind, such as jobs.example.com
	UID      types.UID                 // of the unit
}

// CallOf describes a request to Config.Handler.
func CallOf(r *http.Request) Call { return Call(agentapi.CallOf(r.Header)) }

// serve serves a.handler through a tunnel, and on a.listener if there is one, until ctx is canceled.
func (a *Agent) serve(ctx context.Context) error {
	s := &server{handler: a.handler}
	defer s.awaitHandlers()
	g := rungroup.New(ctx)
	g.Go("tunnel", func(ctx context.Context) error { return a.identity.ServeTunnel(ctx, s, a.tunnelWanted) })
	if a.listener != nil {
		g.Go("listener", func(ctx context.Context) error { return a.identity.Serve(ctx, a.listener, s) })
	}
	return g.Wait()
}

// server passes the control plane's requests to a handler.
type server struct {
	handler http.Handler
	active  atomic.Int64
}

func (s *server) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if trust.RequireAPIServer(r) != nil {
		http.Error(w, "only the control plane may call an agent", http.StatusForbidden)
		return
	}
	s.active.Add(1)
	defer s.active.Add(-1)
	s.handler.ServeHTTP(w, r)
	if r.Context().Err() != nil {
		panic(http.ErrAbortHandler) // the client must not take an interrupted response for a complete one
	}
}

// awaitHandlers gives canceled handlers a second to stop their commands, before the process exits.
func (s *server) awaitHandlers() {
	for deadline := time.Now().Add(time.Second); s.active.Load() > 0 && time.Now().Before(deadline); {
		<-time.After(10 * time.Millisecond)
	}
}
