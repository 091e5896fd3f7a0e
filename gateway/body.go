package gateway

import (
	"io"
	"net/http"
	"net/http/httputil"
	"sync"
	"sync/atomic"
	"time"
)

// trackedBody notes how far the body of a request has been read.
type trackedBody struct {
	io.ReadCloser
	begun, finished atomic.Bool
	reading         chan struct{} // has a value during a Read
}

func (b *trackedBody) Read(p []byte) (int, error) {
	b.begun.Store(true)
	b.reading <- struct{}{}
	n, err := b.ReadCloser.Read(p)
	<-b.reading
	if err == io.EOF {
		b.finished.Store(true)
	}
	return n, err
}

// stopReading ends the reads of an HTTP/2 request's body. One that outlasts the handler can queue a WINDOW_UPDATE behind the end of the
// stream, at which net/http panics and drops the client's whole connection.
func (e *exchange) stopReading() {
	if e.body == nil || e.body.finished.Load() || e.request.ProtoMajor != 2 {
		return
	}
	_ = e.body.Close()
	select {
	case e.body.reading <- struct{}{}:
		<-e.body.reading
	case <-time.After(time.Second): // the application has wrapped the body without its Close
	}
}

// attemptBody leaves the request's body open for the next attempt. Since Go 1.27, the proxy would close it when a dial fails.
type attemptBody struct {
	body   *trackedBody
	closed atomic.Bool
}

func (b *attemptBody) Read(p []byte) (int, error) {
	if b.closed.Load() {
		return 0, http.ErrBodyReadAfterClose
	}
	return b.body.Read(p)
}

func (b *attemptBody) Close() error {
	b.closed.Store(true)
	return nil
}

// interruptibleBody is a body whose Close ends a Read that waits for the client. The HTTP/2 transport does not finish a response or report
// a broken connection before that. Closing the client's own body would not do, since with HTTP/1 that waits for the Read too.
type interruptibleBody struct {
	*io.PipeReader
	source io.Closer
	begin  func()
}

// interruptible reads from body only after the first Read. Its goroutine exits at the latest when the server ends the request.
func interruptible(body io.ReadCloser, buffers httputil.BufferPool) interruptibleBody {
	r, w := io.Pipe()
	fill := func() {
		buffer := buffers.Get()
		defer buffers.Put(buffer)
		_, err := io.CopyBuffer(w, body, buffer)
		_ = w.CloseWithError(err) // never fails
	}
	return interruptibleBody{PipeReader: r, source: body, begin: sync.OnceFunc(func() { go fill() })}
}

func (b interruptibleBody) Read(p []byte) (int, error) {
	b.begin()
	return b.PipeReader.Read(p)
}

func (b interruptibleBody) Close() error {
	_ = b.PipeReader.Close() // never fails
	return b.source.Close()
}
