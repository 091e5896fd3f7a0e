package nodeproxy_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"
	"testing"

	"github.com/coder/websocket"
	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/client/stream"
	"github.com/keelson-dev/keelson/kubelet/streaming"
	kruntime "github.com/keelson-dev/keelson/runtime"
)

// spdyOnly is a kubelet that rejects WebSockets, and runs one command.
func spdyOnly(run func(context.Context, kruntime.Streams) error) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		o, err := streaming.ParseOptions(r)
		if err != nil || !streaming.IsSPDY(r) {
			http.Error(w, "want SPDY", http.StatusBadRequest)
			return
		}
		streaming.Serve(w, r, o, run)
	}
}

func TestTranslatedCommand(t *testing.T) {
	_, front := proxyTo(t, spdyOnly(func(_ context.Context, s kruntime.Streams) error {
		_, err := io.Copy(s.Stdout, s.Stdin)
		_, _ = io.WriteString(s.Stderr, "done")
		return errors.Join(err, &kruntime.ExitError{Code: 3})
	}))
	for _, path := range []string{"/exec?command=cat&", "/attach?"} {
		u, err := url.Parse(front.URL + path + "stdin=1&stdout=1&stderr=1")
		require.NoError(t, err)
		in := strings.Repeat("0123456789", 100<<10)
		var stdout, stderr bytes.Buffer
		err = stream.Exec(t.Context(), front.Client(), u, nil, client.Streams{Stdin: strings.NewReader(in), Stdout: &stdout, Stderr: &stderr})
		require.Equal(t, &client.ExitError{Code: 3}, err)
		require.True(t, in == stdout.String(), "got %d of %d bytes", stdout.Len(), len(in))
		require.Equal(t, "done", stderr.String())
	}
}

func TestTranslatedTerminalEndsWithItsClient(t *testing.T) {
	ended := make(chan struct{})
	_, front := proxyTo(t, spdyOnly(func(ctx context.Context, s kruntime.Streams) error {
		defer close(ended)
		size, err := s.Resize(ctx)
		_, _ = fmt.Fprint(s.Stdout, size.Width, size.Height)
		<-ctx.Done()
		return err
	}))
	socket := dial(t, front, "/attach?stdin=1&stdout=1&stderr=1&tty=1", stream.Protocol)
	require.Equal(t, "\x01", next(t, socket))
	for _, message := range []string{"", "\x09unknown", "\xff", "\xff\x09", "\x04" + `{"Width":80,"Height":24}`} {
		require.NoError(t, socket.Write(t.Context(), websocket.MessageBinary, []byte(message)))
	}
	require.Equal(t, "\x0180 24", next(t, socket))
	require.NoError(t, socket.CloseNow())
	<-ended
}

func TestTranslatedInputOutlivesAnOrderlyClose(t *testing.T) {
	read := make(chan int64)
	_, front := proxyTo(t, spdyOnly(func(_ context.Context, s kruntime.Streams) error {
		n, err := io.Copy(io.Discard, s.Stdin)
		read <- n
		return err
	}))
	socket := dial(t, front, "/exec?command=cat&stdin=1", stream.Protocol)
	require.Equal(t, "\x03", next(t, socket))
	require.NoError(t, socket.Write(t.Context(), websocket.MessageBinary, make([]byte, 1+2<<20)))
	require.NoError(t, socket.Close(websocket.StatusNormalClosure, ""))
	require.EqualValues(t, 2<<20, <-read)
}

func TestNoTranslationForNodesThatDeclareWebSockets(t *testing.T) {
	_, front := proxyTo(t, spdyOnly(func(context.Context, kruntime.Streams) error { return nil }), "ExtendWebSocketsToKubelet")
	got, _ := fetch(t, front, "/attach?stdout=1", "Connection", "Upgrade", "Upgrade", "websocket", "Sec-WebSocket-Protocol", stream.Protocol)
	require.Equal(t, "400 want SPDY", got)
}
