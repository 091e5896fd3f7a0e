package gateway

import (
	"context"
	"io"
	"net/http"
	"net/http/httptrace"
	"path"
	"time"

	"github.com/keelson-dev/keelson/apiserver/kind"
)

// exchange is a request and its response.
type exchange struct {
	response http.ResponseWriter
	request  *http.Request
	target   Target
	deadline time.Time     // for getting a connection
	body     *trackedBody  // nil before the first attempt, and for a request without a body
	unit     kind.Instance // of the latest attempt
}

// attempt passes an exchange on to one unit. The proxy's callbacks find it in the request's context.
type attempt struct {
	*exchange
	unit    kind.Instance   // hides that of the exchange, which a dial may not read
	wanted  context.Context // of its dial
	header  http.Header     // what the application has set on the response; nil for nothing
	upgrade io.Closer       // the connection, if the unit has switched protocols
	began   time.Time
	err     error
}

type attemptKey struct{}

func attemptOf(ctx context.Context) *attempt { return ctx.Value(attemptKey{}).(*attempt) }

// serveUnit makes one attempt.
func (g *Gateway) serveUnit(e *exchange, unit kind.Instance) error {
	e.unit = unit
	s := g.status(unit)
	switch {
	case s.Ended():
		return errEnded
	case s.Reason == "Suspended":
		return errSuspended
	case s.AgentLost && stranded(s):
		return dataError(s.Data().Reason)
	case s.AgentLost:
		return errUnreachable
	}
	if err := g.requests.takeFor(unit.GetUID()); err != nil {
		return err
	}
	defer g.requests.releaseFor(unit.GetUID())
	ctx := e.request.Context()
	if !s.Available() {
		release, err := g.waiting.takeBoth(unit.GetUID())
		if err != nil {
			return err
		}
		defer release()
		ctx = httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{GotConn: func(httptrace.GotConnInfo) { release() }})
	}
	return g.forward(ctx, e, unit)
}

func (g *Gateway) forward(ctx context.Context, e *exchange, unit kind.Instance) error {
	// A request may be served by a connection that becomes free first. Its dial then continues, or the pool could never grow.
	wanted, abandon := context.WithCancel(context.WithoutCancel(e.request.Context()))
	a := &attempt{exchange: e, unit: unit, wanted: wanted, began: time.Now()}
	if h := e.response.Header(); len(h) > 0 {
		a.header = h.Clone()
	}
	defer func() {
		if a.err != nil {
			abandon()
		}
	}()
	r := e.request.WithContext(context.WithValue(ctx, attemptKey{}, a))
	if e.body == nil && r.ContentLength != 0 && r.Body != nil {
		e.body = &trackedBody{ReadCloser: r.Body, reading: make(chan struct{}, 1)}
		_ = http.NewResponseController(e.response).EnableFullDuplex() // a ResponseWriter without it is passed on as it is
	}
	if e.body != nil {
		r.Body = &attemptBody{body: e.body}
	}
	if e.usesHTTP2() {
		g.http2.ServeHTTP(e.response, r)
	} else {
		g.http1.ServeHTTP(e.response, r)
	}
	return a.err
}

func (e *exchange) usesHTTP2() bool { return e.target.HTTP2 && !upgrades(e.request.Header) }

func (e *exchange) unitName() string {
	if e.unit == nil {
		return ""
	}
	return path.Join(e.unit.GetNamespace(), e.unit.GetName())
}

// closeIfUnread makes a response that overtakes an HTTP/1 request the last on its connection. In full duplex, net/http might otherwise take
// the rest of the body for the next request.
func (e *exchange) closeIfUnread(response http.Header) {
	if e.request.ProtoMajor == 1 && e.body != nil && !e.body.finished.Load() {
		response.Set("Connection", "close")
	}
}
