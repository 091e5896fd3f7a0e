package transport

import (
	"context"
	"errors"
	"io"
	"net"
	"time"
)

// The bounds of the response to a query. Its time counts from the end of the handshake.
const (
	maxQueryResponse = 16 << 10
	queryTimeout     = 2 * time.Second
)

// errHeld is why Raft gets no connection while Config.Held returns true.
var errHeld = errors.New("this member has no data, and waits for its peers to confirm that it may take part")

// Query returns the result of a peer's Config.Describe. Unlike a call, it works whether or not the peer considers this member part of its
// cluster. ctx applies until the peer's host has accepted the connection.
func (p *Peers) Query(ctx context.Context, to Peer) ([]byte, error) {
	conn, err := p.dialAnywhere(ctx, to, helloQuery, untilTimeout)
	if err != nil {
		return nil, err
	}
	defer func() { _ = conn.Close() }()
	if err := conn.SetReadDeadline(time.Now().Add(queryTimeout)); err != nil {
		return nil, err
	}
	return io.ReadAll(io.LimitReader(conn, maxQueryResponse))
}

// Greet returns nil if a peer accepts this member's connections at exactly this address, or at any if that is Unknown. It fails with
// ErrStranger or ErrFounders if the peer rejects them.
func (p *Peers) Greet(ctx context.Context, to Peer) error {
	dial := p.dialAt
	if IsUnknown(to.Addr) {
		dial = p.dialAnywhere
	}
	conn, err := dial(ctx, to, helloStore, untilDeadline)
	if err != nil {
		return err
	}
	return conn.Close()
}

// respond responds to a query.
func (p *Peers) respond(conn net.Conn, from string) {
	response := p.cfg.Describe(from)
	if conn.SetWriteDeadline(time.Now().Add(linkTimeout)) == nil {
		_, _ = conn.Write(response) // the peer asks again
	}
	_ = conn.Close()
}
