package liveness

import (
	"context"
	"sync"
	"time"

	"github.com/keelson-dev/keelson/internal/rungroup"
)

const (
	// probePatience is how long an agent may take to respond before it is silent.
	probePatience = 2 * time.Second

	// pingTimeout leaves a slow link the time to open a tunnel.
	pingTimeout = 10 * time.Second

	// A sign of life is valid for probeInterval, plus waitFactor times as long as it took. So an agent with a slow link, or one that only
	// sends heartbeats, delays the callers for a small part of their time.
	probeInterval = time.Second
	waitFactor    = 5
)

// Prober finds out within seconds that an agent has gone silent, long before it is lost. It writes nothing, and its knowledge is only in
// memory. It is safe for concurrent use.
type Prober struct {
	timeout   time.Duration
	untilLate func(ctx context.Context, agent string) time.Duration
	begun     chan *probe

	mu     sync.Mutex
	probes map[string]*probe // by agent; until the sign of life is no longer valid
}

// Ping makes a request to an agent, and reports whether it has responded.
type Ping func(context.Context) bool

type probe struct {
	agent   string
	ping    Ping
	changed func(agent string)
	began   time.Time
	ended   chan struct{}
}

// NewProber returns a prober that works while Run does.
func NewProber(s *Sessions) *Prober {
	return &Prober{timeout: s.Timeout, untilLate: s.UntilLate, begun: make(chan *probe), probes: map[string]*probe{}}
}

// Probe returns when each of the given agents has given a recent sign of life, or is silent. It calls changed when a silence ends.
func (p *Prober) Probe(ctx context.Context, pings map[string]Ping, changed func(agent string)) {
	var all []*probe
	for name, ping := range pings {
		next := &probe{agent: name, ping: ping, changed: changed, began: time.Now(), ended: make(chan struct{})}
		current := p.register(next)
		if current == next {
			select {
			case p.begun <- next:
			case <-ctx.Done():
				p.forget(name)
				return
			}
		}
		all = append(all, current)
	}
	for _, each := range all {
		select {
		case <-each.ended:
		case <-time.After(probePatience - time.Since(each.began)):
		case <-ctx.Done():
		}
	}
}

// register returns the probe that an agent has already, or else next.
func (p *Prober) register(next *probe) *probe {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.probes[next.agent] == nil {
		p.probes[next.agent] = next
	}
	return p.probes[next.agent]
}

func (p *Prober) forget(agent string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	delete(p.probes, agent)
}

// Silent reports whether an agent has neither responded to a probe in time, nor sent a heartbeat since.
func (p *Prober) Silent(agent string) bool {
	p.mu.Lock()
	current := p.probes[agent]
	p.mu.Unlock()
	if current == nil {
		return false
	}
	select {
	case <-current.ended:
		return false
	default:
		return time.Since(current.began) >= probePatience
	}
}

// Run carries out the probes until ctx is canceled.
func (p *Prober) Run(ctx context.Context) error {
	var running sync.WaitGroup
	defer running.Wait()
	for {
		select {
		case <-ctx.Done():
			return nil
		case next := <-p.begun:
			running.Go(func() { p.carryOut(ctx, next) })
		}
	}
}

func (p *Prober) carryOut(ctx context.Context, next *probe) {
	defer p.forget(next.agent)
	heard := p.awaitSignOfLife(ctx, next)
	close(next.ended)
	took := time.Since(next.began)
	if took >= probePatience {
		next.changed(next.agent)
	}
	if heard {
		rungroup.Sleep(ctx, probeInterval+waitFactor*took)
	}
}

// awaitSignOfLife gives up when the agent has long been lost. Heartbeats count too, since its tunnels may be all that is broken.
func (p *Prober) awaitSignOfLife(ctx context.Context, next *probe) bool {
	ctx, cancel := context.WithTimeout(ctx, 3*p.timeout)
	defer cancel()
	for !next.responds(ctx) {
		left := p.untilLate(ctx, next.agent) // a third of the timeout at each heartbeat
		if left > 0 && p.timeout/3-left < time.Since(next.began) {
			return true
		}
		if !rungroup.Sleep(ctx, probeInterval) {
			return false
		}
	}
	return true
}

func (p *probe) responds(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, pingTimeout)
	defer cancel()
	return p.ping(ctx)
}
