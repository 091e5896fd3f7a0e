package linger_test

import (
	"bufio"
	"io"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/internal/conn/linger"
	"github.com/keelson-dev/keelson/internal/conn/memnet"
)

func TestAMessageThatIsCutOffIsAnError(t *testing.T) {
	const (
		handshake = "GET / HTTP/1.1\r\nHost: server\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n" +
			"Sec-WebSocket-Version: 13\r\nSec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\n\r\n"
		mask = "    " // turns ABC into abc
	)
	for name, frames := range map[string]string{
		"after a header":    "\x82\x85" + mask,
		"in a payload":      "\x82\x85" + mask + "ABC",
		"between fragments": "\x02\x83" + mask + "ABC",
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				listener, returned := memnet.Listen("server"), make(chan struct{})
				server := &http.Server{ReadHeaderTimeout: time.Minute}
				server.Handler = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
					defer close(returned)
					socket, err := linger.Accept(w, r)
					if !assert.NoError(t, err) {
						return
					}
					defer socket.CloseNow()
					if _, message, err := socket.Reader(t.Context()); assert.NoError(t, err) {
						data, err := io.ReadAll(message)
						assert.ErrorIs(t, err, io.ErrUnexpectedEOF)
						assert.True(t, strings.HasPrefix("abc", string(data)), "%q was not sent", data)
					}
				})
				go func() { _ = server.Serve(listener) }()
				defer func() { _ = server.Close() }()
				conn, err := listener.Dial(t.Context())
				require.NoError(t, err)
				_, err = io.WriteString(conn, handshake)
				require.NoError(t, err)
				response, err := http.ReadResponse(bufio.NewReader(conn), nil)
				require.NoError(t, err)
				require.NoError(t, response.Body.Close())
				_, err = io.WriteString(conn, frames)
				require.NoError(t, err)
				require.NoError(t, conn.Close())
				<-returned
			})
		})
	}
}
