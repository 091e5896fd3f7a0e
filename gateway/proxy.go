package gateway

import (
	"errors"
	"maps"
	"net/http"
	"net/http/httputil"
	"strconv"
	"strings"
	"sync"
	"time"

	"go.uber.org/zap"
)

const (
	bufferBytes    = 32 << 10
	windowBytes    = 128 << 10 // of one HTTP/2 stream from a unit
	maxHeaderBytes = 64 << 10  // of a response
)

func (g *Gateway) newProxy(http2 bool) *httputil.ReverseProxy {
	t := &http.Transport{
		DialContext: g.dial, Protocols: new(http.Protocols), DisableCompression: true, MaxResponseHeaderBytes: maxHeaderBytes,
		IdleConnTimeout: g.cfg.IdleTimeout, MaxIdleConns: g.cfg.MaxRequests,
		MaxConnsPerHost: g.cfg.MaxRequestsPerUnit, MaxIdleConnsPerHost: g.cfg.MaxRequestsPerUnit,
		ExpectContinueTimeout: time.Second,
	}
	t.Protocols.SetHTTP1(!http2)
	t.Protocols.SetUnencryptedHTTP2(http2)
	if http2 {
		t.MaxConnsPerHost = 1 // or each request of a burst would dial
		t.HTTP2 = &http.HTTP2Config{MaxReceiveBufferPerStream: windowBytes, MaxReadFrameSize: bufferBytes}
	}
	log, _ := zap.NewStdLogAt(g.cfg.Logger, zap.DebugLevel) // fails only for an unknown level
	return &httputil.ReverseProxy{
		Transport: t, Rewrite: g.rewrite, BufferPool: &buffers{}, ErrorLog: log,
		ErrorHandler: func(_ http.ResponseWriter, r *http.Request, err error) { attemptOf(r.Context()).fail(err) },
		ModifyResponse: func(response *http.Response) error {
			attemptOf(response.Request.Context()).begin(response)
			return nil
		},
	}
}

func (g *Gateway) rewrite(p *httputil.ProxyRequest) {
	a, out := attemptOf(p.In.Context()), p.Out
	p.SetXForwarded()
	out.URL.RawQuery = p.In.URL.RawQuery // the proxy drops the parameters that net/url cannot parse
	removeCredentials(out.Header)
	if !upgrades(out.Header) {
		out.Header.Del("Upgrade")
		out.Header.Del("Connection")
	}
	if a.target.Rewrite != nil {
		a.target.Rewrite(out)
	}
	if out.Body != nil && a.usesHTTP2() {
		out.Body = interruptible(out.Body, g.http2.BufferPool)
	}
	// The transport keeps connections by this host. The fence leaves behind those to an agent that was cut off.
	out.URL.Host = string(a.unit.GetUID()) + "." + strconv.FormatInt(g.status(a.unit).Fence, 10) + "." + a.target.Port
	if a.target.Set != "" { // a request that waits must not get a connection that the unit's claimant has opened
		out.URL.Host += ".set"
	}
	out.URL.Scheme, out.URL.User = "http", nil // which would become an Authorization header
}

// upgrades reports whether a request asks for a WebSocket. Other upgrades are ignored, since h2c would carry requests past the route.
func upgrades(h http.Header) bool { return strings.EqualFold(h.Get("Upgrade"), "websocket") }

// begin sees the unit's response before the client does.
func (a *attempt) begin(response *http.Response) {
	a.restoreHeader()
	if h := a.response.Header(); len(h["Content-Type"]) == 0 {
		h["Content-Type"] = nil // or net/http would guess one if the unit has sent none, and could turn an upload into HTML
	}
	if isGRPC(response) {
		response.Body = grpcBody{response.Body, response}
	}
	if response.StatusCode == http.StatusSwitchingProtocols {
		a.upgrade = response.Body
	} else {
		a.closeIfUnread(response.Header)
	}
}

// restoreHeader undoes that the proxy clears the response's header after it has passed on a 1xx response.
func (a *attempt) restoreHeader() { maps.Copy(a.response.Header(), a.header) }

func (a *attempt) fail(err error) {
	a.restoreHeader()
	if a.err = err; a.upgrade != nil {
		_ = a.upgrade.Close() // the proxy does not close an upgrade that it rejects
	}
}

// undelivered reports whether another unit may get a request after an error.
func (e *exchange) undelivered(err error) bool {
	_, rejected := errors.AsType[*Error](err) // before or by a dial; a broken connection gives another error
	return rejected && (e.body == nil || !e.body.begun.Load()) && e.request.Context().Err() == nil && time.Now().Before(e.deadline)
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
