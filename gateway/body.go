package gateway

import (
	"errors"
	"io"
	"net/http"
	"net/http/httputil"
	"reflect"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

// trackedBody records how much of a request's body has been read, and why reading stopped.
type trackedBody struct {
	io.ReadCloser
	begun, finished, closed atomic.Bool
	failure                 atomic.Pointer[Error] // the response for a failed Read, unless Close caused the failure
	reading                 chan struct{}         // has a value during a Read
}

func newTrackedBody(body io.ReadCloser) *trackedBody {
	return &trackedBody{ReadCloser: body, reading: make(chan struct{}, 1)}
}

func (e *exchange) trackBody() {
	if r := e.request; e.body == nil && r.ContentLength != 0 && r.Body != nil {
		e.body = newTrackedBody(r.Body)
		guardOf(r).forwardAs(e.http2)
		_ = http.NewResponseController(e.response).EnableFullDuplex() // a ResponseWriter without support is used unchanged
	}
}

func (b *trackedBody) Read(p []byte) (int, error) {
	b.reading <- struct{}{}
	n, err := b.ReadCloser.Read(p)
	if errors.Is(err, io.EOF) {
		b.finished.Store(true)
	} else if err != nil && !b.closed.Load() && !errors.Is(err, http.ErrBodyReadAfterClose) { // the server may close it too
		b.failure.CompareAndSwap(nil, bodyError(err))
	}
	<-b.reading
	return n, err
}

func (b *trackedBody) Close() error {
	b.closed.Store(true)
	return b.ReadCloser.Close()
}

// awaitRead waits for a Read that should be about to return.
func (b *trackedBody) awaitRead() {
	select {
	case b.reading <- struct{}{}:
		<-b.reading
	case <-time.After(time.Second): // the application may have wrapped the body without its Close
	}
}

// stopReading stops the reads of an HTTP/2 request's body. A read that outlives the handler can queue a WINDOW_UPDATE after the end of the
// stream, which makes net/http panic and drop the client's whole connection.
func (e *exchange) stopReading() {
	if e.body == nil || e.body.finished.Load() || e.request.ProtoMajor != 2 {
		return
	}
	_ = e.body.Close()
	e.body.awaitRead()
}

// setBody sets the body of an outgoing request. The transport may retry as long as nothing has been read.
func (e *exchange) setBody(out *http.Request, buffers httputil.BufferPool) {
	if len(out.Trailer) > 0 {
		out.ContentLength, out.TransferEncoding = -1, []string{"chunked"}
	}
	out.Body = e.newBody(out.Trailer, buffers)
	out.GetBody = func() (io.ReadCloser, error) {
		if e.body.begun.Load() {
			return nil, errBodySent
		}
		return e.newBody(out.Trailer, buffers), nil
	}
}

// newBody returns a body whose Close, for HTTP/2, interrupts a Read that waits for the client. Until that Read returns, the HTTP/2
// transport neither finishes a response nor reports a broken connection.
func (e *exchange) newBody(trailer http.Header, buffers httputil.BufferPool) io.ReadCloser {
	body := &attemptBody{body: e.body, received: e.request.Trailer, trailer: trailer}
	switch {
	case !e.http2:
	case e.request.ProtoMajor == 2 && isServersBody(e.request.Body):
		body.interrupts = true // the server's own body; a wrapper might not forward Close
	default:
		return interruptible(body, buffers)
	}
	return body
}

// isServersBody reports whether the body of an HTTP/2 request is the one that the server has created.
func isServersBody(body io.ReadCloser) bool {
	_, guarded := body.(*guardedBody)
	return guarded || strings.HasSuffix(reflect.TypeOf(body).String(), "requestBody")
}

// attemptBody leaves a request's body open for the next attempt, unless it has been read from.
type attemptBody struct {
	body              *trackedBody
	received, trailer http.Header // the trailers of the incoming and the outgoing request
	interrupts        bool        // closing body interrupts a Read

	used, closed atomic.Bool
}

func (b *attemptBody) Read(p []byte) (int, error) {
	if b.closed.Load() {
		return 0, http.ErrBodyReadAfterClose
	}
	b.body.begun.Store(true)
	if b.used.Store(true); b.closed.Load() { // Close may have missed that
		return 0, http.ErrBodyReadAfterClose
	}
	n, err := b.body.Read(p)
	if errors.Is(err, io.EOF) {
		for name := range b.trailer {
			b.trailer[name] = b.received[name]
		}
	}
	return n, err
}

func (b *attemptBody) Close() error {
	if b.closed.Store(true); b.interrupts && b.used.Load() {
		return b.body.Close()
	}
	return nil
}

// interruptibleBody reads through a pipe, for a body whose Close does not interrupt a Read. For HTTP/1, Close waits for the Read instead.
type interruptibleBody struct {
	*io.PipeReader
	source io.Closer
	begin  func()
}

// interruptible reads from body only after the first Read. Its goroutine exits at the latest when the server ends the request.
func interruptible(body io.ReadCloser, buffers httputil.BufferPool) *interruptibleBody {
	r, w := io.Pipe()
	fill := func() {
		buffer := buffers.Get()
		defer buffers.Put(buffer)
		_, err := io.CopyBuffer(w, body, buffer)
		_ = w.CloseWithError(err) // never fails
	}
	return &interruptibleBody{PipeReader: r, source: body, begin: sync.OnceFunc(func() { go fill() })}
}

func (b *interruptibleBody) Read(p []byte) (int, error) {
	b.begin()
	return b.PipeReader.Read(p)
}

func (b *interruptibleBody) Close() error {
	_ = b.PipeReader.Close() // never fails
	return b.source.Close()
}
