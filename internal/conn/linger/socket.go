package linger

import (
	"context"
	"encoding/binary"
	"io"
	"net"
	"net/http"
	"strings"
	"sync"

	"github.com/coder/websocket"
)

// The first bytes of control frames, and their maximum payload. Source: RFC 6455, section 5.5.
const (
	frameClose = 0x88
	framePong  = 0x8a
	maxControl = 125
)

// pongEvery is how many bytes of messages are followed by an unsolicited pong. kubectl gives up when it has read no pong for a minute,
// and the response to its ping is behind all the output that is buffered on the way.
const pongEvery = 32 << 10

// Socket is the server's end of a WebSocket. It writes pongs and the close frame itself, because package websocket drops the connection
// when one of them takes 5 s, as it does behind the output for a slow client.
type Socket struct {
	*websocket.Conn
	conn *conn

	turn      chan struct{} // has a value while a frame is written; Close keeps it
	sincePong int           // bytes; guarded by turn
	pings     chan []byte   // the latest ping without a response
	ponging   sync.WaitGroup
}

// Accept upgrades a request to a WebSocket with one of the subprotocols, or with none. It does not check the origin: credentials decide.
// After an error, the client has had its response. Otherwise the handler must call Close or CloseNow.
func Accept(w http.ResponseWriter, r *http.Request, protocols ...string) (*Socket, error) {
	s := &Socket{turn: make(chan struct{}, 1), pings: make(chan []byte, 1)}
	h := &hijacker{ResponseWriter: w, ctx: r.Context()}
	socket, err := websocket.Accept(h, r, &websocket.AcceptOptions{
		Subprotocols: protocols, InsecureSkipVerify: true, CompressionMode: websocket.CompressionDisabled, OnPingReceived: s.pinged,
	})
	if err != nil {
		return nil, err
	}
	s.Conn, s.conn = socket, h.conn
	s.conn.input = withoutEOF{s.conn.input}
	s.ponging.Go(s.answerPings)
	return s, nil
}

func (s *Socket) pinged(_ context.Context, payload []byte) (respond bool) {
	select {
	case <-s.pings:
	default:
	}
	s.pings <- controlFrame(framePong, payload)
	return false
}

func (s *Socket) answerPings() {
	for {
		select {
		case <-s.conn.closed:
			return
		case pong := <-s.pings:
			if !s.conn.enter(s.turn) {
				return
			}
			_, _ = s.conn.Write(pong) // if it fails, so does the next read
			<-s.turn
		}
	}
}

func controlFrame(first byte, payload []byte) []byte {
	return append([]byte{first, byte(len(payload))}, payload...)
}

// Reader returns the next message. A message that is cut off ends with an error, and has only bytes that the client has sent.
func (s *Socket) Reader(ctx context.Context) (websocket.MessageType, io.Reader, error) {
	kind, message, err := s.Conn.Reader(ctx)
	return kind, unmasked{message}, err
}

// withoutEOF hides the end of a connection, which package websocket would mistake for the end of a message.
type withoutEOF struct{ from io.Reader }

func (r withoutEOF) Read(p []byte) (int, error) {
	n, err := r.from.Read(p)
	if err == io.EOF {
		err = io.ErrUnexpectedEOF
	}
	return n, err
}

// unmasked drops the bytes that package websocket returns with an error, since those are still masked.
type unmasked struct{ from io.Reader }

func (r unmasked) Read(p []byte) (int, error) {
	n, err := r.from.Read(p)
	if err != nil && err != io.EOF {
		n = 0
	}
	return n, err
}

// Write sends a message, and waits for the client as long as ctx lasts. If ctx is canceled meanwhile, the connection is closed.
func (s *Socket) Write(ctx context.Context, kind websocket.MessageType, message []byte) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	defer context.AfterFunc(ctx, func() { _ = s.conn.Close() })()
	if !s.conn.enter(s.turn) {
		return net.ErrClosed
	}
	defer func() { <-s.turn }()
	if s.sincePong >= pongEvery {
		s.sincePong = 0
		if _, err := s.conn.Write(controlFrame(framePong, nil)); err != nil {
			return err
		}
	}
	s.sincePong += len(message)
	return s.Conn.Write(context.WithoutCancel(ctx), kind, message)
}

// Close sends a close frame after all messages, and returns when the client has responded, left or been silent for Patience. readerDone is
// closed when the goroutine that reads the messages has stopped. A long reason is shortened.
func (s *Socket) Close(code websocket.StatusCode, reason string, readerDone <-chan struct{}) {
	s.conn.beginEnding()
	if s.conn.enter(s.turn) {
		payload := binary.BigEndian.AppendUint16(nil, uint16(code))
		payload = append(payload, strings.ToValidUTF8(reason[:min(len(reason), maxControl-len(payload))], "")...)
		_, _ = s.conn.Write(controlFrame(frameClose, payload))
		if s.conn.enter(s.conn.writing) { // so that package websocket sends no second close frame
			s.conn.muted = true
			<-s.conn.writing
		}
		select {
		case <-s.conn.closed: // by package websocket, which has read a close frame
		case <-readerDone:
		case <-s.conn.released:
		}
	}
	s.conn.finish()
	s.CloseNow()
}

// CloseNow drops the connection, and any data that the client has not read. It does nothing after Close.
func (s *Socket) CloseNow() {
	s.conn.release()
	s.conn.finish()
	_ = s.Conn.CloseNow()
	s.ponging.Wait()
}

// Stream returns the binary messages as a stream of bytes. Closing it does nothing: close the Socket.
func (s *Socket) Stream(ctx context.Context) net.Conn {
	return stream{websocket.NetConn(ctx, s.Conn, websocket.MessageBinary), ctx, s}
}

type stream struct {
	net.Conn
	ctx    context.Context
	socket *Socket
}

func (s stream) Write(p []byte) (int, error) {
	if err := s.socket.Write(s.ctx, websocket.MessageBinary, p); err != nil {
		return 0, err
	}
	return len(p), nil
}

func (stream) Close() error { return nil }
