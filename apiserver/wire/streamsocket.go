package wire

import (
	"context"
	"encoding/base64"
	"errors"
	"io"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/coder/websocket"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/runtime/schema"

	"github.com/keelson-dev/keelson/internal/conn/duplex"
	"github.com/keelson-dev/keelson/internal/conn/linger"
)

const (
	// streamProtocol is the WebSocket subprotocol of exec and dial. Each binary message is a channel and data, as in a frame of duplex.
	streamProtocol = "v1.stream.keelson.dev"

	// maxResize limits a message with the size of a terminal.
	maxResize = 256

	// deliveryTimeout is how long the last input of a dial may take to reach the unit, after its client has closed the WebSocket.
	deliveryTimeout = 30 * time.Second
)

var errBadMessage = errors.New("want binary messages that begin with the channel 0, or with 4 for the size of a terminal")

// isStreamSocket reports whether a request opens a WebSocket for the exec or dial of a unit.
func (h *Handler) isStreamSocket(r *http.Request, segments []string) bool {
	if r.Method != http.MethodGet || !wantsWebSocket(r) {
		return false
	}
	p, ok := parseResource(segments)
	if !ok || (p.subresource != "exec" && p.subresource != duplex.DialSubresource) {
		return false
	}
	k, ok := h.served.Load().kinds.ByResource(schema.GroupVersionResource{Group: p.group, Version: p.version, Resource: p.resource})
	return ok && k.Handlers[p.subresource].Upgrade != nil
}

// withMethod returns a shallow copy of a request. A WebSocket opens with a GET, but is authorized and audited as the POST that it replaces.
func withMethod(r *http.Request, method string) *http.Request {
	changed := *r
	changed.Method = method
	return &changed
}

// checkSocket rejects a handshake that would fail only after the command has started.
func checkSocket(r *http.Request) error {
	offered := strings.FieldsFunc(strings.Join(r.Header.Values("Sec-WebSocket-Protocol"), ","), func(r rune) bool {
		return r == ',' || r == ' '
	})
	key, _ := base64.StdEncoding.DecodeString(r.Header.Get("Sec-WebSocket-Key")) // RFC 6455 requires 16 bytes
	if !slices.Contains(offered, streamProtocol) || r.Header.Get("Sec-WebSocket-Version") != "13" || len(key) != 16 {
		return apierrors.NewBadRequest("want a WebSocket of version 13 with the subprotocol " + streamProtocol)
	}
	return nil
}

// streamSocket translates between a WebSocket and the frames of a handler.
type streamSocket struct {
	conn   *linger.Socket
	frames *duplex.Sender
	isDial bool
	leave  func() // ends the stream after deliveryTimeout
}

// relaySocket accepts a WebSocket, and joins it with the input and output of a handler. It closes both.
func (c *call) relaySocket(input io.WriteCloser, output io.ReadCloser) {
	ctx, cancel := context.WithCancel(c.r.Context())
	defer cancel()
	closeInput, closeOutput := duplex.CloseOnCancel(ctx, input), duplex.CloseOnCancel(ctx, output)
	defer closeInput()
	defer closeOutput()
	conn, err := linger.Accept(c.w, withMethod(c.r, http.MethodGet), streamProtocol)
	if err != nil {
		return // Accept has responded
	}
	conn.SetReadLimit(-1) // messages are passed on in pieces
	s := &streamSocket{conn: conn, frames: duplex.NewSender(input), isDial: c.path.subresource == duplex.DialSubresource}
	left := time.AfterFunc(deliveryTimeout, cancel)
	left.Stop()
	defer left.Stop()
	s.leave = sync.OnceFunc(func() { left.Reset(deliveryTimeout) })
	var reading sync.WaitGroup
	defer reading.Wait()
	gone, delivered, sent := make(chan struct{}), make(chan struct{}), make(chan struct{})
	rejected := make(chan error, 1)
	reading.Go(func() {
		defer close(gone)
		err := s.receive(context.WithoutCancel(ctx)) // canceling a read would drop the connection without a close frame
		if code := websocket.CloseStatus(err); s.isDial && (code == websocket.StatusNormalClosure || code == websocket.StatusNoStatusRcvd) {
			s.leave()
			_ = s.frames.Send(duplex.Stdin, nil) // if it fails, so does the output
			select {
			case <-delivered:
			case <-sent:
			}
		}
		if errors.Is(err, errBadMessage) {
			rejected <- err
			cancel()
			discardMessages(context.WithoutCancel(ctx), conn)
		}
		cancel()
	})
	code, reason := websocket.StatusNormalClosure, ""
	if s.send(c.r.Context(), output, sync.OnceFunc(func() { close(delivered) })) != nil {
		code, reason = websocket.StatusInternalError, "the stream to the unit's agent broke"
	}
	close(sent)
	select {
	case err := <-rejected:
		code, reason = websocket.StatusUnsupportedData, err.Error()
	default:
	}
	cancel()
	conn.Close(code, reason, gone)
}

// receive passes on the client's messages until the WebSocket ends. It outlasts the handler, whose output may still be on its way.
func (s *streamSocket) receive(ctx context.Context) error {
	buffer := make([]byte, 8<<10)
	for {
		kind, message, err := s.conn.Reader(ctx)
		if err != nil {
			return err
		}
		_, err = io.ReadFull(message, buffer[:1])
		switch hasChannel := err == nil && kind == websocket.MessageBinary; {
		case err != nil && !errors.Is(err, io.EOF):
			return err
		case hasChannel && buffer[0] == duplex.Stdin:
			n, err := io.CopyBuffer(ignoreErrors{s.frames.Writer(duplex.Stdin)}, message, buffer)
			if err != nil {
				return io.ErrUnexpectedEOF // even a normal close leaves this message incomplete
			}
			if n == 0 {
				_ = s.frames.Send(duplex.Stdin, nil)
			}
			continue
		case hasChannel && buffer[0] == duplex.Resize && !s.isDial:
			if size, err := io.ReadAll(io.LimitReader(message, maxResize)); err == nil && len(size) < maxResize {
				_ = s.frames.Send(duplex.Resize, size)
				continue
			}
		}
		_, _ = io.Copy(io.Discard, message) // if it fails, so does the next read
		return errBadMessage
	}
}

// send passes on the handler's frames, and returns nil after the last. It outlasts the client, whose input may still be on its way.
func (s *streamSocket) send(ctx context.Context, output io.Reader, delivered func()) error {
	for inputEnded, outputEnded := false, false; !inputEnded || !outputEnded; {
		channel, data, err := duplex.ReadFrame(output)
		if err != nil {
			return err
		}
		if s.isDial && channel == duplex.Stdin { // only the server needs it
			inputEnded = true
			delivered()
			continue
		}
		outputEnded = outputEnded || (s.isDial && channel == duplex.Stdout && len(data) == 0)
		err = s.conn.Write(ctx, websocket.MessageBinary, append([]byte{channel}, data...))
		if channel == duplex.Exit {
			return err
		}
		if err != nil { // receive does not notice that while the unit does not read its input
			s.leave()
		}
	}
	return nil
}

type ignoreErrors struct{ to io.Writer }

func (w ignoreErrors) Write(p []byte) (int, error) {
	_, _ = w.to.Write(p)
	return len(p), nil
}
