package gateway

import (
	"cmp"
	"context"
	"io"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"github.com/keelson-dev/keelson/apiserver/kind"
)

// attempt forwards an exchange to one unit. The proxy's callbacks find it in the request's context.
type attempt struct {
	*exchange
	delivery

	// These shadow the fields of the exchange, which change while a dial may still be reading them.
	unit     kind.Instance
	deadline time.Time

	connected func()     // is called when the request has a connection; may be nil
	inSet     setAttempt // zero for Target.Unit

	endpoint *endpoint
	left     bool        // it no longer counts among the endpoint's requests
	over     atomic.Bool // forward has returned
	header   http.Header // the response headers that the application has set; nil if none
	upgrade  io.Closer   // the connection, if the unit has switched protocols
	client   clientWriter
	err      error

	rewritten *trackedBody // the request's body, if Target.Rewrite has wrapped it

	// Use dialContext for these.
	wanted  context.Context
	abandon context.CancelFunc
	dialing sync.Once
}

type attemptKey struct{}

func attemptOf(ctx context.Context) *attempt { return ctx.Value(attemptKey{}).(*attempt) }

// forward performs an attempt. The attempt has an error only if the response has not begun.
func (g *Gateway) forward(a *attempt) {
	a.exchange.unit, a.deadline = a.unit, a.exchange.deadline
	a.endpoint = g.endpoints.enter(g.endpointKey(a))
	defer a.leaveEndpoint()
	if a.repeated {
		defer a.endpoint.retire()
	}
	a.member = a.endpoint.key.member
	ctx := a.request.Context()
	if a.target.Set != "" && !a.endpoint.guarded() {
		ctx, cancel := context.WithDeadline(ctx, a.deadline)
		defer cancel()
		if a.err = g.checkUnclaimed(ctx, a.unit); a.err != nil {
			return
		}
	}
	aborted := true // the proxy panics if it cannot copy a body
	defer func() {
		a.over.Store(true)
		if a.fault = a.clientFault(); a.fault != nil && a.err != nil {
			a.err = a.fault
		}
		a.outcome = a.conclude(aborted)
		a.access.endAttempt(a)
		if a.err != nil {
			_, abandon := a.dialContext()
			abandon()
			a.stopping = a.endpoint.isDraining()
			if a.metSilence() {
				a.endpoint.retire()
			}
		}
	}()
	if h := a.response.Header(); len(h) > 0 {
		a.header = h.Clone()
	}
	proxy := g.proxyFor(a.exchange)
	if a.http2 {
		ctx, a.stop = context.WithCancel(ctx)
		defer a.stop()
	}
	a.trackBody()
	r := a.request.WithContext(context.WithValue(ctx, attemptKey{}, a))
	r.Body = nil // rewrite adds it, so that the proxy neither wraps nor closes it
	if serveProxy(proxy, a.writer(), r) {
		aborted, a.err = false, cmp.Or(a.veto, a.err) // the transport reports a veto only as a cancellation
	}
}

// serveProxy reports whether the proxy has copied the whole response. The proxy shows the contrary only by a panic, and only under an
// http.Server. A caller without one, such as a test with an httptest.ResponseRecorder, expects no panic.
func serveProxy(proxy http.Handler, w http.ResponseWriter, r *http.Request) (copied bool) {
	if r.Context().Value(http.ServerContextKey) == nil {
		r = r.WithContext(context.WithValue(r.Context(), http.ServerContextKey, new(http.Server)))
		defer func() {
			if p := recover(); p != nil && p != any(http.ErrAbortHandler) {
				panic(p)
			}
		}()
	}
	proxy.ServeHTTP(w, r)
	return true
}

func (g *Gateway) endpointKey(a *attempt) endpointKey {
	key := endpointKey{unit: a.unit.GetUID(), fence: g.status(a.unit).Fence, port: a.target.Port, forSet: a.target.Set != ""}
	if remote, ok := g.client.(interface{ Server() string }); ok {
		key.member = remote.Server()
	}
	if a.repeated {
		key.owner = a.exchange
	}
	return key
}

// dialContext returns a context that outlives the request, which may be served by another connection that becomes free first. The dial must
// then continue, or the pool could never grow.
func (a *attempt) dialContext() (context.Context, context.CancelFunc) {
	a.dialing.Do(func() { a.wanted, a.abandon = context.WithCancel(context.WithoutCancel(a.request.Context())) })
	return a.wanted, a.abandon
}

func (a *attempt) noteResponse(code int) {
	a.meter.respond()
	if a.inSet.search != nil {
		a.inSet.answered(code)
	}
}

func (a *attempt) leaveEndpoint() {
	if !a.left {
		a.left = true
		a.endpoint.leave()
	}
}
