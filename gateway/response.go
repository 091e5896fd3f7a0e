package gateway

import (
	"bufio"
	"io"
	"net"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/keelson-dev/keelson/internal/conn/forwarding"
)

const (
	// flushDelay is how long a part of a response with a Content-Length may wait for the rest. Other responses are flushed immediately.
	flushDelay = 10 * time.Millisecond

	// passDelay limits how long a request's body waits for a response that is being forwarded. See holdBody.
	passDelay = 100 * time.Millisecond
)

// clientWriter receives the response of one attempt from the proxy. It hides the proxy's side effects from the client.
type clientWriter struct {
	http.ResponseWriter
	exchange *exchange

	gone     bool           // a write has failed, which over HTTP/2 can precede the cancellation of the request
	isEmpty  bool           // the response has neither a body nor trailers
	switched *http.Response // nil unless the unit has switched protocols

	// These are set if the client expects 100 Continue.
	passed    func() // releases the request's body
	continued atomic.Bool
}

// writer returns the destination of the unit's response.
func (a *attempt) writer() http.ResponseWriter {
	a.client.ResponseWriter, a.client.exchange = a.response, a.exchange
	return &a.client
}

func (w *clientWriter) Unwrap() http.ResponseWriter { return w.ResponseWriter }

// prepare must be called with the unit's response before the proxy writes it.
func (w *clientWriter) prepare(response *http.Response) {
	if h := w.Header(); len(h["Content-Type"]) == 0 {
		h["Content-Type"] = nil // or net/http would guess one if the unit has sent none, and could turn an upload into HTML
	}
	hasTrailers := len(response.Trailer) > 0
	if r := w.exchange.request; hasTrailers && r.Proto == "HTTP/1.1" && r.Method != http.MethodHead {
		response.Header.Del("Content-Length") // only chunks can be followed by trailers
	}
	w.isEmpty = response.ContentLength == 0 && !hasTrailers
	if response.StatusCode == http.StatusSwitchingProtocols {
		w.switched = response
	}
	if w.passed != nil && mayNeedBody(response) { // the client would not send it after a response that closes the connection
		w.WriteHeader(http.StatusContinue)
	}
}

// mayNeedBody reports whether a unit that has not sent 100 Continue may still read the request's body, as a streaming echo does.
func mayNeedBody(response *http.Response) bool {
	return response.StatusCode/100 == 2 && response.ContentLength != 0 && !response.Close
}

func (w *clientWriter) WriteHeader(code int) {
	isFinal := code >= http.StatusOK
	switch {
	case !isFinal && !w.exchange.request.ProtoAtLeast(1, 1): // RFC 9110, section 15.2
	case code == http.StatusContinue && w.passed != nil && w.continued.Swap(true): // the server has sent its own
	default:
		w.ResponseWriter.WriteHeader(code)
	}
	if w.passed != nil && (isFinal || code == http.StatusContinue) {
		w.passed()
	}
}

func (w *clientWriter) Write(p []byte) (int, error) {
	n, err := w.ResponseWriter.Write(p)
	w.gone = err != nil
	return n, err
}

// FlushError leaves an empty response in one HTTP/2 frame. A gRPC client accepts a status among the headers only in that form.
func (w *clientWriter) FlushError() error {
	if w.isEmpty {
		return nil
	}
	return http.NewResponseController(w.ResponseWriter).Flush()
}

// Hijack is called before the proxy writes a 101 response.
func (w *clientWriter) Hijack() (net.Conn, *bufio.ReadWriter, error) {
	conn, buffered, err := http.NewResponseController(w.ResponseWriter).Hijack()
	if err != nil {
		return nil, nil, err
	}
	w.switched.Request = nil // or the response to a POST would get a Content-Length
	moveSocketHeaders(w.Header(), w.switched.Header)
	// The proxy reads only from conn, and would lose what the client has sent without waiting for the response.
	unit, writable := w.switched.Body.(io.Writer)
	if body := w.exchange.body; writable && (body == nil || body.finished.Load()) {
		_, _ = io.CopyN(unit, buffered, int64(buffered.Reader.Buffered())) // the proxy notices a broken connection
	}
	if strings.EqualFold(w.switched.Header.Get("Upgrade"), "websocket") {
		conn = socketConn{Conn: conn}
	}
	return conn, buffered, nil
}

// holdBody lets the unit decide whether a client that expects 100 Continue receives it. The server sends it at the first read of the body,
// which the transport begins as soon as it has parsed any response, even a rejection that the proxy has yet to forward.
func (w *clientWriter) holdBody(out *http.Request) {
	if out.Body == nil || !forwarding.ExpectsContinue(w.exchange.request) {
		return
	}
	passed := make(chan struct{})
	w.passed = sync.OnceFunc(func() { close(passed) })
	wait := sync.OnceFunc(func() {
		select {
		case <-passed:
		case <-time.After(passDelay): // the unit ignores Expect
		}
		w.continued.Store(true)
	})
	hold := func(body io.ReadCloser) io.ReadCloser {
		return &heldBody{ReadCloser: forwarding.KeepEarlyResponse(out.Context(), body), wait: wait}
	}
	out.Body = hold(out.Body)
	if getBody := out.GetBody; getBody != nil { // for the transport's retries
		out.GetBody = func() (io.ReadCloser, error) {
			body, err := getBody()
			if err != nil {
				return nil, err
			}
			return hold(body), nil
		}
	}
}

type heldBody struct {
	io.ReadCloser
	wait func()
}

func (b *heldBody) Read(p []byte) (int, error) {
	b.wait()
	return b.ReadCloser.Read(p)
}
