package streaming

import (
	"context"
	"encoding/base64"
	"io"
	"net/http"
	"strings"

	"github.com/coder/websocket"

	"github.com/keelson-dev/keelson/internal/conn/linger"
)

// The subprotocols of read-only streams, such as logs. Without one, messages are binary.
const (
	protocolBinary = "binary.k8s.io"
	protocolText   = "base64.binary.k8s.io"
)

// IsWebSocket reports whether r requests an upgrade to WebSocket.
func IsWebSocket(r *http.Request) bool {
	return strings.EqualFold(r.Header.Get("Upgrade"), "websocket")
}

// ServeOutput upgrades the request to a WebSocket and streams the output of write to the client until write returns.
// The context passed to write is canceled when the client disconnects.
func ServeOutput(w http.ResponseWriter, r *http.Request, write func(ctx context.Context, out io.Writer) error) {
	conn, err := linger.Accept(w, r, protocolBinary, protocolText)
	if err != nil {
		return // Accept has responded
	}
	defer conn.CloseNow()
	ctx := conn.CloseRead(r.Context())
	if err := write(ctx, messages{ctx, conn}); err != nil {
		conn.Close(websocket.StatusInternalError, err.Error(), ctx.Done())
		return
	}
	conn.Close(websocket.StatusNormalClosure, "", ctx.Done())
}

// messages sends each write as one message.
type messages struct {
	ctx  context.Context
	conn *linger.Socket
}

func (m messages) Write(p []byte) (int, error) {
	kind, data := websocket.MessageBinary, p
	if m.conn.Subprotocol() == protocolText {
		kind, data = websocket.MessageText, base64.StdEncoding.AppendEncode(nil, p)
	}
	if err := m.conn.Write(m.ctx, kind, data); err != nil {
		return 0, err
	}
	return len(p), nil
}
