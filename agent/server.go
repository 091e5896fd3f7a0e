package agent

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"path/filepath"
	"strconv"
	"sync/atomic"
	"time"

	"go.uber.org/zap"
	authenticationv1 "k8s.io/api/authentication/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/keelson-dev/keelson/internal/certs/trust"
	"github.com/keelson-dev/keelson/internal/conn/streammemory"
	"github.com/keelson-dev/keelson/internal/node/nodebootstrap"
	"github.com/keelson-dev/keelson/internal/rungroup"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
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
	s := &server{handler: a.metrics.before(a.handler), quorum: &a.access.quorum, limit: int64(streammemory.Current().Machine)}
	defer s.awaitHandlers()
	g := rungroup.New(ctx)
	g.Go("tunnel", func(ctx context.Context) error { return a.identity.ServeTunnel(ctx, s, a.access.tunnels) })
	if a.listener != nil {
		g.Go("listener", func(ctx context.Context) error { return a.identity.Serve(ctx, a.listener, s) })
	}
	return g.Wait()
}

// server passes the control plane's requests to a handler.
type server struct {
	handler http.Handler
	quorum  *quorumCheck
	active  atomic.Int64
	limit   int64 // of active; tunnels have the same limit, but do not count direct connections
}

func (s *server) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if trust.RequireAPIServer(r) != nil {
		http.Error(w, "only the control plane may call an agent", http.StatusForbidden)
		return
	}
	if s.quorum.rejects(r) {
		http.Error(w, "the agent has a quorum", agentapi.StatusHasQuorum)
		return
	}
	if r.URL.Path == agentapi.QuorumPath { // it was canceled
		return
	}
	defer s.active.Add(-1)
	if s.active.Add(1) > s.limit {
		http.Error(w, fmt.Sprintf("too many streams: the machine's memory allows %d", s.limit), http.StatusTooManyRequests)
		return
	}
	s.handler.ServeHTTP(w, r)
	if r.Context().Err() != nil {
		panic(http.ErrAbortHandler) // the client must not mistake an interrupted response for a complete one
	}
}

// awaitHandlers gives canceled handlers a second to stop their commands, before the process exits.
func (s *server) awaitHandlers() {
	for deadline := time.Now().Add(time.Second); s.active.Load() > 0 && time.Now().Before(deadline); {
		<-time.After(10 * time.Millisecond)
	}
}

var errNoAddress = errors.New("cannot detect this machine's address, so specify it")

// listenIfRoutable is listen, except that an agent that must start before its network does is reachable only through its tunnel.
func (a *Agent) listenIfRoutable(ctx context.Context) error {
	err := a.listen(ctx)
	if errors.Is(err, errNoAddress) && (nodebootstrap.Retries(ctx) || nodebootstrap.Joined(filepath.Join(a.cfg.DataDir, "pki"))) {
		a.cfg.Logger.Warn("the agent advertises no address; the control plane reaches it through its tunnel", zap.Error(err))
		return nil
	}
	return err
}

// listen opens the listener and finds the address to advertise.
func (a *Agent) listen(ctx context.Context) (err error) {
	if a.listener == nil {
		address := a.cfg.Listen
		if address == "" {
			if address, err = a.sourceAddress(ctx, 0); err != nil {
				return err
			}
		}
		var lc net.ListenConfig
		if a.listener, err = lc.Listen(ctx, "tcp", address); err != nil {
			return err
		}
	}
	a.address = a.listener.Addr().String()
	at, err := netip.ParseAddrPort(a.address)
	if err == nil && at.Addr().IsUnspecified() {
		a.address, err = a.sourceAddress(ctx, at.Port())
	}
	if err != nil {
		return err
	}
	return agentapi.ValidateAddress(a.address)
}

func (a *Agent) sourceAddress(ctx context.Context, port uint16) (string, error) {
	ip, err := nodebootstrap.SourceIP(ctx, a.cfg.Servers[0])
	if err != nil {
		return "", fmt.Errorf("%w: %w", errNoAddress, err)
	}
	return net.JoinHostPort(ip, strconv.Itoa(int(port))), nil
}
