package gateway

import (
	"bufio"
	"context"
	"io"
	"net"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"github.com/keelson-dev/keelson/internal/conn/shares"
)

const (
	// maxHeaderFields limits the memory of a request whose headers are many and short. Each field takes about fieldCost bytes.
	maxHeaderFields = 1000
	fieldCost       = 100

	// bufferedBytes is how much of an HTTP/1 response net/http buffers at most, to send it with a Content-Length.
	bufferedBytes = 2 << 10

	// resetTimeout is how long an HTTP/2 connection may take to send the reset of an interrupted response, before it is closed.
	resetTimeout = time.Second
)

// guard is the ResponseWriter of a request to a listener. It limits what the client can hold by not sending its body, or by not reading
// a response that Config.MaxRequests does not count, such as a rejection.
//
// It interrupts a read or a write through the deadlines of net/http, and only when it gives up, so the application's own deadlines apply.
type guard struct {
	http.ResponseWriter
	conn  net.Conn
	held  *shares.Held
	http2 bool

	counted   atomic.Bool  // against Config.MaxRequests
	grpc      atomic.Bool  // the request is a gRPC call
	responded atomic.Bool  // the response has begun, so the request may be a stream in both directions
	written   atomic.Int64 // bytes of the response's body
	writes    atomic.Int32 // in progress

	mu       sync.Mutex
	finished bool // the handler has returned or hijacked the connection, so the ResponseWriter must not be used
}

type guardKey struct{}

// guardOf returns nil for a request that has not arrived at a listener of a Server.
func guardOf(r *http.Request) *guard {
	g, _ := r.Context().Value(guardKey{}).(*guard)
	return g
}

// serveGuarded calls the listener's handler.
func (l *listener) serveGuarded(w http.ResponseWriter, r *http.Request) {
	g := &guard{ResponseWriter: w, conn: r.Context().Value(connKey{}).(net.Conn), http2: r.ProtoMajor == 2}
	g.grpc.Store(g.http2 && isGRPC(r.Header))
	g.held = shares.Hold(r, headerMemory(r), g.interruptWrite)
	defer g.held.Release()
	defer g.finish()

	// net/http decides by the type of its own request's Body what to do with the rest of it, so only a copy is changed.
	original := r
	r = r.WithContext(context.WithValue(r.Context(), guardKey{}, g))
	var body *guardedBody
	if r.Body != http.NoBody {
		body = &guardedBody{ReadCloser: r.Body, guard: g, timeout: l.stallTimeout, siblings: r.Context().Value(uploadsKey{}).(*uploads)}
		body.left.Store(r.ContentLength)
		if g.http2 {
			defer body.siblings.add(body)()
		}
		r.Body = body
	}
	defer func() { original.MultipartForm = r.MultipartForm }() // net/http removes its files

	l.handler.ServeHTTP(g, r)
	g.complete(body)
}

// headerMemory returns an estimate of the memory of a request's headers.
func headerMemory(r *http.Request) int {
	fields, size := len(r.Trailer), len(r.RequestURI)
	for name, values := range r.Header {
		fields, size = fields+len(values), size+len(name)
		for _, value := range values {
			size += len(value)
		}
	}
	return size + fields*fieldCost
}

// count exempts the request's writes until the returned function is called. It does nothing on nil.
func (g *guard) count() (end func()) {
	if g == nil {
		return func() {}
	}
	g.counted.Store(true)
	return func() { g.counted.Store(false) }
}

// forwardAs records the protocol to the unit. Without HTTP/2, the request is no gRPC call, whatever it claims. It does nothing on nil.
func (g *guard) forwardAs(http2 bool) {
	if g != nil && !http2 {
		g.grpc.Store(false)
	}
}

// complete sends what net/http would otherwise wait with after the handler, where nothing can count or interrupt it. body may be nil.
func (g *guard) complete(body *guardedBody) {
	if g.isFinished() {
		return
	}
	if g.http2 && body != nil {
		_ = body.ReadCloser.Close() // it frees what has been buffered, and never fails
	}
	hasUnreadBody := !g.http2 && body != nil && !body.ended.Load()
	if hasUnreadBody { // net/http may read the rest before it sends the response, to keep the connection
		patience := headerTimeout
		if body.timeout > 0 {
			patience = min(patience, body.timeout)
		}
		_ = http.NewResponseController(g.ResponseWriter).SetReadDeadline(time.Now().Add(patience))
	}

	isStatusOnly := g.written.Load() == 0 && g.Header().Get(grpcStatusHeader) != "" // a gRPC client needs that in one frame
	if (g.http2 && !isStatusOnly) || g.written.Load() > bufferedBytes {
		_ = g.FlushError() // the client is gone
	}
}

