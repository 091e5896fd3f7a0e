package tunnel

import (
	"bytes"
	"net"
	"runtime"
	"sync"
	"time"
)

const (
	// batchBytes is how much output may wait before a Write blocks.
	batchBytes = 16 << 10

	// flushTimeout is how long Close waits for output that the connection does not accept.
	flushTimeout = 250 * time.Millisecond
)

// batchConn joins the writes of an HTTP/2 connection. net/http flushes each frame by itself, which costs a TLS record and a system call at
// both ends. A batch waits for no timer, only for the goroutines that are ready to run. An idle batchConn has no goroutine and no buffer.
//
// As with a socket, a Write may return before it fails. The connection is then closed, and later writes return the error.
type batchConn struct {
	net.Conn
	buffers *sync.Pool // of *bytes.Buffer

	mu      sync.Mutex
	taken   sync.Cond     // is broadcast when waiting is emptied, or err is set
	waiting *bytes.Buffer // nil if there is no output for the next batch
	flushed chan struct{} // closed when flush returns; nil unless flush is running
	err     error
}

func newBatchConn(conn net.Conn, buffers *sync.Pool) *batchConn {
	c := &batchConn{Conn: conn, buffers: buffers}
	c.taken.L = &c.mu
	return c
}

func (c *batchConn) Write(p []byte) (int, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for c.err == nil && c.waiting != nil && c.waiting.Len() >= batchBytes {
		c.taken.Wait()
	}
	if c.err != nil {
		return 0, c.err
	}
	if c.waiting == nil {
		if c.waiting, _ = c.buffers.Get().(*bytes.Buffer); c.waiting == nil {
			c.waiting = new(bytes.Buffer)
		}
	}
	if c.flushed == nil {
		c.flushed = make(chan struct{})
		go c.flush()
	}
	return c.waiting.Write(p)
}

// flush writes batches until there is no more output.
func (c *batchConn) flush() {
	for {
		runtime.Gosched() // lets other streams add their frames
		batch := c.take()
		if batch == nil {
			return
		}
		if _, err := batch.WriteTo(c.Conn); err != nil {
			c.fail(err)
			_ = c.Conn.Close() // the reader notices this
		}
		batch.Reset()
		c.buffers.Put(batch)
	}
}

// take returns the next batch. After nil, flush must return.
func (c *batchConn) take() (batch *bytes.Buffer) {
	c.mu.Lock()
	defer c.mu.Unlock()
	batch, c.waiting = c.waiting, nil
	c.taken.Broadcast()
	if batch == nil {
		close(c.flushed)
		c.flushed = nil
	}
	return batch
}

// fail rejects further writes. It returns a channel that is closed when earlier writes have finished, or nil if they are.
func (c *batchConn) fail(err error) <-chan struct{} {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.err == nil {
		c.err = err
	}
	c.taken.Broadcast()
	return c.flushed
}

// Close first writes the pending output, such as the last response of a machine that stops.
func (c *batchConn) Close() error {
	if flushed := c.fail(net.ErrClosed); flushed != nil {
		select {
		case <-flushed:
		case <-time.After(flushTimeout):
		}
	}
	return c.Conn.Close()
}
