package gateway

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/app"
	"github.com/keelson-dev/keelson/internal/assembly"
	"github.com/keelson-dev/keelson/internal/conn/shares"
	"github.com/keelson-dev/keelson/internal/rungroup"
)

const (
	// startGrace is how long after its creation a server lets requests wait for its caches, so that an ordinary start fails none.
	startGrace = 2 * time.Second

	contactTimeout   = 10 * time.Second
	defaultStopDelay = 5 * time.Second
)

// Server runs the gateway of an application: its listeners, its certificate and the caches of its route. It is safe for concurrent use.
//
// A client has 30 s for the TLS handshake and for a request's headers, and an idle connection is closed after two minutes. A request's
// body and a response may take any time, unless the body stalls: see [ServerConfig] for that limit, and those on connections and headers.
type Server struct {
	cfg         ServerConfig
	domain      domain
	certificate *certificateFiles // may be nil
	handshakes  handshakeResults
	gateway     *Gateway
	handler     func() http.Handler // calls the functions of Wrap the first time
	failures    *rungroup.Failures
	reads       cachingClient
	units       *kind.Kind
	created     time.Time

	// These are closed in this order, but a server can stop without having been synced or ready.
	synced, ready, stopping chan struct{}

	started atomic.Bool
	probed  atomic.Bool // /readyz has been requested
}

// NewServer creates the server of the [Definition] in an application's parts. c is the client of a control plane in this process, or of
// a remote one. NewServer reads the certificate's files, but opens no listener, makes no request and calls no function of the parts.
func NewServer(c client.Client, parts app.Parts, cfg ServerConfig) (*Server, error) {
	plan := assembly.Collect(parts)
	if err := plan.Err(); err != nil {
		return nil, fmt.Errorf("gateway: %w", err)
	}
	if plan.Gateway == nil {
		return nil, errors.New("gateway: the parts have no gateway: add gateway.Define")
	}
	err := cfg.complete()
	if err != nil {
		return nil, err
	}
	cfg.Sets = cmp.Or(cfg.Sets, plan.SetsOf(plan.Gateway.Units))
	s := &Server{cfg: cfg, created: time.Now(), synced: make(chan struct{}), ready: make(chan struct{}), stopping: make(chan struct{})}
	s.failures = rungroup.NewFailures(cfg.Logger)
	if s.domain, err = parseDomain(cfg.Domain); err != nil {
		return nil, err
	}
	if cfg.CertFile != "" {
		if s.certificate, err = loadCertificate(cfg.CertFile, cfg.KeyFile, s.domain, cfg.Logger); err != nil {
			return nil, err
		}
	}
	if err := s.assemble(c, plan.Gateway); err != nil {
		return nil, err
	}
	return s, nil
}

// assemble creates the gateway, the informers, and the handler that combines the application's functions.
func (s *Server) assemble(c client.Client, part *assembly.Gateway) (err error) {
	own, ownClient := part.Handlers.(handlers), c
	route := func(r *http.Request) (Target, error) { return own.route(r, ownClient) }
	if s.gateway, err = New(c, part.Units, route, s.cfg.Config); err != nil {
		return err
	}
	s.reads.Client, s.units = c, part.Units
	for _, read := range part.Reads {
		s.reads.caches = append(s.reads.caches, newCaches(c, read, s.cfg.Logger)...)
	}
	if len(s.reads.caches) > 0 {
		ownClient = &s.reads
	}
	var handler http.Handler = s.gateway
	if len(own.api) > 0 {
		if handler, err = s.withAPI(own.api, ownClient); err != nil {
			return err
		}
	}
	s.handler = sync.OnceValue(func() http.Handler {
		for _, wrap := range slices.Backward(own.wrappers) {
			handler = wrap(handler, ownClient)
		}
		return handler
	})
	return nil
}

// Run serves until ctx is canceled, and then shuts down gracefully: /readyz fails, after StopDelay the server accepts no more connections,
// and requests have StopTimeout to finish. WebSockets and other upgraded connections delay nothing, and are closed last. A handler that
// ignores the cancellation of its request gets one more second, and is then left running.
//
// It returns nil after that, or an error if an address cannot be served. It can be called once. Keep the client working until it returns.
func (s *Server) Run(ctx context.Context) error {
	if s.started.Swap(true) {
		return errors.New("gateway: Run was called before")
	}
	defer s.gateway.Close()
	markStopping := sync.OnceFunc(func() { close(s.stopping) })
	defer markStopping()
	s.handler()
	if s.certificate != nil && s.cfg.Metrics != nil {
		unregister, err := s.certificate.register(s.cfg.Metrics)
		if err != nil {
			return err
		}
		defer unregister()
	}

	// All of this outlives ctx, since the last requests need it.
	background := rungroup.New(context.WithoutCancel(ctx))
	public, private, err := s.listen(ctx)
	if err != nil {
		return errors.Join(err, background.Stop())
	}
	for _, l := range slices.Concat(public, private) {
		background.Go("gateway: serve "+l.socket.Addr().String(), l.serve)
	}
	for _, cached := range s.reads.caches {
		background.Go("gateway: watch "+cached.kind.Name, cached.Run)
	}
	var tasks sync.WaitGroup
	defer tasks.Wait()
	tasks.Go(func() { s.becomeReady(background.Context()) })
	tasks.Go(func() { s.monitorAccess(background.Context()) })
	if s.certificate != nil {
		tasks.Go(func() { s.certificate.run(background.Context()) })
	}
	if s.certificate != nil || s.cfg.TLS != nil {
		tasks.Go(func() { s.reportCertificates(background.Context()) })
	}

	select {
	case <-ctx.Done():
	case <-background.Context().Done():
	}
	markStopping()
	for _, l := range public {
		l.stopping.Store(true)
	}
	if s.cfg.StopDelay != 0 || s.probed.Load() {
		rungroup.Sleep(background.Context(), cmp.Or(s.cfg.StopDelay, defaultStopDelay))
	}
	var draining sync.WaitGroup
	for _, l := range public {
		draining.Go(func() { l.drain(s.cfg.StopTimeout) })
	}
	draining.Wait()
	return background.Stop()
}

