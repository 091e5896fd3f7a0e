package dns

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"

	"github.com/miekg/dns"
	"go.uber.org/zap"
	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/internal/rungroup"
)

// ErrAlreadyRun is the sentinel for a second call of Run.
var ErrAlreadyRun = errors.New("dns: Run was called before")

// Config adjusts a Server. The zero Config works.
type Config struct {
	Domain    string   // the cluster's domain; empty means cluster.local
	Addr      string   // where to listen, UDP and TCP on one port; empty means a free port of 127.0.0.1
	Upstreams []string // servers for other names, host:port, tried in order; none means such names are REFUSED
	TTL       uint32   // seconds that answers may be remembered; 0 means 5

	// ResolvConf is a file in the format of resolv.conf, such as [HostResolvConf], whose name servers are used instead of Upstreams. A change takes
	// effect within a second. Name servers that would be this server are left out. Empty means Upstreams.
	ResolvConf string

	// UpstreamTimeout bounds the exchange with one upstream; 0 means 2 s.
	UpstreamTimeout time.Duration
	// MinBuildPeriod is the least time between two builds of the records; 0 means 10 ms.
	MinBuildPeriod time.Duration
	// MaxForwarded bounds the queries that wait for upstreams at one time; more are SERVFAIL. 0 means 512.
	MaxForwarded int

	Logger *zap.Logger // nil means none
}

func (c *Config) complete() error {
	if c.Domain == "" {
		c.Domain = "cluster.local"
	}
	if _, ok := dns.IsDomainName(c.Domain); !ok {
		return fmt.Errorf("dns.Config.Domain: %q is no domain name", c.Domain)
	}
	if c.Addr == "" {
		c.Addr = "127.0.0.1:0"
	}
	if _, err := netip.ParseAddrPort(c.Addr); err != nil {
		return fmt.Errorf("dns.Config.Addr: %q: want an IP address and a port, such as 127.0.0.1:53: %w", c.Addr, err)
	}
	for _, u := range c.Upstreams {
		if _, _, err := net.SplitHostPort(u); err != nil {
			return fmt.Errorf("dns.Config.Upstreams: %q: want host:port, such as 192.0.2.1:53: %w", u, err)
		}
	}
	if c.ResolvConf != "" && len(c.Upstreams) > 0 {
		return fmt.Errorf("dns.Config: both Upstreams (%q) and ResolvConf (%q) are set: want at most one", c.Upstreams, c.ResolvConf)
	}
	if c.UpstreamTimeout < 0 || c.MinBuildPeriod < 0 || c.MaxForwarded < 0 {
		return fmt.Errorf("dns.Config: UpstreamTimeout (%s), MinBuildPeriod (%s) and MaxForwarded (%d) must not be negative", c.UpstreamTimeout, c.MinBuildPeriod, c.MaxForwarded)
	}
	if c.UpstreamTimeout == 0 {
		c.UpstreamTimeout = 2 * time.Second
	}
	if c.MinBuildPeriod == 0 {
		c.MinBuildPeriod = 10 * time.Millisecond
	}
	if c.MaxForwarded == 0 {
		c.MaxForwarded = 512
	}
	if c.Logger == nil {
		c.Logger = zap.NewNop()
	}
	return nil
}

// Server answers names of a cluster's Services. Create it with [New].
type Server struct {
	cfg       Config
	services  *controller.Informer[*corev1.Service]
	slices    *controller.Informer[*discoveryv1.EndpointSlice]
	running   atomic.Bool
	wake      chan struct{} // holds a token when something changed
	synced    chan struct{}
	records   atomic.Pointer[Records]
	upstreams *upstreams
	sockets   sockets
	forwards  chan struct{} // a token for each query that waits for an upstream

	mu    sync.Mutex
	dirty map[types.NamespacedName]struct{} // Services that changed
	built chan struct{}                     // closed, and replaced, when records change
	addr  netip.AddrPort
	bound chan struct{} // closed when addr is known
}

// New makes a server over a client. It listens when it runs.
func New(c client.Client, cfg Config) (*Server, error) {
	if c == nil {
		return nil, errors.New("dns.New: the client is nil")
	}
	if err := cfg.complete(); err != nil {
		return nil, err
	}
	s := &Server{
		cfg:       cfg,
		services:  controller.NewInformer(c, kind.Service, controller.InformerConfig{Logger: cfg.Logger}),
		slices:    controller.NewInformer(c, kind.EndpointSlice, controller.InformerConfig{Logger: cfg.Logger}),
		wake:      make(chan struct{}, 1),
		synced:    make(chan struct{}),
		forwards:  make(chan struct{}, cfg.MaxForwarded),
		upstreams: newUpstreams(&cfg),
		dirty:     map[types.NamespacedName]struct{}{},
		built:     make(chan struct{}),
		bound:     make(chan struct{}),
	}
	if err := s.slices.AddIndex(indexService, func(e *discoveryv1.EndpointSlice) []string { return []string{serviceOf(e).String()} }); err != nil {
		return nil, err
	}
	s.services.OnChange(func(before, after *corev1.Service) {
		if after == nil {
			after = before
		}
		s.touch(types.NamespacedName{Namespace: after.Namespace, Name: after.Name})
	})
	s.slices.OnChange(func(before, after *discoveryv1.EndpointSlice) {
		for _, e := range []*discoveryv1.EndpointSlice{before, after} {
			if e != nil {
				s.touch(serviceOf(e))
			}
		}
	})
	return s, nil
}

