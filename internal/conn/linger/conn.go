package linger

import (
	"bufio"
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"github.com/keelson-dev/keelson/internal/conn/duplex"
)

const (
	// Patience is how long a client may be silent after the server has written everything.
	Patience = 10 * time.Minute

	// cancelGrace is how long a connection outlives its request's context, for a close frame.
	cancelGrace = time.Second
)

// Wrap returns a ResponseWriter whose hijacked connection lingers when it is closed. The handler must call finish, which closes that
// connection, if there is one, and waits for the client.
func Wrap(w http.ResponseWriter, r *http.Request) (wrapped http.ResponseWriter, finish func()) {
	h := &hijacker{ResponseWriter: w, ctx: r.Context()}
	return h, func() {
		if h.conn != nil {
			h.conn.finish()
		}
	}
}

type hijacker struct {
	http.ResponseWriter
	ctx  context.Context
	conn *conn // nil until Hijack
}

func (h *hijacker) Unwrap() http.ResponseWriter { return h.ResponseWriter }

func (h *hijacker) Hijack() (net.Conn, *bufio.ReadWriter, error) {
	raw, buffered, err := http.NewResponseController(h.ResponseWriter).Hijack()
	if err != nil {
		return nil, nil, err
	}
	h.conn = newConn(h.ctx, raw, duplex.Resume(raw, buffered.Reader))
	return h.conn, bufio.NewReadWriter(bufio.NewReader(h.conn), bufio.NewWriter(h.conn)), nil
}

// conn is a connection that is closed in two steps. Close takes it from its user, and release closes the socket.
type conn struct {
	net.Conn
	input io.Reader // the socket, after the bytes that the HTTP server has read ahead

	reading, writing chan struct{} // each has a value during a call; linger keeps both
	closed           chan struct{} // closed by Close
	released         chan struct{} // closed by release
	silence          *time.Timer   // calls release; it runs once ending is set
	ending           atomic.Bool
	muted            bool // writes fail; guarded by writing

	closing, releasing sync.Once
	background         sync.WaitGroup
}

func newConn(ctx context.Context, raw net.Conn, input io.Reader) *conn {
	c := &conn{
		Conn: raw, input: input, reading: make(chan struct{}, 1), writing: make(chan struct{}, 1),
		closed: make(chan struct{}), released: make(chan struct{}),
	}
	c.silence = time.AfterFunc(Patience, c.release)
	c.silence.Stop()
	c.background.Go(func() {
		select {
		case <-c.released:
		case <-ctx.Done():
		}
		select {
		case <-c.released:
		case <-time.After(cancelGrace):
			c.release()
		}
	})
	c.background.Go(c.linger)
	return c
}

func (c *conn) Read(p []byte) (int, error) {
	if !c.enter(c.reading) {
		return 0, net.ErrClosed
	}
	defer func() { <-c.reading }()
	return c.receive(p)
}

func (c *conn) receive(p []byte) (int, error) {
	n, err := c.input.Read(p)
	if n > 0 && c.ending.Load() {
		c.silence.Reset(Patience)
	}
	return n, err
}

func (c *conn) Write(p []byte) (int, error) {
	if !c.enter(c.writing) {
		return 0, net.ErrClosed
	}
	defer func() { <-c.writing }()
	if c.muted {
		return 0, net.ErrClosed
	}
	return c.Conn.Write(p)
}

// enter takes the turn to read or to write, unless the connection is closed.
func (c *conn) enter(turn chan struct{}) bool {
	select {
	case <-c.closed:
		return false
	default:
	}
	select {
	case <-c.closed:
		return false
	case turn <- struct{}{}:
		return true
	}
}

// CloseWrite lets the client read to the end. The error is errors.ErrUnsupported if only closing the socket can do that.
func (c *conn) CloseWrite() error {
	err := closeWrite(c.Conn)
	if secure, ok := c.Conn.(interface{ NetConn() net.Conn }); ok && err != nil { // TLS gives its alert only 5 s to be written
		return closeWrite(secure.NetConn())
	}
	return err
}

func closeWrite(c io.Closer) error {
	if half, ok := c.(interface{ CloseWrite() error }); ok {
		return half.CloseWrite()
	}
	return errors.ErrUnsupported
}

// Close interrupts reads and writes, and returns at once. Data written before is still delivered. It never fails.
func (c *conn) Close() error {
	c.closing.Do(func() {
		_ = c.SetDeadline(time.Unix(1, 0))
		close(c.closed)
	})
	return nil
}

// linger waits for Close, and then discards input until the client has closed the connection too.
func (c *conn) linger() {
	<-c.closed
	defer c.release()
	c.beginEnding()
	c.reading <- struct{}{}
	c.writing <- struct{}{}
	_ = c.SetDeadline(time.Time{})
	if c.CloseWrite() != nil {
		return
	}
	discarded := make([]byte, 4<<10)
	for {
		if _, err := c.receive(discarded); err != nil {
			return
		}
	}
}

// beginEnding starts to count the client's silence.
func (c *conn) beginEnding() {
	if !c.ending.Swap(true) {
		c.silence.Reset(Patience)
	}
}

func (c *conn) release() {
	c.releasing.Do(func() {
		_ = c.Conn.Close()
		close(c.released)
	})
}

// finish closes the connection, and returns when the socket is closed.
func (c *conn) finish() {
	_ = c.Close()
	c.background.Wait()
	c.silence.Stop()
}
