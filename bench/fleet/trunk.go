package main

import (
	"bufio"
	"context"
	"encoding/binary"
	"io"
	"math"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/keelson-dev/keelson/internal/conn/memnet"
	"github.com/keelson-dev/keelson/internal/rungroup"
)

// A frame is a type, a 32-bit stream ID, a 16-bit length and that many bytes.
const (
	frameOpen byte = iota
	frameData
	frameClose
	frameAccepted

	headerBytes = 7
)

// trunk carries many connections over one socket. An idle one has no goroutine and no buffer, so that the trunk adds little to the memory
// that is measured. Flow control is left to HTTP/2.
type trunk struct {
	socket     net.Conn
	unaccepted chan struct{} // has a token for each stream that this side has opened, until the peer accepts it
	failed     chan struct{}

	mu      sync.Mutex
	inboxes map[uint32]*memnet.Conn // by stream; nil once the socket has failed
}

func newTrunk(socket net.Conn, backlog int) *trunk {
	return &trunk{socket: socket, unaccepted: make(chan struct{}, backlog), failed: make(chan struct{}), inboxes: map[uint32]*memnet.Conn{}}
}

// receive delivers frames until the socket fails, and then closes all streams. accept gets those that the peer opens.
func (t *trunk) receive(accept func(net.Conn)) {
	defer t.close()
	r := bufio.NewReaderSize(t.socket, 64<<10)
	header, buffer := make([]byte, headerBytes), make([]byte, math.MaxUint16)
	for {
		if _, err := io.ReadFull(r, header); err != nil {
			return
		}
		id, data := binary.BigEndian.Uint32(header[1:]), buffer[:binary.BigEndian.Uint16(header[5:])]
		if _, err := io.ReadFull(r, data); err != nil {
			return
		}
		t.mu.Lock()
		inbox := t.inboxes[id]
		t.mu.Unlock()
		switch {
		case header[0] == frameOpen:
			accept(t.add(id))
		case header[0] == frameAccepted:
			<-t.unaccepted
		case inbox == nil: // this side has closed it
		case header[0] == frameData:
			_, _ = inbox.Write(data) // fails only if this side has just closed it
		default:
			_ = inbox.Close()
		}
	}
}

func (t *trunk) close() {
	_ = t.socket.Close()
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, inbox := range t.inboxes {
		_ = inbox.Close()
	}
	t.inboxes = nil
	close(t.failed)
}

// enterBacklog retries while the peer's backlog is full, at the intervals at which TCP retransmits a SYN.
func (t *trunk) enterBacklog(ctx context.Context) error {
	for delay := time.Second; ; delay *= 2 {
		select {
		case t.unaccepted <- struct{}{}:
			return nil
		case <-t.failed:
			return net.ErrClosed
		default:
		}
		if !rungroup.Sleep(ctx, delay) {
			return ctx.Err()
		}
	}
}

// add returns a new stream. If the socket has failed, so do its writes.
func (t *trunk) add(id uint32) *stream {
	near, far := memnet.Pipe()
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.inboxes != nil {
		t.inboxes[id] = far
	}
	return &stream{Conn: near, trunk: t, id: id}
}

// send writes a frame. A TCP connection does not interleave concurrent writes.
func (t *trunk) send(frame byte, id uint32, data []byte) error {
	header := [headerBytes]byte{frame}
	binary.BigEndian.PutUint32(header[1:], id)
	binary.BigEndian.PutUint16(header[5:], uint16(len(data)))
	_, err := (&net.Buffers{header[:], data}).WriteTo(t.socket)
	return err
}

// stream is a connection in a trunk. It reads from a pipe that the trunk fills.
type stream struct {
	net.Conn
	trunk *trunk
	id    uint32
}

func (s *stream) Write(p []byte) (n int, err error) {
	if _, err := s.Conn.Write(nil); err != nil { // closed, or past its deadline
		return 0, err
	}
	for chunk := range slices.Chunk(p, math.MaxUint16) {
		if err := s.trunk.send(frameData, s.id, chunk); err != nil {
			return n, err
		}
		n += len(chunk)
	}
	return n, nil
}

func (s *stream) Close() error {
	s.trunk.mu.Lock()
	delete(s.trunk.inboxes, s.id)
	s.trunk.mu.Unlock()
	_ = s.trunk.send(frameClose, s.id, nil) // a failed socket closes it, too
	return s.Conn.Close()
}

func (s *stream) LocalAddr() net.Addr  { return s.trunk.socket.LocalAddr() }
func (s *stream) RemoteAddr() net.Addr { return s.trunk.socket.RemoteAddr() }

// trunkDialer opens streams to one member, and a new trunk after a failure.
type trunkDialer struct {
	address string
	backlog int // its share of the member's
	lastID  atomic.Uint32

	mu      sync.Mutex
	trunk   *trunk
	refusal error // of the last attempt to connect
	tried   time.Time
}

func (d *trunkDialer) dial(ctx context.Context) (net.Conn, error) {
	t, err := d.connect(ctx)
	if err != nil {
		return nil, err
	}
	if err := t.enterBacklog(ctx); err != nil {
		return nil, err
	}
	s := t.add(d.lastID.Add(1))
	if err := t.send(frameOpen, s.id, nil); err != nil {
		return nil, err
	}
	return s, nil
}

func (d *trunkDialer) connect(ctx context.Context) (*trunk, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.trunk != nil {
		select {
		case <-d.trunk.failed:
		default:
			return d.trunk, nil
		}
	}
	if d.refusal != nil && time.Since(d.tried) < pollInterval {
		return nil, d.refusal
	}
	socket, err := new(net.Dialer).DialContext(ctx, "tcp", d.address)
	if d.refusal, d.tried = err, time.Now(); err != nil {
		return nil, err
	}
	d.trunk = newTrunk(socket, d.backlog)
	go d.trunk.receive(func(c net.Conn) { _ = c.Close() })
	return d.trunk, nil
}

// backlog is how many connections may wait to be accepted, as with Linux's default somaxconn. Further dials wait.
const backlog = 4096

// trunkListener accepts plain connections and the streams of trunks.
type trunkListener struct {
	net.Listener
	waiting chan net.Conn
	closed  chan struct{}
}

func newTrunkListener(direct, trunks net.Listener) *trunkListener {
	l := &trunkListener{Listener: direct, waiting: make(chan net.Conn, backlog+spareConnections), closed: make(chan struct{})}
	go func() {
		acceptAll(direct, l.enqueue)
		_ = trunks.Close()
		close(l.closed)
	}()
	go acceptAll(trunks, func(socket net.Conn) { go newTrunk(socket, 0).receive(l.enqueue) })
	return l
}

func acceptAll(l net.Listener, handle func(net.Conn)) {
	for {
		conn, err := l.Accept()
		if err != nil {
			return
		}
		handle(conn)
	}
}

func (l *trunkListener) enqueue(conn net.Conn) {
	select {
	case l.waiting <- conn:
	case <-l.closed:
		_ = conn.Close()
	}
}

func (l *trunkListener) Accept() (net.Conn, error) {
	select {
	case conn := <-l.waiting:
		if s, ok := conn.(*stream); ok {
			_ = s.trunk.send(frameAccepted, s.id, nil) // a failed socket fails the stream, too
		}
		return conn, nil
	case <-l.closed:
		return nil, net.ErrClosed
	}
}