func (g *guard) finish() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.finished = true
}

func (g *guard) isFinished() bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.finished
}

// expire calls a method of the ResponseWriter that sets a deadline, with one in the past, unless the handler has finished.
func (g *guard) expire(set func(*http.ResponseController, time.Time) error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if !g.finished {
		_ = set(http.NewResponseController(g.ResponseWriter), time.Unix(1, 0)) // it fails only on a closed connection
	}
}

// interruptWrite makes a blocked write fail.
func (g *guard) interruptWrite() {
	if !g.http2 { // the write may also be waiting for the rest of the request's body
		g.expire((*http.ResponseController).SetReadDeadline)
	}
	g.expire((*http.ResponseController).SetWriteDeadline)
	time.AfterFunc(resetTimeout, func() {
		if g.writes.Load() > 0 {
			_ = g.conn.Close()
		}
	})
}

// writing must be called before anything that waits for the client to read, and its result afterwards.
func (g *guard) writing() (end func()) {
	g.responded.Store(true)
	if g.counted.Load() {
		return func() {}
	}
	g.writes.Add(1)
	g.held.BeginWrite()
	return func() {
		g.held.EndWrite()
		g.writes.Add(-1)
	}
}

func (g *guard) WriteHeader(code int) {
	if code >= http.StatusOK {
		g.responded.Store(true)
	}
	g.ResponseWriter.WriteHeader(code)
}

func (g *guard) Write(p []byte) (int, error) {
	defer g.writing()()
	g.written.Add(int64(len(p)))
	return g.ResponseWriter.Write(p)
}

func (g *guard) FlushError() error {
	defer g.writing()()
	return http.NewResponseController(g.ResponseWriter).Flush()
}

// Flush, Hijack and CloseNotify are for middleware that asserts their interfaces instead of calling Unwrap.
func (g *guard) Flush() { _ = g.FlushError() }

func (g *guard) Hijack() (net.Conn, *bufio.ReadWriter, error) {
	conn, buffered, err := http.NewResponseController(g.ResponseWriter).Hijack()
	if err == nil {
		g.finish()
	}
	return conn, buffered, err
}

func (g *guard) CloseNotify() <-chan bool {
	return g.ResponseWriter.(interface{ CloseNotify() <-chan bool }).CloseNotify()
}

func (g *guard) Unwrap() http.ResponseWriter { return g.ResponseWriter }

// guardedBody fails a Read with os.ErrDeadlineExceeded if it gets no byte in time.
type guardedBody struct {
	io.ReadCloser
	guard    *guard
	timeout  time.Duration // not positive means none
	siblings *uploads      // of its connection

	left    atomic.Int64 // bytes that have not been read; negative if the length is unknown
	waiting atomic.Bool  // a Read or a Close is in progress
	ended   atomic.Bool  // a Read has returned an error
}

func (b *guardedBody) Read(p []byte) (int, error) {
	defer b.watch()()
	n, err := b.ReadCloser.Read(p)
	b.left.Add(-int64(n))
	if err != nil {
		b.ended.Store(true)
	}
	return n, err
}

// Close, for HTTP/1, reads some of the rest.
func (b *guardedBody) Close() error {
	defer b.watch()()
	return b.ReadCloser.Close()
}

// watch limits a wait for the client until the returned function is called.
func (b *guardedBody) watch() (stop func()) {
	if b.timeout <= 0 {
		return func() {}
	}
	var stopped atomic.Bool
	b.waiting.Store(true)
	timer := time.AfterFunc(b.timeout, func() { b.giveUp(&stopped) })
	return func() {
		stopped.Store(true)
		timer.Stop()
		b.waiting.Store(false)
	}
}

// giveUp interrupts a wait that has lasted for the timeout, unless the request may pause or the client may be unable to send.
func (b *guardedBody) giveUp(stopped *atomic.Bool) {
	switch g := b.guard; {
	case stopped.Load() || g.grpc.Load() || g.responded.Load():
	case b.siblings.mayFillWindow():
		time.AfterFunc(b.timeout, func() { b.giveUp(stopped) })
	default:
		g.expire((*http.ResponseController).SetReadDeadline)
	}
}
