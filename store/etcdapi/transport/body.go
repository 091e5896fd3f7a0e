package transport

import (
	"fmt"
	"io"
	"net/http"
	"os"
	"strconv"
	"time"
)

// body is the body of a request.
type body exchange

// expect prepares for a body, if one follows.
func (x *exchange) expect() {
	if h := x.request.Header["Content-Length"]; len(h) > 0 {
		n, err := strconv.ParseUint(h[0], 10, 63)
		malformed := err != nil || len(h) > 1
		if malformed || (n > 0 && x.s.ended) {
			x.refused = &refusal{http.StatusBadRequest, "a request has one Content-Length, which is that of its body"}
			return
		}
		x.announced = int64(n)
	}
	if x.s.ended {
		return
	}
	x.s.arrival = make(chan struct{}, 1)
	x.request.Body, x.request.ContentLength = (*body)(x), x.announced
	if x.request.Header.Get("Expect") == "100-continue" {
		x.expects = true
		delete(x.request.Header, "Expect")
	}
}

// arrived receives a part of the body. The reader calls it.
func (x *exchange) arrived(content []byte, end bool) error {
	c, s := x.s.conn, &x.s
	c.mu.Lock()
	if s.ended {
		c.mu.Unlock()
		return &connectionError{codeClosed, "data after the end of its stream"}
	}
	x.came += int64(len(content))
	s.ended = end
	if x.announced >= 0 && x.came > x.announced {
		x.reset(codeProtocol)
	}
	c.held += len(content)
	switch {
	case s.gone || s.answered:
		c.release(len(content))
	case len(content) > 0:
		if s.in == nil {
			s.in = c.server.buffers.get()
		}
		s.in = append(s.in, content...)
		x.room = s.in
	}
	c.mu.Unlock()
	x.hear()
	return nil
}

// trailers ends a body. The reader calls it.
func (v *visitor) trailers(flags byte, id uint32) error {
	if flags&flagEndStream == 0 {
		return &connectionError{codeProtocol, "trailers that do not end their stream"}
	}
	c := v.conn
	c.mu.Lock()
	s := c.streams[id]
	if s != nil && !s.ended {
		if v.reader.trailers() {
			s.exchange.late = v.reader.header()
		} else {
			s.exchange.reset(codeProtocol)
			s = nil
		}
	}
	c.mu.Unlock()
	if s == nil {
		return nil // the response has already been sent
	}
	return s.exchange.arrived(nil, true)
}

// hear wakes the goroutine that reads the body.
func (x *exchange) hear() {
	if x.s.arrival == nil {
		return
	}
	select {
	case x.s.arrival <- struct{}{}:
	default:
	}
}

// Read implements io.Reader. It returns os.ErrDeadlineExceeded once the read deadline has passed.
func (b *body) Read(p []byte) (int, error) {
	x := (*exchange)(b)
	if x.expects {
		x.expects = false
		x.inform(http.StatusContinue, nil) // the header belongs to the handler, which may be on another goroutine
	}
	for {
		n, granted, err := x.take(p)
		if granted {
			x.s.conn.flushSoon()
		}
		if n > 0 || err != nil || len(p) == 0 {
			return n, err
		}
		select {
		case <-x.s.arrival:
		case <-x.s.ctx.Done():
			if n, _, err = x.take(p); n == 0 && err == nil {
				err = errGone
			}
			return n, err
		}
	}
}

// take returns the buffered part of the body, and whether it granted the client more window. No data and no error means that more is to
// come.
func (x *exchange) take(p []byte) (n int, granted bool, err error) {
	c, s := x.s.conn, &x.s
	c.mu.Lock()
	defer c.mu.Unlock()
	switch {
	case x.over:
		return 0, false, http.ErrBodyReadAfterClose
	case len(s.in) > 0:
		n = copy(p, s.in)
		if s.in = s.in[n:]; len(s.in) == 0 {
			c.server.buffers.put(x.room)
			s.in, x.room = nil, nil
		}
		before := len(c.out)
		c.release(n)
		if back := webWindow - s.allowed - int64(len(s.in)); back > webWindow/4 && !s.ended && !s.gone {
			s.allowed += back
			c.out = appendWindow(c.out, s.id, uint32(back))
		}
		return n, len(c.out) > before, nil
	case s.ended && x.announced > x.came:
		return 0, false, fmt.Errorf("transport: the client announced a body of %d bytes and sent %d: %w", x.announced, x.came, io.ErrUnexpectedEOF)
	case s.ended:
		for name := range x.request.Trailer {
			x.request.Trailer[name] = x.late[name]
		}
		return 0, false, io.EOF
	case s.gone:
		return 0, false, errGone
	case x.reading.past:
		return 0, false, fmt.Errorf("transport: timed out reading the body: %w", os.ErrDeadlineExceeded)
	}
	return 0, false, nil
}

// Close implements io.Closer. It does not drain the rest of the body.
func (b *body) Close() error { return nil }

// limit is a deadline. The connection's mutex guards it.
type limit struct {
	timer *time.Timer
	past  bool
}

// lift clears the deadline.
func (l *limit) lift() {
	if l.timer != nil {
		l.timer.Stop()
		l.timer = nil
	}
}

// set sets or clears the deadline. wake is called when it expires.
func (x *exchange) set(l *limit, at time.Time, wake func()) {
	c := x.s.conn
	c.mu.Lock()
	defer c.mu.Unlock()
	l.lift()
	if l.past = false; at.IsZero() || x.over {
		return
	}
	left := time.Until(at)
	if left <= 0 {
		l.past = true
		wake()
		return
	}
	var timer *time.Timer
	timer = time.AfterFunc(left, func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		if l.timer == timer {
			l.past = true
			wake()
		}
	})
	l.timer = timer
}

// SetReadDeadline sets the deadline for reading the request body. It supports http.ResponseController.
func (x *exchange) SetReadDeadline(at time.Time) error {
	x.set(&x.reading, at, x.hear)
	return nil
}

// SetWriteDeadline sets the deadline for writing the response. It supports http.ResponseController.
func (x *exchange) SetWriteDeadline(at time.Time) error {
	x.set(&x.writing, at, x.s.wakeSender)
	return nil
}
