package duplex

import (
	"io"
	"net"
	"os"
	"sync"
	"time"
)

// PipeEnd is one end of a Pipe. It is safe for concurrent use.
type PipeEnd struct{ in, out *flow }

// Pipe is like net.Pipe: it has no buffer, and a Write returns once Reads have consumed all of its data. It is several times cheaper, since
// a Write fills the buffer of a waiting Read itself, and does not wait for that Read to return.
func Pipe() (*PipeEnd, *PipeEnd) {
	there, back := newFlow(), newFlow()
	return &PipeEnd{in: back, out: there}, &PipeEnd{in: there, out: back}
}

// Read implements net.Conn. It returns 0 and nil for an empty Write.
func (e *PipeEnd) Read(p []byte) (int, error) { return e.in.read(p) }

// Write implements net.Conn.
func (e *PipeEnd) Write(p []byte) (int, error) { return e.out.write(p) }

// DiscardInput makes this end's reads fail. The other end's writes succeed without effect, until either is closed.
func (e *PipeEnd) DiscardInput() { e.in.change(func() { e.in.discarding = true }) }

// Close implements net.Conn. It never fails.
func (e *PipeEnd) Close() error {
	e.in.close(&e.in.reader)
	e.out.close(&e.out.writer)
	return nil
}

// SetDeadline implements net.Conn.
func (e *PipeEnd) SetDeadline(t time.Time) error {
	e.in.setDeadline(&e.in.reader, t)
	return e.SetWriteDeadline(t)
}

// SetReadDeadline implements net.Conn.
func (e *PipeEnd) SetReadDeadline(t time.Time) error {
	e.in.setDeadline(&e.in.reader, t)
	return nil
}

// SetWriteDeadline implements net.Conn.
func (e *PipeEnd) SetWriteDeadline(t time.Time) error {
	e.out.setDeadline(&e.out.writer, t)
	return nil
}

// LocalAddr implements net.Conn.
func (*PipeEnd) LocalAddr() net.Addr { return addr("pipe") }

// RemoteAddr implements net.Conn.
func (*PipeEnd) RemoteAddr() net.Addr { return addr("pipe") }

// flow is one direction of a Pipe.
type flow struct {
	mu      sync.Mutex
	changed sync.Cond // is broadcast for each change that a call may wait for

	reader, writer side
	discarding     bool

	// The Read that has its turn waits while offered is set. A Write copies count bytes to space, and then sets filled instead.
	space           []byte
	count           int
	offered, filled bool
}

// side is the reader or the writer of a flow.
type side struct {
	busy            bool // a call has its turn
	closed, expired bool
	timer           *time.Timer // of the deadline; may be nil
}

func newFlow() *flow {
	f := new(flow)
	f.changed.L = &f.mu
	return f
}

func (f *flow) read(p []byte) (int, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for f.reader.busy && f.readError() == nil {
		f.changed.Wait()
	}
	if err := f.readError(); err != nil || len(p) == 0 {
		return 0, err
	}
	f.reader.busy, f.space, f.offered = true, p, true
	f.changed.Broadcast()
	for !f.filled && f.readError() == nil {
		f.changed.Wait()
	}
	filled := f.filled
	f.reader.busy, f.space, f.offered, f.filled = false, nil, false, false
	f.changed.Broadcast()
	if !filled {
		return 0, f.readError()
	}
	return f.count, nil
}

func (f *flow) readError() error {
	switch {
	case f.reader.closed, f.discarding:
		return io.ErrClosedPipe
	case f.writer.closed:
		return io.EOF
	case f.reader.expired:
		return os.ErrDeadlineExceeded
	}
	return nil
}

func (f *flow) write(p []byte) (n int, err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for f.writer.busy && f.writeError() == nil {
		f.changed.Wait()
	}
	if err := f.writeError(); err != nil {
		return 0, err
	}
	f.writer.busy = true
	for done := false; !done; {
		switch err = f.writeError(); {
		case err != nil:
			done = true
		case f.discarding:
			n, done = len(p), true
		case f.offered:
			f.count = copy(f.space, p[n:])
			f.offered, f.filled = false, true
			f.changed.Broadcast()
			n += f.count
			done = n == len(p)
		default:
			f.changed.Wait()
		}
	}
	f.writer.busy = false
	f.changed.Broadcast()
	return n, err
}

func (f *flow) writeError() error {
	switch {
	case f.writer.closed, f.reader.closed:
		return io.ErrClosedPipe
	case f.writer.expired:
		return os.ErrDeadlineExceeded
	}
	return nil
}

func (f *flow) change(apply func()) {
	f.mu.Lock()
	defer f.mu.Unlock()
	apply()
	f.changed.Broadcast()
}

func (f *flow) close(s *side) {
	f.change(func() {
		s.closed = true
		s.stopTimer()
	})
}

func (f *flow) setDeadline(s *side, t time.Time) {
	f.change(func() {
		s.stopTimer()
		left := time.Until(t)
		s.expired = !t.IsZero() && left <= 0
		if left <= 0 || s.closed {
			return
		}
		var timer *time.Timer
		expire := func() { s.expired = s.expired || s.timer == timer } // unless it was stopped too late
		timer = time.AfterFunc(left, func() { f.change(expire) })
		s.timer = timer
	})
}

func (s *side) stopTimer() {
	if s.timer != nil {
		s.timer.Stop()
		s.timer = nil
	}
}
