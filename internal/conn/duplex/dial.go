package duplex

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math"
	"net"
	"os"
	"sync"
	"sync/atomic"
	"time"
)

// A dial uses the frames of exec. Stdin has the client's bytes and Stdout the unit's, and an empty frame on either is a half-close. The
// agent returns the empty Stdin frame once it has passed on all input. An Exit frame reports a reset. The client ends the stream.
const (
	// DialSubresource of a unit connects to the TCP port in the parameter "port". The parameters "uid" and "fence" are preconditions.
	DialSubresource = "keelson-dial"

	// ReasonRefused is the reason in the Status of a dial that the unit has not accepted.
	ReasonRefused = "ConnectionRefused"
)

const (
	headLength = 3

	// readAhead is how many frames a Conn holds for its reader. A caller that only writes thereby notices a broken stream.
	readAhead = 2

	// closeTimeout is how long a closed Conn keeps its stream for the output that is still on its way.
	closeTimeout = 30 * time.Second

	// maxSilence is for Dialer.DetectSilence.
	maxSilence = 3 * keepAlive
)

// ErrBroken is wrapped by the errors of a Conn that has failed between the client and the agent, and not at the unit.
var ErrBroken = errors.New("the stream to the unit's agent broke")

// Conn is the client's end of a dial.
type Conn struct {
	address  addr
	lifetime context.Context // of the stream; its cause is the error of calls
	end      context.CancelCauseFunc

	output net.Conn // a pipe to the stream's input, which adds deadlines

	frames   chan []byte // closed after readErr is set
	readErr  error
	reading  chan struct{} // has a value while unread is in use
	unread   []byte
	deadline deadline

	unguarded context.Context // canceled when the Guarded frame arrives
	guard     context.CancelFunc
	longLived atomic.Bool // the LongLived frame has yet to be sent

	delivered chan struct{} // closed when the agent has confirmed the half-close
	closed    chan struct{}
	closing   sync.Once
}

// Dialer has the options of the client's end of a dial. The zero value works.
type Dialer struct {
	// Draining is called when a Draining frame arrives, possibly before Dial has returned. It must not block, and may be nil.
	Draining func()

	// DetectSilence breaks a connection on which the agent's KeepAlive frames no longer arrive, as when the member between them is frozen.
	DetectSilence bool
}

// OpenFunc starts the stream of a dial.
type OpenFunc = func(ctx context.Context, input io.Reader) (io.ReadCloser, error)

// Dial calls Dialer.Dial without options.
func Dial(ctx context.Context, name string, open OpenFunc) (*Conn, error) {
	return Dialer{}.Dial(ctx, name, open)
}

// Dial returns a connection over the stream that open starts. ctx limits only the call. name is the connection's remote address.
func (d Dialer) Dial(ctx context.Context, name string, open OpenFunc) (*Conn, error) {
	c := &Conn{
		address: addr(name), frames: make(chan []byte, readAhead), reading: make(chan struct{}, 1),
		delivered: make(chan struct{}), closed: make(chan struct{}),
	}
	c.lifetime, c.end = context.WithCancelCause(context.WithoutCancel(ctx))
	c.unguarded, c.guard = context.WithCancel(context.Background())
	var input net.Conn
	c.output, input = Pipe()
	context.AfterFunc(c.lifetime, func() { _ = input.Close() })
	detach := context.AfterFunc(ctx, func() { c.end(ctx.Err()) })
	stream, err := open(c.lifetime, &framer{from: input, longLived: &c.longLived, done: c.lifetime.Done()})
	if !detach() {
		if err == nil {
			_ = stream.Close()
		}
		err = ctx.Err()
	}
	if err != nil {
		c.end(err)
		return nil, err
	}
	go c.receive(stream, d)
	return c, nil
}

// framer turns the bytes from a pipe into Stdin frames. It ends only with the stream, since the end of the input would close the stream.
type framer struct {
	from      io.Reader
	longLived *atomic.Bool
	ended     bool
	done      <-chan struct{}
}

func (f *framer) Read(p []byte) (n int, err error) {
	if len(p) <= headLength {
		return 0, io.ErrShortBuffer
	}
	for n == 0 && err == nil && !f.ended {
		if f.longLived.CompareAndSwap(true, false) {
			return copy(p, []byte{LongLived, 0, 0}), nil
		}
		n, err = f.from.Read(p[headLength:min(len(p), headLength+math.MaxUint16)])
	}
	failed := err != nil && err != io.EOF
	if f.ended || isClosed(f.done) || failed {
		<-f.done
		return 0, io.EOF
	}
	f.ended = n == 0
	p[0] = Stdin
	binary.BigEndian.PutUint16(p[1:], uint16(n))
	return headLength + n, nil
}

