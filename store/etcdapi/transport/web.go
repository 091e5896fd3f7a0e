package transport

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"net"
	"net/http"
	"time"
)

// HTTP2 is the ALPN protocol name of HTTP/2, and its key in http.Server.TLSNextProto.
const HTTP2 = "h2"

const (
	// webStreams is the limit of concurrent requests on one connection of an http.Server, the same as in net/http.
	webStreams = 250
	// webWindow is the flow control window of a connection, and of each stream: how much a client may send that no handler has read.
	webWindow = 1 << 20
)

// ErrAttached is returned by [Attach] if the http.Server already has an HTTP/2 implementation.
var ErrAttached = errors.New("transport: the server's TLSNextProto has an entry for HTTP/2")

// Attach configures server to use this package's HTTP/2 implementation, which needs a fraction of the CPU time of
// net/http for small requests. HTTP/1.1 is unaffected. Call Attach once, before the server starts serving. It returns
// [ErrAttached] if the server's TLSNextProto already has an entry for HTTP/2.
//
//	server := &http.Server{Handler: h, TLSConfig: config}
//	err := transport.Attach(server)
//	err = server.ServeTLS(listener, "", "")
//
// Handlers behave as they do under net/http, with two exceptions. Server push is not supported. And the deadline set by
// SetWriteDeadline fails writes that are in progress or made later, but does not end a stream on which nothing is
// written. The server's IdleTimeout, MaxHeaderBytes, ReadTimeout, WriteTimeout, ConnState and ErrorLog fields are
// honored; its HTTP2 field is ignored.
func Attach(server *http.Server) error {
	_, err := attach(server)
	return err
}

func attach(server *http.Server) (*Server, error) {
	if server.TLSNextProto[HTTP2] != nil {
		return nil, ErrAttached
	}
	s, err := New(Config{MaxStreams: webStreams})
	if err != nil {
		return nil, err
	}
	s.web, s.maxHeader = server, http.DefaultMaxHeaderBytes
	if server.MaxHeaderBytes > 0 {
		s.maxHeader = server.MaxHeaderBytes
	}
	if server.TLSNextProto == nil {
		server.TLSNextProto = map[string]func(*http.Server, *tls.Conn, http.Handler){}
	}
	server.TLSNextProto[HTTP2] = s.serveWeb
	server.RegisterOnShutdown(s.leaveAll)
	return s, nil
}

// serveWeb serves a connection until it ends. net/http owns the connection, and calls this on its goroutine.
func (s *Server) serveWeb(_ *http.Server, nc *tls.Conn, handler http.Handler) {
	state := nc.ConnectionState()
	s.host(nc, &state, handler)
}

// host returns when the connection has closed and all its handlers have returned.
func (s *Server) host(nc net.Conn, state *tls.ConnectionState, handler http.Handler) {
	base := context.Background()
	if h, ok := handler.(interface{ BaseContext() context.Context }); ok { // how net/http passes it, also to golang.org/x/net/http2
		base = h.BaseContext()
	}
	ctx, cancel := context.WithCancel(context.WithValue(base, http.ServerContextKey, s.web))
	defer cancel()
	c := newConn(s, nc)
	c.visitor = newVisitor(c, handler, ctx, state)
	s.mu.Lock()
	late := s.draining
	s.conns[c] = true
	s.mu.Unlock()
	if late {
		c.alarms.Go(c.leave)
	}
	c.visitor.tell()
	c.serve()
	s.mu.Lock()
	delete(s.conns, c)
	s.mu.Unlock()
	cancel() // also for handlers whose streams were reset
	c.visitor.crew.all.Wait()
}

// leaveAll tells the clients to go elsewhere. http.Server.Shutdown calls it, and waits until their connections have closed.
func (s *Server) leaveAll() {
	s.mu.Lock()
	s.draining = true
	conns := make([]*conn, 0, len(s.conns))
	for c := range s.conns {
		conns = append(conns, c)
	}
	s.mu.Unlock()
	for _, c := range conns {
		go c.leave() // returns when its connection closes, if not before
	}
}

// visitor is the per-connection state for a client of an http.Server.
type visitor struct {
	conn    *conn
	handler http.Handler
	base    context.Context // of all requests; canceled when the connection closes
	tls     *tls.ConnectionState
	remote  string
	reader  *requestReader
	writer  *headerWriter
	crew    crew

	// Guarded by the connection's mutex.
	owed    int64     // bytes that were read but not yet credited to the client
	credit  int64     // credited, but not yet counted by the reader
	quiet   time.Time // when the connection became idle; zero while it has a request
	told    http.ConnState
	telling bool
}

func newVisitor(c *conn, handler http.Handler, base context.Context, state *tls.ConnectionState) *visitor {
	return &visitor{
		conn: c, handler: handler, base: base, tls: state, remote: c.nc.RemoteAddr().String(),
		reader: newRequestReader(c.server.maxHeader), writer: newHeaderWriter(c), crew: newCrew(c.gone), quiet: time.Now(), told: http.StateNew,
	}
}

func (v *visitor) server() *http.Server { return v.conn.server.web }

// tell reports to the server's ConnState hook whether the connection has requests. It is called without the mutex after their number has
// changed. One goroutine at a time calls the hook, so that the last state reported is correct.
func (v *visitor) tell() {
	c := v.conn
	c.mu.Lock()
	defer c.mu.Unlock()
	for {
		state := http.StateActive
		if len(c.streams) == 0 && c.running == 0 {
			state = http.StateIdle
		}
		switch {
		case state == http.StateActive:
			v.quiet = time.Time{}
		case v.quiet.IsZero():
			v.quiet = time.Now()
		}
		if v.told == http.StateNew { // a new connection becomes active first
			state = http.StateActive
		}
		hook := v.server().ConnState
		reported := v.telling || v.told == state
		if hook == nil || reported || c.dead {
			return
		}
		v.telling, v.told = true, state
		c.mu.Unlock()
		hook(c.nc, state)
		c.mu.Lock()
		v.telling = false
	}
}

// patience returns how much longer the connection may stay idle, and whether its idle timeout has passed. The mutex is held.
func (v *visitor) patience() (left time.Duration, over bool) {
	limit := cmp.Or(v.server().IdleTimeout, v.server().ReadTimeout) // as package net/http
	switch {
	case limit <= 0:
		return tick, false
	case v.quiet.IsZero():
		return limit, false
	}
	left = limit - time.Since(v.quiet)
	return max(left, time.Millisecond), left <= 0
}

// release credits the client with bytes that a handler has read or that were discarded. The mutex is held.
func (v *visitor) release(n int) {
	v.owed += int64(n)
	if v.owed < webWindow/4 || v.conn.dead {
		return
	}
	v.conn.out = appendWindow(v.conn.out, 0, uint32(v.owed))
	v.credit += v.owed
	v.owed = 0
}
