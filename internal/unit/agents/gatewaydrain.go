package agents

import (
	"context"
	"encoding/binary"
	"errors"
	"io"
	"maps"
	"net"
	"net/http/httptrace"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/conn/duplex"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
)

// gatewayConns has the connections that carry the requests of gateways through this member. It is safe for concurrent use.
type gatewayConns struct {
	mu       sync.Mutex
	all      map[*gatewayConn]struct{}
	stopping atomic.Bool // set under mu
}

// DrainGateways is called before the member stops. It sends gateways to other members, and waits until their requests in flight have
// finished, or ctx is canceled. As in the planned stop of a unit, upgraded connections delay nothing.
func (p *Pools) DrainGateways(ctx context.Context) {
	g := &p.gateways
	g.mu.Lock()
	g.stopping.Store(true)
	all := slices.Collect(maps.Keys(g.all))
	g.mu.Unlock()
	for _, c := range all {
		_ = c.conn.SetReadDeadline(time.Unix(1, 0)) // interrupts gatewayConn.Read; it fails only if Read does
	}
	for _, c := range all {
		select {
		case <-c.done:
		case <-ctx.Done():
		}
	}
}

// acceptDial is the handler of dials. It wraps routeDial so that a gateway's dials can be drained.
func (d *declared) acceptDial(ctx context.Context, call kind.Call) (_ io.ReadCloser, err error) {
	if call.Input == nil || call.Query.Get(agentapi.DialRepeatsParameter) != "true" { // other clients ignore the Draining frame
		return d.routeDial(ctx, call)
	}
	if g := &d.pools.gateways; !g.stopping.Load() {
		awaited, release := context.WithCancel(ctx) // the API server cancels ctx with the stream
		c := &gatewayConn{stopping: &g.stopping, done: awaited.Done(), notice: []byte{duplex.Draining, 0, 0}}
		call.Input = &gatewayInput{Reader: call.Input, longLived: release}
		traced := httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{GotConn: func(info httptrace.GotConnInfo) { c.conn = info.Conn }})
		if c.ReadCloser, err = d.routeDial(traced, call); err != nil {
			return nil, err
		}
		if g.add(awaited, c) {
			return c, nil
		}
		_ = c.Close()
	}
	return nil, apierrors.NewServiceUnavailable("this control plane is stopping: retry, or use another")
}

// add registers a connection until ctx is canceled. It reports false if the member is stopping.
func (g *gatewayConns) add(ctx context.Context, c *gatewayConn) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.stopping.Load() {
		return false
	}
	if g.all == nil {
		g.all = map[*gatewayConn]struct{}{}
	}
	g.all[c] = struct{}{}
	context.AfterFunc(ctx, func() {
		g.mu.Lock()
		defer g.mu.Unlock()
		delete(g.all, c)
	})
	return true
}

// gatewayConn passes on an agent's frames, and inserts a Draining frame when the member stops. It needs no buffer or goroutine.
type gatewayConn struct {
	io.ReadCloser
	conn     net.Conn // to the agent, below ReadCloser
	stopping *atomic.Bool
	done     <-chan struct{} // closed when a stop need not wait for it

	cursor frameCursor
	notice []byte // the bytes that remain to be inserted
}

func (c *gatewayConn) Read(p []byte) (int, error) {
	for {
		if c.stopping.Load() && len(c.notice) > 0 && c.cursor.between() {
			n := copy(p, c.notice)
			c.notice = c.notice[n:]
			return n, nil
		}
		n, err := c.ReadCloser.Read(p)
		c.cursor.advance(p[:n])
		if !errors.Is(err, os.ErrDeadlineExceeded) || !c.stopping.Load() {
			return n, err
		}
		if err := c.conn.SetReadDeadline(time.Time{}); n > 0 || err != nil {
			return n, err
		}
	}
}

// gatewayInput passes on a gateway's frames, and reports a LongLived frame.
type gatewayInput struct {
	io.Reader
	cursor    frameCursor
	longLived func()
}

func (in *gatewayInput) Read(p []byte) (int, error) {
	n, err := in.Reader.Read(p)
	if in.cursor.advance(p[:n]) {
		in.longLived()
	}
	return n, err
}

// frameCursor is a position in a stream of the frames of package duplex.
type frameCursor struct {
	head    [3]byte
	inHead  int // bytes of the header that have passed
	payload int // bytes of the payload that have yet to pass
}

func (c *frameCursor) between() bool { return c.inHead == 0 && c.payload == 0 }

// advance moves past some bytes, and reports whether they complete a LongLived frame.
func (c *frameCursor) advance(p []byte) (longLived bool) {
	for len(p) > 0 {
		skipped := min(c.payload, len(p))
		n := copy(c.head[c.inHead:], p[skipped:])
		p = p[skipped+n:]
		c.payload -= skipped
		if c.inHead += n; c.inHead == len(c.head) {
			c.inHead, c.payload = 0, int(binary.BigEndian.Uint16(c.head[1:]))
			longLived = longLived || c.head[0] == duplex.LongLived
		}
	}
	return longLived
}
