package fake

import (
	"context"
	"fmt"
	"io"
	"net/http"
)

// transport hands each request to a handler. Unlike a listener in memory, it has no goroutine between requests.
type transport struct{ handler http.Handler }

// RoundTrip returns when the handler has begun its response. The handler runs until the body is read or closed, or the request is canceled.
func (t transport) RoundTrip(req *http.Request) (*http.Response, error) {
	ctx, cancel := context.WithCancel(req.Context())
	served := req.Clone(ctx)
	served.RequestURI = req.URL.RequestURI()
	if served.Body == nil {
		served.Body = http.NoBody
	}
	if err := ctx.Err(); err != nil {
		cancel()
		_ = served.Body.Close()
		return nil, err
	}

	reader, writer := io.Pipe()
	w := &responseWriter{Writer: writer, header: http.Header{}, begun: make(chan *http.Response, 1)}
	stop := context.AfterFunc(ctx, func() { writer.CloseWithError(ctx.Err()) })
	go func() {
		defer func() {
			var err error
			if v := recover(); v != nil { // The handler aborts a response that it cannot finish.
				err = fmt.Errorf("the response was aborted: %v", v)
			}
			w.WriteHeader(http.StatusOK)
			stop()
			writer.CloseWithError(err)
			cancel()
			_ = served.Body.Close()
		}()
		t.handler.ServeHTTP(w, served)
	}()

	resp := <-w.begun
	resp.Request, resp.Body = req, body{Reader: reader, cancel: cancel}
	return resp, nil
}

// responseWriter is used by the handler's goroutine only.
type responseWriter struct {
	io.Writer

	header http.Header
	begun  chan *http.Response
	sent   bool
}

func (w *responseWriter) Header() http.Header { return w.header }

func (w *responseWriter) WriteHeader(code int) {
	if w.sent {
		return
	}
	w.sent = true
	w.begun <- &http.Response{
		StatusCode: code, Status: fmt.Sprintf("%d %s", code, http.StatusText(code)),
		Proto: "HTTP/1.1", ProtoMajor: 1, ProtoMinor: 1, Header: w.header.Clone(), ContentLength: -1,
	}
}

func (w *responseWriter) Write(data []byte) (int, error) {
	w.Flush()
	return w.Writer.Write(data)
}

// Flush only sends the header, since the pipe has no buffer.
func (w *responseWriter) Flush() { w.WriteHeader(http.StatusOK) }

// body stops the handler when it is closed.
type body struct {
	io.Reader

	cancel context.CancelFunc
}

func (b body) Close() error {
	b.cancel()
	return nil
}
