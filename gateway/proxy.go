package gateway

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"net/http"
	"net/http/httputil"
	"sync"
	"time"

	"go.uber.org/zap"

	"github.com/keelson-dev/keelson/internal/conn/forwarding"
)

const (
	bufferBytes    = 32 << 10
	windowBytes    = 128 << 10 // of one HTTP/2 stream from a unit
	maxHeaderBytes = 64 << 10  // of a response
)

// proxyKey identifies the requests that can share a transport.
type proxyKey struct {
	http2       bool
	idleTimeout time.Duration
}

// proxyFor returns the proxy for a request. Only a transport can close an idle connection without a race, and it has a single idle timeout.
func (g *Gateway) proxyFor(e *exchange) *httputil.ReverseProxy {
	key := proxyKey{http2: e.http2, idleTimeout: cmp.Or(roundDown(e.target.IdleTimeout), g.cfg.IdleTimeout)}
	proxy, found := g.proxies.Load(key)
	if !found {
		proxy, _ = g.proxies.LoadOrStore(key, g.newProxy(key.http2, key.idleTimeout))
	}
	return proxy.(*httputil.ReverseProxy)
}

// roundDown keeps two significant digits. That limits the number of transports if tenants choose the timeout.
func roundDown(d time.Duration) time.Duration {
	unit := time.Nanosecond
	for d/unit >= 100 {
		unit *= 10
	}
	return d.Truncate(unit)
}

func (g *Gateway) closeIdleConnections() {
	g.proxies.Range(func(_, proxy any) bool {
		proxy.(*httputil.ReverseProxy).Transport.(*http.Transport).CloseIdleConnections()
		return true
	})
}

func (g *Gateway) newProxy(http2 bool, idleTimeout time.Duration) *httputil.ReverseProxy {
	t := &http.Transport{
		DialContext: g.dial, Protocols: new(http.Protocols), DisableCompression: true, MaxResponseHeaderBytes: maxHeaderBytes,
		IdleConnTimeout: idleTimeout, MaxIdleConns: g.cfg.MaxRequests,
		MaxConnsPerHost: g.cfg.MaxRequestsPerUnit, MaxIdleConnsPerHost: g.cfg.MaxRequestsPerUnit,
		ExpectContinueTimeout: time.Second - passDelay,
		Proxy:                 beforeSend,
	}
	t.Protocols.SetHTTP1(!http2)
	t.Protocols.SetUnencryptedHTTP2(http2)
	if http2 {
		t.MaxConnsPerHost = 1 // or each request of a burst would dial
		t.HTTP2 = &http.HTTP2Config{MaxReceiveBufferPerStream: windowBytes, MaxReadFrameSize: bufferBytes}
	}
	log, _ := zap.NewStdLogAt(g.cfg.Logger, zap.DebugLevel) // fails only for an unknown level
	return &httputil.ReverseProxy{
		Transport: t, Rewrite: g.rewrite, BufferPool: &g.buffers, ErrorLog: log, FlushInterval: flushDelay,
		ErrorHandler:   func(_ http.ResponseWriter, r *http.Request, err error) { attemptOf(r.Context()).fail(err) },
		ModifyResponse: g.begin,
	}
}

func (g *Gateway) rewrite(p *httputil.ProxyRequest) {
	a, out := attemptOf(p.In.Context()), p.Out
	removeUntrusted(out.Header)
	removeUntrusted(out.Trailer)
	removeShadowedTrailers(out.Trailer, p.In.Header)
	forwarding.SetXForwarded(p)
	a.access.identify(out.Header)
	out.URL.RawQuery = p.In.URL.RawQuery // the proxy drops the parameters that net/url cannot parse
	upgrade := a.target.upgradeOf(p.In.Header)
	if upgrade != "" {
		out.Header.Set("Connection", "Upgrade")
		out.Header.Set("Upgrade", upgrade)
	} else {
		delete(out.Header, "Upgrade")
		delete(out.Header, "Connection")
	}
	if a.body != nil {
		a.setBody(out, &g.buffers)
	}
	if body := out.Body; a.target.Rewrite != nil {
		applyRewrite(out, p.In.Header, a.target.Rewrite)
		if out.Body != body && out.Body != nil { // the application has wrapped it
			a.rewritten = newTrackedBody(out.Body)
			if out.Body, out.GetBody = a.rewritten, nil; a.http2 {
				out.Body = interruptible(out.Body, &g.buffers)
			}
		}
	}
	if upgrade != "" {
		moveSocketHeaders(out.Header, out.Header)
	}
	keepZeroLength(out)
	a.client.holdBody(out)
	if err := forwarding.CheckRewritten(out.URL, p.In.URL); err != nil {
		ctx, cancel := context.WithCancelCause(out.Context())
		cancel(final(errRewritten, err)) // the transport returns this before it takes a connection
		out = out.WithContext(ctx)
	}
	out.URL.Scheme, out.URL.Host = "http", a.endpoint.host
	out.URL.User = nil // which would become an Authorization header
	p.Out = a.traced(out)
}

// begin is called with the unit's response before the client receives it.
func (g *Gateway) begin(response *http.Response) error {
	if response.StatusCode < 100 || response.StatusCode > 999 { // net/http would panic on such a code
		return fmt.Errorf("its status is %d", response.StatusCode)
	}
	a := attemptOf(response.Request.Context())
	a.noteResponse(response.StatusCode)
	if a.target.OnResponse != nil {
		a.target.OnResponse(a.unit, response)
	}
	a.access.respond(response.Header)
	a.reply = response // only now, or a panic in OnResponse would count as a broken response, whose status is sent
	a.restoreHeader()
	a.client.prepare(response)
	if response.ProtoMajor == 2 && isGRPC(response.Header) {
		a.grpc = &grpcBody{source: response.Body, response: response, allHeld: &g.heldBytes}
		response.Body = a.grpc
	}
	if response.StatusCode != http.StatusSwitchingProtocols {
		a.closeIfUnread(response.Header)
		return nil
	}
	if a.upgrade = response.Body; a.conn != nil {
		a.conn.upgrade()
		a.leaveEndpoint()
	}
	return nil
}

// restoreHeader restores the response's header, which the proxy clears after it has forwarded a 1xx response.
func (a *attempt) restoreHeader() { maps.Copy(a.response.Header(), a.header) }

func (a *attempt) fail(err error) {
	a.restoreHeader()
	if a.err = err; a.upgrade != nil {
		_ = a.upgrade.Close() // the proxy does not close an upgrade that it rejects
	}
}

// buffers implements httputil.BufferPool.
type buffers struct{ pool sync.Pool }

func (b *buffers) Get() []byte {
	if buffer, ok := b.pool.Get().(*[bufferBytes]byte); ok {
		return buffer[:]
	}
	return make([]byte, bufferBytes)
}

func (b *buffers) Put(buffer []byte) { b.pool.Put((*[bufferBytes]byte)(buffer)) }
