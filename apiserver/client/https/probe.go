package https

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"sync"
	"time"

	"github.com/keelson-dev/keelson/internal/conn/urgent"
)

// probeEvery is the pause before each probe, so a request that is served sooner causes none.
const probeEvery = time.Second

// monitors has a monitor for each server at which an urgent request is open.
type monitors struct {
	mu        sync.Mutex
	byAddress map[string]*monitor
}

// monitor probes one server for all of its requests.
type monitor struct {
	requests int
	ctx      context.Context // ends with the last request, or with the error of a probe
	end      context.CancelCauseFunc
}

// monitor probes the server of an urgent request until ctx ends. If that server falls silent, the client leaves it and calls abort, which
// may be nil. A timeout for the request could not do that: a watch or a wake-up may take any time.
func (c *Client) monitor(ctx context.Context, address string, abort func(error)) {
	if !urgent.Marked(ctx) || len(c.servers.alternatives(address)) == 0 {
		return
	}
	ms := &c.monitors
	ms.mu.Lock()
	defer ms.mu.Unlock()
	m := ms.byAddress[address]
	if m == nil || m.ctx.Err() != nil {
		m = new(monitor)
		m.ctx, m.end = context.WithCancelCause(context.Background())
		ms.byAddress[address] = m
		go func() { m.end(c.leaveWhenSilent(m.ctx, address)) }()
	}
	m.requests++
	detach := context.AfterFunc(m.ctx, func() {
		if abort != nil && ctx.Err() == nil {
			abort(context.Cause(m.ctx))
		}
	})
	context.AfterFunc(ctx, func() {
		detach()
		ms.release(m, address)
	})
}

func (ms *monitors) release(m *monitor, address string) {
	ms.mu.Lock()
	defer ms.mu.Unlock()
	if m.requests--; m.requests > 0 {
		return
	}
	m.end(nil)
	if ms.byAddress[address] == m {
		delete(ms.byAddress, address)
	}
}

// leaveWhenSilent returns when a probe has timed out and another server responds, or when ctx has ended. The requests notice any other
// failure themselves.
func (c *Client) leaveWhenSilent(ctx context.Context, address string) error {
	for {
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-time.After(probeEvery):
		}
		if !errors.Is(c.probe(ctx, address), context.DeadlineExceeded) {
			continue
		}
		if other := c.firstToRespond(ctx, c.servers.alternatives(address)); other != "" {
			err := fmt.Errorf("%s has not responded to a probe within %s", address, nextTimeout)
			c.servers.prefer(other, address, err)
			return err
		}
	}
}

// firstToRespond probes all addresses at once. It returns "" if none responds.
func (c *Client) firstToRespond(ctx context.Context, addresses []string) (first string) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var found sync.Once
	var probes sync.WaitGroup
	for _, address := range addresses {
		probes.Go(func() {
			if c.probe(ctx, address) == nil {
				found.Do(func() { first = address })
				cancel()
			}
		})
	}
	probes.Wait()
	return first
}

// probe accepts any response. It needs no quorum and is exempt from flow control, and it gets as long as a new connection, which costs
// a busy server more.
func (c *Client) probe(ctx context.Context, address string) error {
	sender, err := c.connected()
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, nextTimeout)
	defer cancel()
	target := c.base.JoinPath("livez")
	target.Host = address
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, target.String(), nil)
	if err != nil {
		return err
	}
	c.identify(req.Header)
	resp, err := sender.Do(req) //nolint:bodyclose // drain closes it
	if err == nil {
		drain(resp.Body)
	}
	return err
}
