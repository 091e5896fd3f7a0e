package gateway

import (
	"context"
	"errors"
	"net/http"
	"net/http/httptrace"
	"net/url"
	"sync/atomic"
	"time"

	"github.com/keelson-dev/keelson/internal/conn/duplex"
)

// maxRefusals is how many times an attempt is sent to a unit that reports over HTTP/2 that it has not processed the request.
const maxRefusals = 3

var (
	errDropped  = errors.New("the unit has closed the connection")
	errBodySent = errors.New("the unit has refused or dropped a request whose body was already being sent")
	errRefusing = final(errBroken, errors.New("it keeps refusing the request's stream"))
)

// delivery tracks whether a unit may have received an attempt. The transports retry without a limit, so each of their retries has to pass
// checkResend, and an attempt is delivered at most once.
type delivery struct {
	trace httptrace.ClientTrace

	conn     *conn // the latest one; nil before the first
	kept     bool  // conn has carried an earlier request
	offset   int64 // of the request in an HTTP/1 connection
	received int64 // the bytes that an HTTP/2 connection had read before the request
	streamed atomic.Bool
	refusals int

	stop context.CancelFunc // cancels an HTTP/2 attempt
	veto error              // why stop was called
}

// traced returns the outgoing request with the hooks that follow its delivery.
func (a *attempt) traced(out *http.Request) *http.Request {
	a.trace.GotConn = a.gotConn
	if a.http2 {
		a.trace.WroteHeaders = func() { a.streamed.Store(true) }
	}
	if a.inSet.search != nil && a.body != nil {
		a.trace.WroteRequest = func(httptrace.WroteRequestInfo) { a.inSet.sent() }
	}
	*out = *out.WithContext(httptrace.WithClientTrace(out.Context(), &a.trace))
	return out
}

// beforeSend is the transports' Proxy function, which is their only hook that can reject a retry. It never returns a proxy.
func beforeSend(out *http.Request) (*url.URL, error) {
	return nil, attemptOf(out.Context()).checkResend()
}

func (a *attempt) gotConn(info httptrace.GotConnInfo) {
	if a.http2 { // that transport also retries without beforeSend, but checks the context before it writes
		if a.veto = a.checkResend(); a.veto != nil {
			a.stop()
			return
		}
	}
	if a.connected != nil {
		a.connected()
	}
	a.access.connect()
	a.conn, a.kept = info.Conn.(*conn), info.Reused
	a.offset, a.received = a.conn.written.Load(), a.conn.read.Load()
	inSet := a.inSet.search != nil
	timed := inSet && a.lacksSettings()
	if timed {
		a.inSet.sent()
	}
	a.conn.awaitSettings(a.request.Context(), a.deadline)
	switch {
	case !inSet, a.lacksSettings():
	case a.body == nil:
		a.inSet.sent()
	case timed:
		a.inSet.uploading()
	}
}

// lacksSettings reports whether the unit has yet to send anything on a new HTTP/2 connection. That wait counts toward the unit's latency,
// since the kernel also accepts connections for a process that is stopped or stuck.
func (a *attempt) lacksSettings() bool { return a.http2 && a.conn != nil && !a.conn.negotiated.Load() }

func (a *attempt) delivered() bool {
	if a.http2 {
		return a.streamed.Load()
	}
	return a.conn != nil && a.conn.written.Load() > a.offset
}

// reachedUnit reports whether the attempt's result is attributable to the unit.
func (a *attempt) reachedUnit() bool { return a.delivered() || a.lacksSettings() }

// metSilence reports whether the client has given up on a kept HTTP/2 connection in which the unit has sent nothing since the request. The
// unit may have stopped reading only that connection. A ping would detect that, but gRPC servers disconnect a client that sends several.
func (a *attempt) metSilence() bool {
	return a.http2 && a.kept && a.request.Context().Err() != nil && a.delivered() && a.conn.read.Load() == a.received
}

// checkResend returns why the transport must not send the request now, or nil.
func (a *attempt) checkResend() error {
	switch {
	case !a.delivered():
		return nil
	case !a.http2:
		return a.conn.failure()
	}
	// HTTP/2 retries only after REFUSED_STREAM and GOAWAY, which guarantee that nothing was processed: see RFC 9113, section 8.7.
	a.streamed.Store(false)
	if a.refusals++; a.refusals >= maxRefusals {
		return errRefusing
	}
	return nil
}

// grantRepeat reports whether a request that has failed after its delivery is sent once more, and if so renews its deadline. If the unit
// itself has dropped a new connection, the request is the likely cause, and must not crash a second unit.
func (a *attempt) grantRepeat() bool {
	e := a.exchange
	switch {
	case a.err == nil, !a.delivered(), e.repeated, e.reply != nil, !e.canResend():
		return false
	case !isSafe(e.request.Method), !a.kept && !errors.Is(a.err, duplex.ErrBroken):
		return false
	}
	e.repeated, e.deadline = true, time.Now().Add(e.waitTimeout)
	return true
}

// isSafe reports whether a method is safe (RFC 9110, section 9.2). A POST with an Idempotency-Key is not, since only the unit knows whether
// it honors the key.
func isSafe(method string) bool {
	return method == http.MethodGet || method == http.MethodHead || method == http.MethodOptions || method == http.MethodTrace
}
