package transport

import (
	"context"
	"errors"
	"fmt"
	"log"
	"net/http"
	"os"
	"runtime/debug"
	"slices"
	"strconv"
	"time"

	"golang.org/x/net/http2/hpack"
)

// answerBuffer is how much of a response is buffered until its handler returns or flushes. A small response fits entirely, so it takes one
// write and gets a Content-Length.
const answerBuffer = maxFrame

// errGone is the error for a client that has reset its stream or closed its connection.
var errGone = errors.New("transport: the client has gone")

// exchange is a request that an http.Handler serves: its http.ResponseWriter, and its body. Like any http.ResponseWriter it is used by one
// goroutine.
type exchange struct {
	s       stream
	visitor *visitor
	request *http.Request
	refused *refusal

	header   http.Header
	fields   []hpack.HeaderField // the header at the time of WriteHeader
	code     int                 // 0 until then
	length   int64               // as declared by the handler, or -1
	written  int64
	buffer   []byte   // not sent yet
	begun    bool     // the headers have been sent
	bare     bool     // no body follows the headers
	trailers []string // as declared by the handler
	expects  bool     // the client waits for 100 Continue
	flows    bool     // the handler flushes, so nothing is buffered any more
	over     bool     // the handler has returned

	// Guarded by the connection's mutex.
	announced int64       // the declared length of the body, or -1
	came      int64       // bytes of the body received
	room      []byte      // the buffer that backs s.in
	late      http.Header // the client's trailers
	reading   limit
	writing   limit
}

// visit receives a header block: a request's headers, or its trailers.
func (c *conn) visit(flags byte, id uint32, block []byte) error {
	v := c.visitor
	defer v.reader.forget()
	if err := v.reader.read(block); err != nil {
		return err
	}
	if id <= c.last {
		return v.trailers(flags, id)
	}
	ctx, cancel := context.WithCancel(v.base)
	req, refused := v.reader.request(ctx, v)
	x := &exchange{visitor: v, request: req, refused: refused, length: -1, announced: -1}
	x.s = stream{conn: c, id: id, exchange: x, allowed: webWindow, ctx: ctx, cancel: cancel, ended: flags&flagEndStream != 0}
	if req == nil {
		cancel()
		c.mu.Lock()
		c.last = id
		c.out = appendReset(c.out, id, codeProtocol)
		c.mu.Unlock()
		return nil
	}
	x.expect()
	if !c.admit(&x.s) {
		cancel()
		return nil
	}
	v.tell()
	v.crew.start(&x.s)
	return nil
}

// run calls the handler. It returns a buffer for the next request.
func (x *exchange) run(scratch []byte) []byte {
	x.buffer = scratch[:0]
	returned := false
	defer func() {
		if !returned { // it panicked, or called runtime.Goexit
			x.fail(recover())
		}
		x.forget()
	}()
	server := x.visitor.server()
	if server.ReadTimeout > 0 {
		_ = x.SetReadDeadline(time.Now().Add(server.ReadTimeout))
	}
	if server.WriteTimeout > 0 {
		_ = x.SetWriteDeadline(time.Now().Add(server.WriteTimeout))
	}
	if x.refused != nil {
		http.Error(x, x.refused.why, x.refused.code)
	} else {
		x.visitor.handler.ServeHTTP(x, x.request)
	}
	if x.code == 0 {
		x.WriteHeader(http.StatusOK)
	}
	_ = x.send(x.buffer, true) // the handler has returned, so an error has no recipient
	returned = true
	scratch, x.buffer = x.buffer, nil // for the next response, even if the handler kept a reference
	return scratch
}

// fail ends the stream of a handler that did not return.
func (x *exchange) fail(v any) {
	c := x.s.conn
	c.mu.Lock()
	x.reset(codeInternal)
	c.mu.Unlock()
	if err, is := v.(error); v == nil || (is && errors.Is(err, http.ErrAbortHandler)) {
		return
	}
	logf := log.Printf
	if l := x.visitor.server().ErrorLog; l != nil {
		logf = l.Printf
	}
	logf("http: panic serving %v: %v\n%s", x.visitor.remote, v, debug.Stack())
}

