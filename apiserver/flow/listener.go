package flow

import (
	"net"
	"net/http"

	"github.com/keelson-dev/keelson/internal/conn/shares"
)

// Listener accepts a bounded number of connections for an http.Server, so that no client takes the file descriptors that the rest of the program
// needs. When all are taken, the one on which nothing has happened for the longest is closed for the next: clients open a new one when they
// have something to ask. Those with a request stay, and when all have one the next connection waits.
//
//	l := flow.NewListener(inner, 1000)
//	server := &http.Server{Handler: h, ConnState: l.ConnState}
//	server.Serve(tls.NewListener(l, config))
type Listener struct {
	net.Listener
	bounded *shares.Listener
}

// NewListener bounds inner, which it takes over, to most connections; at least one.
func NewListener(inner net.Listener, most int) *Listener {
	return &Listener{Listener: inner, bounded: shares.NewListener(inner, most)}
}

// Accept waits for a connection, and for room for it.
func (l *Listener) Accept() (net.Conn, error) { return l.bounded.Accept() }

// Close ends Accept. Connections stay open.
func (l *Listener) Close() error { return l.bounded.Close() }

// ConnState is for http.Server.ConnState: it tells which connections have a request.
func (l *Listener) ConnState(of net.Conn, state http.ConnState) { l.bounded.ConnState(of, state) }
