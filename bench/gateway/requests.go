package main

import (
	"context"
	"math/rand/v2"
	"net/http"
	"net/http/httputil"
	"net/url"
	"sync"

	"github.com/keelson-dev/keelson/bench/internal/measure"
)

func measureRequests(ctx context.Context, s *service, o options, r *results) error {
	const name = "awake"
	if err := s.create(ctx, name, false); err != nil {
		return err
	}
	unit, err := s.awaitReady(ctx, name)
	if err == nil {
		err = s.get(ctx, s.gateway, name) // unlike the ReverseProxy, it waits until the unit listens
	}
	if err != nil {
		return err
	}
	transport := &http.Transport{MaxIdleConnsPerHost: requestCallers}
	defer transport.CloseIdleConnections()
	backend := &url.URL{Scheme: "http", Host: unit.Status.Address("http")}
	reverse, err := s.serve(&httputil.ReverseProxy{
		Transport: transport, BufferPool: &buffers{},
		Rewrite: func(p *httputil.ProxyRequest) {
			p.SetURL(backend)
			p.SetXForwarded()
		},
	})
	if err != nil {
		return err
	}
	if err := s.startSet(ctx); err != nil {
		return err
	}
	requests := map[string]func(context.Context) error{
		toUnit:       func(ctx context.Context) error { return s.get(ctx, s.gateway, name) },
		toSet:        func(ctx context.Context) error { return s.get(ctx, s.gateway, setName) },
		toSetHTTP2:   s.postToSet,
		reverseProxy: func(ctx context.Context) error { return s.get(ctx, reverse, name) },
	}
	for round := range o.rounds + 1 {
		for figure, request := range requests {
			get := func(ctx context.Context, _ int, _ *rand.Rand) error { return request(ctx) }
			sample, err := measure.Drive(ctx, requestCallers, o.duration, 100, get)
			if err != nil {
				return err
			}
			if round > 0 { // the first opens the connections
				r.samples[figure] = append(r.samples[figure], sample)
			}
		}
	}
	return nil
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
