package tunnel

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"sync"

	"github.com/keelson-dev/keelson/internal/conn/duplex"
	"github.com/keelson-dev/keelson/internal/conn/streamlimit"
	"github.com/keelson-dev/keelson/internal/conn/streammemory"
)

// prefaceLength is the length of an HTTP/2 client's preface (RFC 9113, section 3.4).
const prefaceLength = 24

// ErrRejected means that a control plane accepts no tunnel from this machine, or none at all because it is an earlier release.
var ErrRejected = errors.New("the control plane rejects the tunnel")

// Open upgrades a TLS connection to a control plane to a sole tunnel, for Listener.Serve. If it fails, it closes conn.
func Open(ctx context.Context, conn net.Conn, server *url.URL) (net.Conn, error) {
	tunnel, _, err := upgrade(ctx, conn, offer{}.url(server))
	return tunnel, err
}

func upgrade(ctx context.Context, conn net.Conn, target string) (_ net.Conn, member string, err error) {
	defer context.AfterFunc(ctx, func() { _ = conn.Close() })()
	defer func() {
		if err != nil {
			_ = conn.Close()
		}
	}()
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, target, nil)
	if err != nil {
		return nil, "", err
	}
	duplex.Request(req.Header)
	if err := req.Write(conn); err != nil {
		return nil, "", err
	}
	reader := bufio.NewReader(conn)
	resp, err := http.ReadResponse(reader, req) //nolint:bodyclose // conn is closed instead
	if err != nil {
		return nil, "", err
	}
	member, _ = url.QueryUnescape(resp.Header.Get(memberHeader)) // it is unknown otherwise
	if resp.StatusCode != http.StatusSwitchingProtocols {
		text, _ := io.ReadAll(io.LimitReader(resp.Body, 1024)) // the status is enough
		err = &rejection{resp.StatusCode, string(bytes.TrimSpace(text))}
		if resp.StatusCode < http.StatusInternalServerError && resp.StatusCode != http.StatusUnauthorized {
			err = fmt.Errorf("%w: %w", ErrRejected, err)
		}
		return nil, member, err
	}
	if _, err := reader.Peek(prefaceLength); err != nil { // pings begin only after it
		return nil, "", err
	}
	return duplex.Resume(conn, reader), member, nil
}

// Listener accepts the connections that control planes open through a machine's tunnels.
type Listener struct {
	conns   chan net.Conn
	closed  chan struct{}
	closing sync.Once
	backlog backlog
	streams streamlimit.Table // of all tunnels, since each member sees only its own
	windows windowPool
}

// NewListener returns a Listener that has no tunnel yet.
func NewListener() *Listener {
	l, limits := newListener(), streammemory.Current()
	l.streams.Capacity, l.streams.Scope = limits.Machine, streamlimit.MachineMemory
	l.windows.free = limits.Windows
	return l
}

func newListener() *Listener {
	return &Listener{conns: make(chan net.Conn), closed: make(chan struct{})}
}

// Serve passes the connections in a tunnel to Accept, until the tunnel breaks or ctx is canceled. It closes the tunnel.
func (l *Listener) Serve(ctx context.Context, tunnel net.Conn) {
	serveStreams(ctx, l.windows.server(tunnel), l.serveStream)
}

func (l *Listener) serveStream(w http.ResponseWriter, r *http.Request) {
	t := ticketOf(r.Header)
	release, err := l.streams.Take("", t.ID, t.Claim)
	if err != nil {
		rejectStream(w, err)
		return
	}
	defer release()
	if acceptStream(w) != nil {
		return
	}
	body := bufio.NewReader(r.Body)
	if _, err := body.Peek(1); err != nil { // the stream has lost a race, and would be logged as a failed handshake
		return
	}
	near, far := duplex.Pipe()
	l.deliver(&trackedConn{near, &l.backlog})
	relayStream(w, r, body, far)
}

func (l *Listener) deliver(conn net.Conn) {
	select {
	case l.conns <- conn:
	case <-l.closed:
		_ = conn.Close()
	}
}

// Accept implements net.Listener.
func (l *Listener) Accept() (net.Conn, error) {
	select {
	case conn := <-l.conns:
		return conn, nil
	case <-l.closed:
		return nil, net.ErrClosed
	}
}

// Close implements net.Listener. Accepted connections stay open.
func (l *Listener) Close() error {
	l.closing.Do(func() { close(l.closed) })
	return nil
}

// Addr implements net.Listener.
func (l *Listener) Addr() net.Addr { return &net.UnixAddr{Net: "tunnel", Name: "tunnel"} }