// listen opens all addresses or none. The public ones are drained at a stop, while the private ones keep reporting.
func (s *Server) listen(ctx context.Context) (public, private []*listener, err error) {
	open := func(purpose, address string, limits shares.PublicConfig) *listener {
		if address == "" || err != nil {
			return nil
		}
		socket, listenErr := s.cfg.Listen(ctx, address)
		if listenErr != nil {
			err = fmt.Errorf("gateway: cannot serve %s at %q, want a free HOST:PORT of this machine: %w", purpose, address, listenErr)
			return nil
		}
		return newListener(socket, limits, s.cfg.StallTimeout, s.cfg.Logger)
	}
	if l := open("clients", s.cfg.Address, s.cfg.mainLimits()); l != nil {
		l.handler, l.server.TLSConfig = s, s.tlsConfig(l.log)
		public = append(public, l)
	}
	if l := open("the redirect", s.cfg.RedirectAddress, s.cfg.sideLimits()); l != nil {
		l.handler = s.redirect(public[0].socket.Addr())
		if s.cfg.WrapRedirect != nil {
			l.handler = s.cfg.WrapRedirect(l.handler)
		}
		l.limitRequests()
		public = append(public, l)
	}
	if l := open("metrics", s.cfg.MetricsAddress, s.cfg.sideLimits()); l != nil {
		l.handler = s.monitoring()
		l.limitRequests()
		private = append(private, l)
	}
	if err != nil {
		for _, l := range public {
			_ = l.socket.Close() // it has served nothing
		}
	}
	return public, private, err
}

// tlsConfig returns nil for a server without TLS.
func (s *Server) tlsConfig(log *zap.Logger) *tls.Config {
	cfg := s.cfg.TLS.Clone()
	if s.certificate != nil {
		cfg = cmp.Or(cfg, &tls.Config{})
		cfg.GetCertificate = s.certificate.get
	} else if cfg != nil && cfg.GetCertificate != nil {
		get := cfg.GetCertificate
		cfg.GetCertificate = func(hello *tls.ClientHelloInfo) (*tls.Certificate, error) {
			cert, err := get(hello)
			s.handshakes.note(hello, s.domain, cert, err)
			if err != nil {
				log.Warn("cannot get a TLS certificate", zap.String("host", hello.ServerName), zap.Error(err))
			}
			return cert, err
		}
	}
	if cfg != nil && cfg.GetConfigForClient != nil {
		choose := cfg.GetConfigForClient
		cfg.GetConfigForClient = func(hello *tls.ClientHelloInfo) (*tls.Config, error) {
			chosen, err := choose(hello)
			if err != nil {
				log.Warn("cannot get the TLS settings for a client", zap.String("host", hello.ServerName), zap.Error(err))
			}
			return inherit(chosen, cfg), err
		}
	}
	return cfg
}

// inherit completes a result of GetConfigForClient, which replaces all of the server's settings. It returns nil for nil.
func inherit(chosen, server *tls.Config) *tls.Config {
	if chosen == nil {
		return nil
	}
	cfg := chosen.Clone()
	if cfg.GetCertificate == nil && len(cfg.Certificates) == 0 {
		cfg.GetCertificate, cfg.Certificates = server.GetCertificate, server.Certificates
	}
	if len(cfg.NextProtos) == 0 {
		cfg.NextProtos = []string{"h2", "http/1.1"}
	}
	return cfg
}

// ServeHTTP serves a request as if it had arrived at Address. It requires Run, which does not wait for such requests when it stops.
func (s *Server) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if s.domain.name != "" {
		subdomain, contained := s.domain.locate(r.Host)
		if !contained {
			s.gateway.refuse(w, r, errOtherHost)
			return
		}
		r = r.WithContext(context.WithValue(r.Context(), subdomainKey{}, subdomain))
	}
	if !rungroup.IsClosed(s.synced) && !s.awaitCaches() {
		s.gateway.reporter.count(true)
		s.gateway.refuse(w, r, errNoAPI) // the route would wait for the API
		return
	}
	s.handler().ServeHTTP(w, r)
}

func (s *Server) awaitCaches() bool {
	grace := time.NewTimer(time.Until(s.created.Add(startGrace)))
	defer grace.Stop()
	select {
	case <-s.synced:
	case <-grace.C:
	}
	return len(s.reads.caches) == 0 || rungroup.IsClosed(s.synced)
}