// reset ends the stream before its response is complete, and cancels the handler's context. The mutex is held.
func (x *exchange) reset(code uint32) {
	if c := x.s.conn; !x.s.gone && !c.dead {
		c.out = appendReset(c.out, x.s.id, code)
		delete(c.streams, x.s.id)
		x.s.end()
		x.s.cancel() // does not block
	}
}

// forget ends the request when its handler is done with it.
func (x *exchange) forget() {
	c := x.s.conn
	x.s.cancel()
	c.mu.Lock()
	x.leave()
	c.mu.Unlock()
	c.flush()
	x.visitor.tell()
}

// leave releases the request's slot, and stops goroutines that outlive the handler from reading or writing. The mutex is held.
func (x *exchange) leave() {
	if x.over {
		return
	}
	c := x.s.conn
	x.over, x.s.answered = true, true
	c.running--
	c.remove(&x.s)
	x.s.end()
	x.reading.lift()
	x.writing.lift()
	c.checkIdle()
}

// EnableFullDuplex supports http.ResponseController. It does nothing, because streams are always full duplex.
func (x *exchange) EnableFullDuplex() error { return nil }

// Header implements http.ResponseWriter.
func (x *exchange) Header() http.Header {
	if x.header == nil {
		x.header = make(http.Header, 8)
	}
	return x.header
}

// WriteHeader implements http.ResponseWriter.
func (x *exchange) WriteHeader(code int) {
	if code < 100 || code > 999 {
		panic(fmt.Sprintf("transport: WriteHeader with %d, a status is from 100 to 999", code)) // as package net/http does
	}
	if x.code != 0 {
		return
	}
	if code < 200 {
		x.inform(code, appendFields(nil, x.header))
		return
	}
	x.code = code
	x.bare = x.request.Method == http.MethodHead || code == http.StatusNoContent || code == http.StatusNotModified
	h := x.Header()
	x.fields, x.trailers = appendFields(make([]hpack.HeaderField, 0, len(h)+3), h), trailerNames(h)
	if length := h.Get("Content-Length"); length != "" {
		n, err := strconv.ParseUint(length, 10, 63)
		if err == nil {
			x.length = int64(n)
		} else {
			x.fields = slices.DeleteFunc(x.fields, func(f hpack.HeaderField) bool { return f.Name == "content-length" })
		}
	}
	if c := x.s.conn; h.Get("Connection") == "close" { // the client should open a new one, as with package net/http
		c.mu.Lock()
		leaves := c.draining
		c.mu.Unlock()
		if !leaves {
			go c.leave()
		}
	}
}

// inform sends an informational response.
func (x *exchange) inform(code int, fields []hpack.HeaderField) {
	c := x.s.conn
	c.mu.Lock()
	if !x.begun && !x.s.gone && !c.dead {
		x.visitor.writer.head(x.s.id, 0, code, fields)
	}
	c.mu.Unlock()
	c.flush()
}

// Write implements http.ResponseWriter.
func (x *exchange) Write(p []byte) (int, error) {
	if x.code == 0 {
		x.WriteHeader(http.StatusOK)
	}
	x.written += int64(len(p))
	switch {
	case x.bare && x.request.Method == http.MethodHead:
		x.buffer = append(x.buffer, p[:min(len(p), answerBuffer-len(x.buffer))]...) // for detecting the content type
		return len(p), nil
	case x.bare:
		return 0, http.ErrBodyNotAllowed
	case x.length >= 0 && x.written > x.length:
		return 0, http.ErrContentLength
	}
	if x.flows {
		return len(p), x.send(p, false)
	}
	if len(x.buffer) > 0 && len(x.buffer)+len(p) > answerBuffer {
		if err := x.push(); err != nil {
			return 0, err
		}
	}
	if len(p) <= answerBuffer {
		x.buffer = append(x.buffer, p...)
		return len(p), nil
	}
	if err := x.send(p, false); err != nil {
		return 0, err
	}
	return len(p), nil
}

// Flush implements http.Flusher.
func (x *exchange) Flush() { _ = x.FlushError() }

