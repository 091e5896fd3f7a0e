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

	"github.com/keelson-dev/keelson/internal/memnet"
)

// A frame is a type, a 32-bit stream ID, a 16-bit length and that many bytes.
const (
	frameOpen byte = iota
	frameData
	frameClose

	headerBytes = 7
)

// trunk carries many connections over one socket. An idle one has no goroutine and no buffer, so that the trunk adds little to the memory
// that is measured. Flow control is left to HTTP/2.
type trunk struct {
	socket net.Conn

	mu      sync.Mutex
	inboxes map[uint32]*memnet.Conn // by stream; nil once the socket has failed
}

func newTrunk(socket net.Conn) *trunk {
	return &trunk{socket: socket, inboxes: map[uint32]*memnet.Conn{}}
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

	mu     sync.Mutex
	trunk  *trunk
	lastID uint32
}

func (d *trunkDialer) dial(ctx context.Context) (net.Conn, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.trunk == nil {
		socket, err := new(net.Dialer).DialContext(ctx, "tcp", d.address)
		if err != nil {
			return nil, err
		}
		d.trunk = newTrunk(socket)
		go d.trunk.receive(func(c net.Conn) { _ = c.Close() })
	}
	d.lastID++
	s := d.trunk.add(d.lastID)
	if err := d.trunk.send(frameOpen, s.id, nil); err != nil {
		d.trunk = nil
		return nil, err
	}
	return s, nil
}

// backlog is how many connections may wait to be accepted, as with Linux's default somaxconn. Further ones are closed.
const backlog = 4096

// trunkListener accepts plain connections and the streams of trunks.
type trunkListener struct {
	net.Listener
	waiting chan net.Conn
	closed  chan struct{}
}

func newTrunkListener(direct, trunks net.Listener) *trunkListener {
	l := &trunkListener{Listener: direct, waiting: make(chan net.Conn, backlog), closed: make(chan struct{})}
	go func() {
		acceptAll(direct, l.enqueue)
		_ = trunks.Close()
		close(l.closed)
	}()
	go acceptAll(trunks, func(socket net.Conn) { go newTrunk(socket).receive(l.enqueue) })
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
	default:
		_ = conn.Close()
	}
}

func (l *trunkListener) Accept() (net.Conn, error) {
	select {
	case conn := <-l.waiting:
		return conn, nil
	case <-l.closed:
		return nil, net.ErrClosed
	}
}