// receive handles the agent's frames until the stream ends.
func (c *Conn) receive(stream io.ReadCloser, d Dialer) {
	defer CloseOnCancel(c.lifetime, stream)()
	confirm := sync.OnceFunc(func() { close(c.delivered) })
	silence := time.AfterFunc(maxSilence, func() { c.end(fmt.Errorf("%w: nothing has arrived for %s", ErrBroken, maxSilence)) })
	silence.Stop()
	for c.lifetime.Err() == nil {
		if d.DetectSilence {
			silence.Reset(maxSilence)
		}
		channel, data, err := ReadFrame(stream)
		silence.Stop() // the wait for a slow reader does not count
		switch {
		case err != nil:
			c.end(fmt.Errorf("%w: %w", ErrBroken, err))
		case channel == Exit:
			var result Result
			_ = json.Unmarshal(data, &result) // it is a reset in any case
			c.end(fmt.Errorf("the unit's connection was reset: %s", result.Error))
		case channel == Stdin:
			confirm()
		case channel == Guarded:
			c.guard()
		case channel == Draining && d.Draining != nil:
			d.Draining()
		case channel != Stdout || c.readErr != nil:
		case len(data) == 0:
			c.readErr = io.EOF
			close(c.frames)
		case !trySend(c.frames, data):
			select {
			case c.frames <- data:
			case <-c.closed:
			case <-c.lifetime.Done():
			}
		}
	}
	if c.readErr == nil {
		c.readErr = c.fail("read", context.Cause(c.lifetime))
		close(c.frames)
	}
}

// Read returns io.EOF only if the unit has closed its side.
func (c *Conn) Read(p []byte) (int, error) {
	expired := c.deadline.expired()
	if err := c.interruption(expired); err != nil {
		return 0, err
	}
	if !trySend(c.reading, struct{}{}) {
		select {
		case c.reading <- struct{}{}:
		case <-c.closed:
			return 0, c.interruption(expired)
		case <-expired:
			return 0, c.interruption(expired)
		}
	}
	defer func() { <-c.reading }()
	if len(c.unread) == 0 && len(p) > 0 {
		var open bool
		select {
		case c.unread, open = <-c.frames:
			if !open {
				return 0, c.readErr
			}
		case <-c.closed:
			return 0, c.interruption(expired)
		case <-expired:
			return 0, c.interruption(expired)
		}
	}
	n := copy(p, c.unread)
	c.unread = c.unread[n:]
	return n, nil
}

// trySend is much cheaper than a select that may wait, which locks all its channels.
func trySend[T any](c chan<- T, value T) bool {
	select {
	case c <- value:
		return true
	default:
		return false
	}
}

// interruption returns why a read must fail at once, or nil.
func (c *Conn) interruption(expired <-chan struct{}) error {
	switch {
	case isClosed(c.closed):
		return c.fail("read", net.ErrClosed)
	case isClosed(expired):
		return c.fail("read", os.ErrDeadlineExceeded)
	}
	return nil
}

// Write implements net.Conn. The connection remains usable after a timeout.
func (c *Conn) Write(p []byte) (int, error) {
	n, err := 0, c.lifetime.Err()
	if err == nil {
		n, err = c.output.Write(p)
	}
	switch {
	case err == nil:
		return n, nil
	case errors.Is(err, os.ErrDeadlineExceeded):
		return n, c.fail("write", os.ErrDeadlineExceeded)
	case c.lifetime.Err() != nil && !isClosed(c.closed):
		return n, c.fail("write", context.Cause(c.lifetime))
	}
	return n, c.fail("write", net.ErrClosed)
}

// Guarded reports whether the Guarded frame has arrived. It precedes all of the unit's bytes.
func (c *Conn) Guarded() bool { return c.unguarded.Err() != nil }

// AfterGuarded calls f once the connection is Guarded, as context.AfterFunc does.
func (c *Conn) AfterGuarded(f func()) (stop func() bool) { return context.AfterFunc(c.unguarded, f) }

// MarkLongLived sends the LongLived frame. It blocks as Write does, and has no effect after CloseWrite.
func (c *Conn) MarkLongLived() {
	c.longLived.Store(true)
	_, _ = c.Write(nil) // wakes the framer; a connection that has failed delays no stop
}

// CloseWrite lets the unit read to the end.
func (c *Conn) CloseWrite() error { return c.output.Close() }

// Close returns at once. Data that was written is still delivered, unless the process exits or the unit does not read it for closeTimeout.
func (c *Conn) Close() error {
	c.closing.Do(func() {
		close(c.closed)
		c.deadline.set(time.Time{})
		_ = c.output.Close()
		go func() {
			select {
			case <-c.delivered:
			case <-c.lifetime.Done():
			case <-time.After(closeTimeout):
			}
			c.end(net.ErrClosed)
		}()
	})
	return nil
}

// Reset ends the stream at once. The unit reads an error, unless it has received the half-close.
func (c *Conn) Reset() { c.end(net.ErrClosed) }

// LocalAddr implements net.Conn.
func (*Conn) LocalAddr() net.Addr { return addr("client") }

// RemoteAddr implements net.Conn.
func (c *Conn) RemoteAddr() net.Addr { return c.address }

// SetDeadline implements net.Conn.
func (c *Conn) SetDeadline(t time.Time) error {
	c.deadline.set(t)
	return c.SetWriteDeadline(t)
}

// SetReadDeadline implements net.Conn.
func (c *Conn) SetReadDeadline(t time.Time) error {
	c.deadline.set(t)
	return nil
}

// SetWriteDeadline implements net.Conn.
func (c *Conn) SetWriteDeadline(t time.Time) error {
	_ = c.output.SetWriteDeadline(t) // fails only if writes do
	return nil
}

func (c *Conn) fail(op string, err error) error {
	return &net.OpError{Op: op, Net: c.address.Network(), Addr: c.address, Err: err}
}

type addr string

func (addr) Network() string  { return "unit" }
func (a addr) String() string { return string(a) }
