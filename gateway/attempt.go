package gateway

import (
	"context"
	"io"
	"net/http"
	"net/http/httptrace"
	"sync/atomic"
	"time"

	"github.com/keelson-dev/keelson/apiserver/kind"
)

// attempt passes an exchange on to one unit. The proxy's callbacks find it in the request's context.
type attempt struct {
	*exchange

	// These hide the fields of the exchange, which change while a dial may still be reading them.
	unit     kind.Instance
	deadline time.Time

	connected func()                     // is called when the request has a connection; may be nil
	overtaken func(context.Context) bool // blocks during a dial, and reports whether to give that up; may be nil

	endpoint *endpoint
	left     bool            // it no longer counts among the endpoint's requests
	wanted   context.Context // of its dial
	over     atomic.Bool     // forward has returned
	conn     *conn           // nil unless the request is traced
	header   http.Header     // what the application has set on the response; nil for nothing
	upgrade  io.Closer       // the connection, if the unit has switched protocols
	client   clientWriter
	err      error
}

type attemptKey struct{}

func attemptOf(ctx context.Context) *attempt { return ctx.Value(attemptKey{}).(*attempt) }

// forward makes an attempt. It returns an error only if the response has not begun.
func (g *Gateway) forward(a *attempt) error {
	a.exchange.unit, a.deadline = a.unit, a.exchange.deadline
	a.endpoint = g.endpoints.enter(g.endpointKey(a))
	defer a.leaveEndpoint()
	a.member = a.endpoint.key.member
	ctx := a.request.Context()
	if a.target.Set != "" && !a.endpoint.guarded() {
		ctx, cancel := context.WithDeadline(ctx, a.deadline)
		defer cancel()
		if err := g.checkUnclaimed(ctx, a.unit); err != nil {
			return err
		}
	}
	// A request may be served by a connection that becomes free first. Its dial then continues, or the pool could never grow.
	var abandon context.CancelFunc
	a.wanted, abandon = context.WithCancel(context.WithoutCancel(ctx))
	defer func() {
		a.over.Store(true)
		if a.err != nil {
			abandon()
			a.stopping = a.endpoint.isRetired()
		}
	}()
	if h := a.response.Header(); len(h) > 0 {
		a.header = h.Clone()
	}
	proxy := g.proxyFor(a.exchange)
	a.trackBody()
	r := a.request.WithContext(context.WithValue(ctx, attemptKey{}, a))
	r.Body = nil // rewrite adds it, so that the proxy neither wraps nor closes it
	proxy.ServeHTTP(a.writer(), r)
	return a.err
}

func (g *Gateway) endpointKey(a *attempt) endpointKey {
	key := endpointKey{unit: a.unit.GetUID(), fence: g.status(a.unit).Fence, port: a.target.Port, forSet: a.target.Set != ""}
	if remote, ok := g.client.(interface{ Server() string }); ok {
		key.member = remote.Server()
	}
	return key
}

// traced returns the outgoing request, with a hook if the attempt has to know of its connection.
func (a *attempt) traced(out *http.Request) *http.Request {
	if a.connected == nil && !a.http2 && out.Header.Get("Upgrade") == "" {
		return out
	}
	return out.WithContext(httptrace.WithClientTrace(out.Context(), &httptrace.ClientTrace{GotConn: a.gotConn}))
}

func (a *attempt) gotConn(info httptrace.GotConnInfo) {
	if a.connected != nil {
		a.connected()
	}
	if a.conn, _ = info.Conn.(*conn); a.conn != nil {
		a.conn.awaitSettings(a.request.Context(), a.deadline)
	}
}

func (a *attempt) leaveEndpoint() {
	if !a.left {
		a.left = true
		a.endpoint.leave()
	}
}
