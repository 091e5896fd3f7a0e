package gateway

import (
	"io"
	"net/http"
	"net/http/httputil"
	"sync"
	"sync/atomic"
)

// trackedBody notes how far the body of a request has been read.
type trackedBody struct {
	io.Reader
	begun, finished atomic.Bool
}

func (b *trackedBody) Read(p []byte) (int, error) {
	b.begun.Store(true)
	n, err := b.Reader.Read(p)
	if err == io.EOF {
		b.finished.Store(true)
	}
	return n, err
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