// indexService is the index of slices by the Service they belong to.
const indexService = "service"

// touch marks a Service whose names are to be made anew.
func (s *Server) touch(service types.NamespacedName) {
	s.mu.Lock()
	s.dirty[service] = struct{}{}
	s.mu.Unlock()
	rungroup.Notify(s.wake)
}

// Synced is closed when the first complete records are answered from.
func (s *Server) Synced() <-chan struct{} { return s.synced }

// Records is what names are answered from; nil before Synced.
func (s *Server) Records() *Records { return s.records.Load() }

// WaitFor waits until the records fulfil cond.
func (s *Server) WaitFor(ctx context.Context, cond func(*Records) bool) error {
	for {
		s.mu.Lock()
		built := s.built
		s.mu.Unlock()
		if r := s.records.Load(); r != nil && cond(r) {
			return nil
		}
		select {
		case <-built:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// Addr waits until the server listens and returns its address.
func (s *Server) Addr(ctx context.Context) (netip.AddrPort, error) {
	select {
	case <-s.bound:
		return s.addr, nil
	case <-ctx.Done():
		return netip.AddrPort{}, ctx.Err()
	}
}

// Run listens and answers until ctx ends, and returns nil then. If it cannot listen, it returns that error and may be called again.
func (s *Server) Run(ctx context.Context) error {
	if !s.running.CompareAndSwap(false, true) {
		return ErrAlreadyRun
	}
	pc, ln, err := listen(ctx, s.cfg.Addr)
	if err != nil {
		s.running.Store(false)
		return listenError(ctx, s.cfg.Addr, err)
	}
	defer func() { // a server that never started holds its socket all the same
		_ = pc.Close()
		_ = ln.Close()
	}()
	s.addr = pc.LocalAddr().(*net.UDPAddr).AddrPort()
	close(s.bound)

	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	handler := dns.HandlerFunc(func(w dns.ResponseWriter, req *dns.Msg) {
		if resp := s.Respond(ctx, req, false); resp != nil {
			_ = w.WriteMsg(resp)
		}
	})
	var wg sync.WaitGroup
	errs := make(chan error, 5)
	start := func(run func() error) {
		wg.Go(func() {
			if err := run(); err != nil {
				errs <- err
				cancel()
			}
		})
	}
	up, ended := make(chan struct{}), make(chan struct{})
	tcp := &dns.Server{Listener: ln, Handler: handler, MaxTCPQueries: 128, ReadTimeout: 5 * time.Second, NotifyStartedFunc: func() { close(up) }}
	start(func() error {
		defer close(ended)
		return tcp.ActivateAndServe()
	})
	start(func() error {
		<-ctx.Done()
		select {
		case <-up:
			return tcp.ShutdownContext(context.Background()) // waits for its handlers, which end with ctx
		case <-ended:
			return nil
		}
	})
	start(func() error { return s.serveUDP(ctx, pc.(*net.UDPConn)) })
	start(func() error { return s.services.Run(ctx) })
	start(func() error { return s.slices.Run(ctx) })
	if s.services.Wait(ctx) == nil && s.slices.Wait(ctx) == nil {
		s.build(ctx)
	}
	cancel()
	wg.Wait()
	close(errs)
	return <-errs
}

// build keeps the records current until ctx ends.
func (s *Server) build(ctx context.Context) {
	b := newBuilder(Zone{Domain: s.cfg.Domain, TTL: s.cfg.TTL})
	for serial := uint32(1); ; serial++ {
		s.mu.Lock()
		dirty := s.dirty
		s.dirty = map[types.NamespacedName]struct{}{}
		s.mu.Unlock()
		for key := range dirty {
			svc, _ := s.services.Get(key.Namespace, key.Name)
			b.set(key, svc, s.slices.ByIndex(indexService, key.String()))
		}
		r := b.records(serial)
		s.mu.Lock()
		s.records.Store(r)
		close(s.built)
		s.built = make(chan struct{})
		s.mu.Unlock()
		if serial == 1 {
			close(s.synced)
		}
		if !rungroup.Sleep(ctx, s.cfg.MinBuildPeriod) {
			return
		}
		select {
		case <-ctx.Done():
			return
		case <-s.wake:
		}
	}
}
