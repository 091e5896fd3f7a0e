package gatewaysite

import (
	"bytes"
	"context"
	"net/http"
	"net/http/httputil"
	"net/url"
	"sync"
	"time"
)

// RequestCallers is the number of concurrent requests for which connections are kept.
const RequestCallers = 32

// Requests has a function for each way to a unit that is awake. Each sends one request.
type Requests struct {
	ToUnit, ToSet, ToSetHTTP2 func(context.Context) error // through a gateway and a tunnel
	ReverseProxy              func(context.Context) error // through an httputil.ReverseProxy, to the unit's address
}

// AddServers creates a unit and a set that stay awake, and waits until they are ready.
func (s *Site) AddServers(ctx context.Context) (Requests, error) {
	const name = "awake"
	if err := s.create(ctx, name, false); err != nil {
		return Requests{}, err
	}
	unit, err := s.awaitReady(ctx, name)
	if err == nil {
		err = s.get(ctx, s.gateway, name) // unlike the ReverseProxy, it waits until the unit listens
	}
	if err != nil {
		return Requests{}, err
	}
	reverse, err := s.startReverseProxy(unit.Status.Address("http"))
	if err != nil {
		return Requests{}, err
	}
	return Requests{
		ToUnit:       func(ctx context.Context) error { return s.get(ctx, s.gateway, name) },
		ToSet:        func(ctx context.Context) error { return s.get(ctx, s.gateway, setName) },
		ToSetHTTP2:   s.postToSet,
		ReverseProxy: func(ctx context.Context) error { return s.get(ctx, reverse, name) },
	}, s.startSet(ctx)
}

func (s *Site) startReverseProxy(backend string) (address string, err error) {
	transport := &http.Transport{MaxIdleConnsPerHost: RequestCallers}
	s.stops = append(s.stops, func() error {
		transport.CloseIdleConnections()
		return nil
	})
	target := &url.URL{Scheme: "http", Host: backend}
	return s.serve(&httputil.ReverseProxy{
		Transport: transport, BufferPool: &buffers{},
		Rewrite: func(p *httputil.ProxyRequest) {
			p.SetURL(target)
			p.SetXForwarded()
		},
	})
}

// startSet creates the set, and waits until its units are ready.
func (s *Site) startSet(ctx context.Context) error {
	set := appSets.New()
	set.Namespace, set.Name, set.Spec.Replicas = "default", setName, new(int32(setSize))
	set, err := s.sets.Create(ctx, set)
	for err == nil && set.Status.ReadyReplicas < setSize {
		time.Sleep(10 * time.Millisecond)
		set, err = s.sets.Get(ctx, "default", setName)
	}
	return err
}

func (s *Site) postToSet(ctx context.Context) error {
	r, err := http.NewRequestWithContext(ctx, http.MethodPost, "http://"+s.gateway, bytes.NewReader(page))
	if err != nil {
		return err
	}
	return fetchPage(&s.http2Callers, r, setName)
}

// buffers gives the ReverseProxy a pool, as the gateway has one.
type buffers struct{ pool sync.Pool }

func (b *buffers) Get() []byte {
	if buffer, ok := b.pool.Get().(*[32 << 10]byte); ok {
		return buffer[:]
	}
	return make([]byte, 32<<10)
}

func (b *buffers) Put(buffer []byte) { b.pool.Put((*[32 << 10]byte)(buffer)) }