// FlushError is like Flush but returns an error, for http.ResponseController. It blocks only while the client has a
// large backlog of unread data.
func (x *exchange) FlushError() error {
	if x.code == 0 {
		x.WriteHeader(http.StatusOK)
	}
	err := x.push()
	x.flows, x.buffer = true, nil // the response may last a long time
	x.s.conn.flushSoon()
	return err
}

// push sends the buffered data.
func (x *exchange) push() error {
	err := x.send(x.buffer, false)
	x.buffer = x.buffer[:0]
	return err
}

// complete adds the headers that the handler has omitted. The mutex is held.
func (x *exchange) complete(body []byte, last bool) {
	if _, said := x.header["Date"]; !said {
		x.fields = append(x.fields, hpack.HeaderField{Name: "date", Value: x.visitor.writer.now()})
	}
	if x.code == http.StatusNoContent || x.code == http.StatusNotModified {
		return
	}
	lengthKnown := last && (x.written > 0 || !x.bare)
	if x.length < 0 && lengthKnown {
		x.fields = append(x.fields, hpack.HeaderField{Name: "content-length", Value: strconv.FormatInt(x.written, 10)})
	}
	if _, said := x.header["Content-Type"]; !said && len(body) > 0 && x.header.Get("Content-Encoding") == "" {
		x.fields = append(x.fields, hpack.HeaderField{Name: "content-type", Value: http.DetectContentType(body)})
	}
}

// send queues a part of the response for writing, preceded by the headers if it is the first part. It first waits while the client has a
// large backlog.
func (x *exchange) send(p []byte, last bool) error {
	c, s, ends := x.s.conn, &x.s, last
	var trailers []hpack.HeaderField
	if last {
		trailers = trailerFields(x.header, x.trailers)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if !x.begun && !s.gone && !c.dead {
		x.begun = true
		x.complete(p, last)
		flags := byte(0)
		noBody := len(p) == 0 || x.bare
		if last && noBody && len(trailers) == 0 {
			flags, last = flagEndStream, false
		}
		x.visitor.writer.head(s.id, flags, x.code, x.fields)
		x.fields = nil
	}
	if x.bare {
		p = nil
	}
	for {
		if s.gone || c.dead {
			return errGone
		}
		if x.writing.past {
			x.reset(codeInternal)
			return fmt.Errorf("transport: the client is not reading the response: %w", os.ErrDeadlineExceeded)
		}
		for len(p) > 0 && len(c.out) <= highWater {
			n := int(min(int64(len(p)), maxFrame, s.window, c.window))
			if n <= 0 {
				break
			}
			flags := byte(0)
			if last && n == len(p) && len(trailers) == 0 {
				flags, last = flagEndStream, false
			}
			if len(p) > maxFrame && cap(c.out) < largeBuffer {
				c.out = append(c.server.large.get(), c.out...)
			}
			c.out = append(appendFrameHeader(c.out, n, frameData, flags, s.id), p[:n]...)
			s.window -= int64(n)
			c.window -= int64(n)
			p = p[n:]
		}
		if len(p) == 0 {
			break
		}
		x.wait()
	}
	switch {
	case last && len(trailers) > 0:
		x.visitor.writer.head(s.id, flagEndStream, 0, trailers)
	case last:
		c.out = appendFrameHeader(c.out, 0, frameData, flagEndStream, s.id)
	}
	switch {
	case ends: // at once: the client may send its next request before this goroutine resumes
		x.leave()
	case len(c.out) > answerBuffer/4: // the response may last a long time
		c.beginFlusher()
		c.wantFlush()
	}
	return nil
}

// wait blocks until a retry may succeed. The caller holds the mutex, which is released while waiting.
func (x *exchange) wait() {
	c, s := x.s.conn, &x.s
	if s.writable == nil {
		s.writable = make(chan struct{})
	}
	if s.window > 0 && !s.queued { // otherwise it is woken when its window grows
		s.queued = true
		c.blocked = append(c.blocked, s)
	}
	writable := s.writable
	c.mu.Unlock()
	c.flushSoon()
	<-writable // also closed when the stream ends or the write deadline passes
	c.mu.Lock()
}
