package wire

import (
	"context"
	"io"
	"net/http"
	"strings"
	"time"

	"github.com/coder/websocket"

	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/internal/conn/linger"
)

// protobufLength is the size of the length that precedes a protobuf event in a stream. A WebSocket message has none.
const protobufLength = 4

func wantsWebSocket(r *http.Request) bool {
	return strings.EqualFold(r.Header.Get("Upgrade"), "websocket") && strings.Contains(strings.ToLower(r.Header.Get("Connection")), "upgrade")
}

// watchOverWebSocket sends each event as one message, text for JSON and binary for protobuf, and closes watcher.
func (c *call) watchOverWebSocket(enc *eventEncoder, watcher client.Watcher) error {
	defer func() { _ = watcher.Close() }()
	// A browser that sends its token as a subprotocol offers a second one, and fails unless that is selected.
	offered := c.r.Header.Clone()
	authn.DropCredentials(offered)
	protocols := strings.FieldsFunc(strings.Join(offered.Values("Sec-WebSocket-Protocol"), ","), func(r rune) bool { return r == ',' || r == ' ' })
	conn, err := linger.Accept(c.w, c.r, protocols...)
	if err != nil {
		return nil // Accept has responded
	}
	ctx, cancel := context.WithCancel(c.r.Context())
	defer cancel()
	// Canceling a read drops the connection. The reader outlives ctx, so that a server that shuts down can send a close frame.
	readCtx := context.WithoutCancel(ctx)
	gone := make(chan struct{})
	go func() {
		defer close(gone)
		defer cancel()
		discardMessages(readCtx, conn)
	}()
	err = enc.copy(ctx, watcher, func(frame []byte) error {
		ctx, cancel := context.WithTimeout(ctx, writeTimeout*time.Duration(1+len(frame)/writePiece))
		defer cancel()
		if enc.form.media == mediaProtobuf {
			return conn.Write(ctx, websocket.MessageBinary, frame[protobufLength:])
		}
		return conn.Write(ctx, websocket.MessageText, frame)
	}, false)
	if err == nil {
		conn.Close(websocket.StatusNormalClosure, "", gone)
	}
	conn.CloseNow()
	<-gone
	return err
}

// discardMessages reads until the connection ends. Reading also responds to pings and to the close frame.
func discardMessages(ctx context.Context, conn *linger.Socket) {
	for {
		_, message, err := conn.Reader(ctx)
		if err == nil {
			_, err = io.Copy(io.Discard, message)
		}
		if err != nil {
			return
		}
	}
}
