package nodeproxy_test

import (
	"context"
	"net"
	"net/http"
	"os"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/keelson-dev/keelson/internal/conn/memnet"
)

// window is how much a link buffers in each direction.
const window = 1 << 20

// link is an end of a connection for a synctest bubble that behaves like TCP: a write waits when the buffer is full, and writing to an end
// that is closed resets the connection, which discards what was not read.
type link struct {
	*memnet.Conn
	peer          *link
	unread        atomic.Int64
	closed, reset atomic.Bool
	expired       atomic.Bool // the write deadline is in the past
}

func (l *link) Read(p []byte) (int, error) {
	if l.reset.Load() {
		return 0, syscall.ECONNRESET
	}
	n, err := l.Conn.Read(p)
	l.unread.Add(int64(-n))
	return n, err
}

func (l *link) Write(p []byte) (int, error) {
	for l.peer.unread.Load() >= window && !l.closed.Load() && !l.peer.closed.Load() {
		if l.expired.Load() {
			return 0, os.ErrDeadlineExceeded
		}
		time.Sleep(time.Second)
	}
	if l.peer.closed.Load() {
		l.reset.Store(true)
	}
	l.peer.unread.Add(int64(len(p)))
	return l.Conn.Write(p)
}

func (l *link) SetDeadline(at time.Time) error {
	l.expired.Store(!at.IsZero() && at.Before(time.Now()))
	return l.Conn.SetDeadline(at)
}

func (l *link) Close() error {
	l.closed.Store(true)
	return l.Conn.Close()
}

// linkServer is an HTTP server that is reached over links.
type linkServer struct {
	conns    chan net.Conn
	closed   chan struct{}
	handlers atomic.Int32 // how many are running
}

func serveLinks(t *testing.T, handler http.HandlerFunc) *linkServer {
	s := &linkServer{conns: make(chan net.Conn), closed: make(chan struct{})}
	server := &http.Server{ReadHeaderTimeout: time.Minute, Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		s.handlers.Add(1)
		defer s.handlers.Add(-1)
		handler(w, r)
	})}
	go func() { _ = server.Serve(s) }()
	t.Cleanup(func() { _ = server.Close() })
	return s
}

func (s *linkServer) dial() *link {
	a, b := memnet.Pipe()
	near, far := &link{Conn: a}, &link{Conn: b}
	near.peer, far.peer = far, near
	s.conns <- far
	return near
}

// clientOver returns a client for one request.
func clientOver(conn net.Conn) *http.Client {
	dial := func(context.Context, string, string) (net.Conn, error) { return conn, nil }
	return &http.Client{Transport: &http.Transport{DialContext: dial, DisableKeepAlives: true}}
}

func (s *linkServer) Accept() (net.Conn, error) {
	select {
	case conn := <-s.conns:
		return conn, nil
	case <-s.closed:
		return nil, net.ErrClosed
	}
}

func (s *linkServer) Close() error {
	close(s.closed)
	return nil
}

func (s *linkServer) Addr() net.Addr { return memnet.Addr("links") }
