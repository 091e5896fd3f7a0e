package transport

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"time"

	"github.com/keelson-dev/keelson/store/internal/fault"
)

// On a slow CPU, a TLS handshake takes longer than Raft waits before its next pre-vote, or than a call waits for its response. If each of
// those began another handshake and abandoned it, none would ever finish. So an address is dialed once at a time, and the handshakes that
// a cluster cannot work without get their whole time.

// patience is how long a handshake may take once the other host has accepted the connection.
type patience int

const (
	untilDeadline patience = iota // of the caller's context, and at most handshakeTimeout
	untilTimeout                  // handshakeTimeout, even beyond that deadline
)

var errDialing = errors.New("an earlier attempt to connect is still in progress")

// dial connects to a member, and logs when that starts or stops failing.
func (p *Peers) dial(ctx context.Context, to Peer, kind byte) (net.Conn, error) {
	conn, err := p.dialAnywhere(ctx, to, kind, untilTimeout)
	if err == nil {
		p.reached(to)
	} else if !errors.Is(err, ErrStranger) {
		p.unreached(to, err)
	}
	return conn, err
}

// dialAnywhere connects to a member at the first of its Addresses that works. The error is that of the most likely address.
func (p *Peers) dialAnywhere(ctx context.Context, to Peer, kind byte, wait patience) (_ net.Conn, first error) {
	defer func() { p.recordDial(to.Name, first) }()
	for _, addr := range p.Addresses(to) {
		conn, err := p.dialAt(ctx, Peer{Name: to.Name, Addr: addr}, kind, wait)
		if err == nil {
			return conn, nil
		}
		if first = cmp.Or(first, err); errors.Is(err, ErrStranger) {
			break
		}
	}
	return nil, cmp.Or(first, fmt.Errorf("the address of member %q is unknown", to.Name))
}

func (p *Peers) dialAt(ctx context.Context, to Peer, kind byte, wait patience) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, handshakeTimeout)
	defer cancel()
	if kind != helloApplication { // an application may open many, and Raft must not wait behind them
		if err := p.dials.Take(ctx, to.Addr); err != nil {
			return nil, fmt.Errorf("member %q at %s: %w: %w", to.Name, to.Addr, errDialing, err)
		}
		defer p.dials.Give(to.Addr)
	}

	raw, err := p.dialer(ctx, to.Addr)
	if err != nil {
		return nil, err
	}
	if !p.own(raw, to) {
		_ = raw.Close()
		return nil, fault.ErrClosed
	}

	deadline, _ := ctx.Deadline()
	if wait == untilTimeout {
		deadline = time.Now().Add(handshakeTimeout)
	}
	conn, err := p.greet(raw, to, kind, deadline)
	if err != nil {
		p.disown(raw)
		return nil, fmt.Errorf("member %q at %s: %w", to.Name, to.Addr, err)
	}
	p.handshakes.settle(to.Name, raw.RemoteAddr())
	return &ownedConn{Conn: conn, release: func() { p.disown(raw) }}, nil
}
