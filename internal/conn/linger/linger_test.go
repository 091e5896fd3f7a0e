package linger_test

import (
	"bufio"
	"context"
	"io"
	"net"
	"net/http"
	"net/http/httputil"
	"net/url"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/internal/conn/duplex"
	"github.com/keelson-dev/keelson/internal/conn/linger"
	"github.com/keelson-dev/keelson/internal/conn/memnet"
)

// upgrade requests a stream from a handler. The channel is closed when the handler has returned.
func upgrade(ctx context.Context, t *testing.T, handler http.HandlerFunc) (net.Conn, <-chan struct{}) {
	listener, returned := memnet.Listen("server"), make(chan struct{})
	server := &http.Server{ReadHeaderTimeout: time.Minute, BaseContext: func(net.Listener) context.Context { return ctx }}
	server.Handler = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		defer close(returned)
		handler(w, r)
	})
	go func() { _ = server.Serve(listener) }()
	t.Cleanup(func() { _ = server.Close() })
	conn, err := listener.Dial(ctx)
	require.NoError(t, err)
	_, err = io.WriteString(conn, "POST / HTTP/1.1\r\nHost: server\r\nConnection: Upgrade\r\nUpgrade: "+duplex.Protocol+"\r\n\r\n")
	require.NoError(t, err)
	buffered := bufio.NewReader(conn)
	resp, err := http.ReadResponse(buffered, nil)
	require.NoError(t, err)
	require.NoError(t, resp.Body.Close())
	require.Equal(t, http.StatusSwitchingProtocols, resp.StatusCode)
	return duplex.Resume(conn, buffered), returned
}

func TestWhatEndsLingering(t *testing.T) {
	for name, end := range map[string]func(client net.Conn, cancel func()){
		"the client closes": func(client net.Conn, _ func()) { _ = client.Close() },
		"silence":           func(net.Conn, func()) { time.Sleep(linger.Patience) },
		"cancellation":      func(_ net.Conn, cancel func()) { cancel(); time.Sleep(time.Second) },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				ctx, cancel := context.WithCancel(t.Context())
				defer cancel()
				client, returned := upgrade(ctx, t, func(w http.ResponseWriter, r *http.Request) {
					w, finish := linger.Wrap(w, r)
					defer finish()
					if conn, err := duplex.Accept(w); assert.NoError(t, err) {
						_, _ = io.WriteString(conn, "output")
					}
				})
				for range 3 {
					time.Sleep(linger.Patience - time.Second)
					_, err := client.Write([]byte("ping"))
					require.NoError(t, err, "the connection would have been reset")
				}
				output, err := io.ReadAll(client)
				require.NoError(t, err)
				require.Equal(t, "output", string(output))
				synctest.Wait()
				end(client, cancel)
				synctest.Wait()
				select {
				case <-returned:
				default:
					t.Error("the handler still waits")
				}
			})
		})
	}
}

// slowConn reads 1 KiB per second.
type slowConn struct{ net.Conn }

func (s slowConn) Read(p []byte) (int, error) {
	time.Sleep(time.Second)
	return s.Conn.Read(p[:min(len(p), 1<<10)])
}

func TestProxyOutlastsItsBackend(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const size = 100 << 10
		proxy := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: "backend"})
		proxy.Transport = &http.Transport{DialContext: func(context.Context, string, string) (net.Conn, error) {
			near, far := memnet.Pipe()
			go func() {
				_, _ = http.ReadRequest(bufio.NewReader(far))
				_, _ = io.WriteString(far, "HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: "+duplex.Protocol+"\r\n\r\n")
				_, _ = far.Write(make([]byte, size))
				_ = far.Close()
			}()
			return slowConn{near}, nil
		}}
		client, returned := upgrade(t.Context(), t, func(w http.ResponseWriter, r *http.Request) { linger.Proxy(proxy, w, r) })
		for range 100 {
			time.Sleep(5 * time.Second)
			_, err := client.Write([]byte("ping"))
			require.NoError(t, err, "the connection would have been reset")
		}
		output, err := io.ReadAll(client)
		require.NoError(t, err)
		require.Equal(t, size, len(output))
		require.NoError(t, client.Close())
		<-returned
	})
}
