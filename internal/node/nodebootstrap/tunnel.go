package nodebootstrap

import (
	"context"
	"crypto/tls"
	"errors"
	"net"
	"net/http"
	"net/url"
	"slices"
	"sync"
	"time"

	"go.uber.org/zap"

	"github.com/keelson-dev/keelson/internal/certs/trust"
	"github.com/keelson-dev/keelson/internal/conn/tunnel"
	"github.com/keelson-dev/keelson/internal/rungroup"
)

const (
	readerTimeout = 10 * time.Second // for slow clients to read the remaining output of a stopping machine

	// The delay between attempts doubles from minTunnelDelay to maxTunnelDelay. Each machine waits between half and all of it.
	minTunnelDelay = 250 * time.Millisecond
	maxTunnelDelay = 4 * time.Second
	rejectedDelay  = time.Minute
)

// Serve serves HTTPS with the serving certificate until ctx is canceled.
func (id *Identity) Serve(ctx context.Context, l net.Listener, handler http.Handler) error {
	server := &http.Server{Handler: handler, ReadHeaderTimeout: 10 * time.Second, ErrorLog: zap.NewStdLog(id.cfg.Logger)}
	return rungroup.Serve(ctx, server, tls.NewListener(l, id.ServerTLS()), time.Second)
}

// ServeTunnel is like Serve, through the tunnels of opener. If opener is nil, it keeps one tunnel open. When ctx is canceled, it first lets
// slow clients catch up, since a log may be gone with its machine.
func (id *Identity) ServeTunnel(ctx context.Context, handler http.Handler, opener *tunnel.Opener) error {
	var wg sync.WaitGroup
	defer wg.Wait()
	serving, cancel := context.WithCancel(context.WithoutCancel(ctx)) // requests in flight need the tunnel to finish
	defer cancel()
	listener := tunnel.NewListener()
	if opener == nil {
		wg.Go(func() { id.keepTunnel(serving, listener) })
	} else {
		wg.Go(func() { opener.Run(serving, listener) })
	}
	accepting, stop := context.WithCancel(serving)
	defer stop()
	defer context.AfterFunc(ctx, func() {
		awaitReaders(accepting, listener)
		stop()
	})()
	return id.Serve(accepting, listener, handler)
}

func awaitReaders(ctx context.Context, listener *tunnel.Listener) {
	ctx, cancel := context.WithTimeout(ctx, readerTimeout)
	defer cancel()
	listener.AwaitReaders(ctx)
}

func (id *Identity) keepTunnel(ctx context.Context, listener *tunnel.Listener) {
	var logged time.Time
	for delay := minTunnelDelay; ; delay = min(2*delay, maxTunnelDelay) {
		conn, err := id.openTunnel(ctx)
		switch {
		case err == nil:
			opened := time.Now()
			listener.Serve(ctx, conn)
			if time.Since(opened) > maxTunnelDelay {
				delay = minTunnelDelay
			}
		case errors.Is(err, tunnel.ErrRejected):
			delay = rejectedDelay
		default:
			id.checkServer(ctx)
		}
		if err != nil && ctx.Err() == nil && time.Since(logged) > 10*time.Minute {
			id.cfg.Logger.Info("cannot open a tunnel; meanwhile, logs and exec need a route to this machine", zap.Error(err))
			logged = time.Now()
		}
		if !rungroup.Sleep(ctx, id.Stagger(delay)) {
			return
		}
	}
}

// NewOpener returns the Opener of an agent's tunnels. serving is tunnel.Agent.Serving.
func (id *Identity) NewOpener(serving func() bool) *tunnel.Opener {
	failures := rungroup.NewFailures(id.cfg.Logger)
	return tunnel.NewOpener(tunnel.Agent{
		Current: id.Client.Server, Servers: id.knownServers, Direct: id.isDirect, Connect: id.connectTunnel, Serving: serving,
		Spread: func(d time.Duration) time.Duration { return d * time.Duration(id.spread(1000)) / 1000 },
		Report: func(err error) { failures.Report("tunnel", err) },
	})
}

// isDirect reports whether a server is one member's own address. If all members publish the same one, it is a load balancer's.
func (id *Identity) isDirect(server string) bool {
	published := slices.Compact(id.savedServers())
	if len(published) == 0 { // members on loopback publish no address
		published = id.cfg.Servers
	}
	return len(published) > 1 && slices.Contains(published, server)
}

// knownServers returns each configured and discovered server once.
func (id *Identity) knownServers() (all []string) {
	for _, server := range id.ordered(id.savedServers()) {
		if !slices.Contains(all, server) {
			all = append(all, server)
		}
	}
	return all
}

// openTunnel connects to the control plane that the client uses. The tunnel has its own connection, so that its traffic never
// queues in front of a heartbeat.
func (id *Identity) openTunnel(ctx context.Context) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, tunnel.OpenTimeout)
	defer cancel()
	server, err := url.Parse(id.Client.Server())
	if err != nil {
		return nil, err
	}
	conn, err := id.connectTunnel(ctx, server)
	if err != nil {
		return nil, err
	}
	return tunnel.Open(ctx, conn, server)
}

func (id *Identity) connectTunnel(ctx context.Context, server *url.URL) (net.Conn, error) {
	conn, err := id.Dial(ctx, "tcp", addressOf(server))
	if err != nil {
		return nil, err
	}
	cfg := &tls.Config{
		ServerName: trust.ServerName, InsecureSkipVerify: true, VerifyConnection: id.verifyServer, NextProtos: []string{"http/1.1"},
		GetClientCertificate: func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return id.own.Certificate() },
	}
	return tls.Client(conn, cfg), nil
}

// checkServer sends a request, which moves the client to another control plane if its current one has failed.
func (id *Identity) checkServer(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, tunnel.OpenTimeout)
	defer cancel()
	_, _ = Servers(ctx, id.Client)
}
