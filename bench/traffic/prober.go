package main

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"net"
	"net/http"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	health "google.golang.org/grpc/health/grpc_health_v1"

	"github.com/keelson-dev/keelson/bench/internal/measure"
	"github.com/keelson-dev/keelson/internal/rungroup"
)

// probeTimeout is how long a user waits before giving up.
const probeTimeout = 5 * time.Second

// probe is a request that has ended.
type probe struct {
	began time.Time
	took  time.Duration
	err   error
}

// prober sends requests for a set to gateways, whether or not earlier ones have finished. It is safe for concurrent use.
type prober struct {
	set  string
	grpc bool
	rate int
	dial dialFunc

	mu     sync.Mutex
	probes []probe
}

// run sends requests to one gateway until ctx is canceled, and then waits for them.
func (p *prober) run(ctx context.Context, gateway string) error {
	send := func(ctx context.Context, i int) error { return p.request(ctx, gateway, i) }
	if p.grpc {
		dial := func(ctx context.Context, address string) (net.Conn, error) { return p.dial(ctx, "tcp", address) }
		conn, err := grpc.NewClient("passthrough:///"+gateway,
			grpc.WithAuthority(p.set), grpc.WithContextDialer(dial), grpc.WithTransportCredentials(insecure.NewCredentials()))
		if err != nil {
			return err
		}
		defer conn.Close()
		send = func(ctx context.Context, _ int) error {
			_, err := health.NewHealthClient(conn).Check(ctx, &health.HealthCheckRequest{Service: rand.Text()})
			return err
		}
	}
	var sending sync.WaitGroup
	for i := 0; rungroup.Sleep(ctx, time.Second/time.Duration(p.rate)); i++ {
		sending.Go(func() {
			ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), probeTimeout)
			defer cancel()
			began := time.Now()
			err := send(ctx, i)
			p.add(probe{began: began, took: time.Since(began), err: err})
		})
	}
	sending.Wait()
	return nil
}

// request sends GETs, POSTs with a body and empty POSTs in turn. A transport can repeat an empty one most easily.
func (p *prober) request(ctx context.Context, gateway string, i int) error {
	method, body := http.MethodGet, ""
	if i%3 > 0 {
		method = http.MethodPost
	}
	if i%3 == 1 {
		body = "body"
	}
	u := users{gateway: gateway, host: p.set, dial: p.dial}
	return u.exchange(ctx, method, "/probe/"+rand.Text(), body, nil, func(r *http.Response, _ net.Conn) error {
		if r.StatusCode != http.StatusOK {
			return errors.New(r.Status)
		}
		return nil
	})
}

func (p *prober) add(ended probe) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.probes = append(p.probes, ended)
}

// firstFailure returns the start of the first failed request since the given time.
func (p *prober) firstFailure(since time.Time) (first time.Time, found bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, r := range p.probes {
		failed := r.err != nil && !r.began.Before(since)
		if failed && (!found || r.began.Before(first)) {
			first, found = r.began, true
		}
	}
	return first, found
}

// period sums up the requests that began in a span of time. Their times include those of the failed ones.
type period struct {
	requests, failed int
	median, p95      time.Duration
	lastErr          error
}

func (p *prober) between(from, until time.Time) (sum period) {
	p.mu.Lock()
	defer p.mu.Unlock()
	var times []time.Duration
	for _, r := range p.probes {
		if r.began.Before(from) || !r.began.Before(until) {
			continue
		}
		times = append(times, r.took)
		if r.err != nil {
			sum.failed++
			sum.lastErr = r.err
		}
	}
	if sum.requests = len(times); sum.requests > 0 {
		slices.Sort(times)
		sum.median, sum.p95 = measure.Median(times), times[len(times)*95/100]
	}
	return sum
}

// failsAtMost is false without requests.
func (p period) failsAtMost(percent int) bool {
	return p.requests > 0 && 100*p.failed <= percent*p.requests
}

func (p period) failures() string { return fmt.Sprintf("%d of %d", p.failed, p.requests) }

func (p period) times() string {
	return measure.Span(float64(p.median)) + ", " + measure.Span(float64(p.p95))
}
