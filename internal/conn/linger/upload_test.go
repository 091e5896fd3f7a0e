package linger_test

import (
	"bufio"
	"io"
	"net"
	"net/http"
	"net/http/httputil"
	"net/url"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/internal/conn/linger"
	"github.com/keelson-dev/keelson/internal/conn/memnet"
)

func serve(t *testing.T, handler http.HandlerFunc) *memnet.Listener {
	listener, server := memnet.Listen("server"), &http.Server{ReadHeaderTimeout: time.Minute, Handler: handler}
	go func() { _ = server.Serve(listener) }()
	t.Cleanup(func() { _ = server.Close() })
	return listener
}

// dialProxy returns a connection to a proxy in front of a backend.
func dialProxy(t *testing.T, backend http.HandlerFunc) net.Conn {
	proxy := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: "server"})
	proxy.Transport = &http.Transport{DialContext: serve(t, backend).DialContext}
	conn, err := serve(t, func(w http.ResponseWriter, r *http.Request) { linger.Proxy(proxy, w, r) }).Dial(t.Context())
	require.NoError(t, err)
	t.Cleanup(func() { _ = conn.Close() })
	return conn
}

func send(t *testing.T, conn net.Conn, parts ...string) {
	for _, part := range parts {
		_, err := io.WriteString(conn, part)
		require.NoError(t, err)
		synctest.Wait()
	}
}

func receive(t *testing.T, conn net.Conn) (body string, closes bool) {
	resp, err := http.ReadResponse(bufio.NewReader(conn), nil)
	require.NoError(t, err)
	defer resp.Body.Close()
	data, err := io.ReadAll(resp.Body)
	require.NoError(t, err)
	return string(data), resp.Close
}

const uploadHead = "POST / HTTP/1.1\r\nHost: server\r\n"

func TestAnUploadContinuesAfterItsResponseHasBegun(t *testing.T) {
	for name, parts := range map[string][]string{
		"length": {uploadHead + "Content-Length: 4\r\n\r\na", "b", "c", "d"},
		"chunks": {uploadHead + "Transfer-Encoding: chunked\r\n\r\n1\r\na\r\n", "1\r\nb\r\n", "1\r\nc\r\n", "1\r\nd\r\n", "0\r\n\r\n"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				conn := dialProxy(t, func(w http.ResponseWriter, r *http.Request) {
					control := http.NewResponseController(w)
					if control.EnableFullDuplex() == nil && control.Flush() == nil {
						_, _ = io.Copy(w, r.Body) // the client checks the result
					}
				})
				send(t, conn, parts...)
				body, closes := receive(t, conn)
				require.Equal(t, "abcd", body)
				require.True(t, closes)
			})
		})
	}
}

func TestACompleteUploadKeepsItsConnection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		conn := dialProxy(t, func(w http.ResponseWriter, r *http.Request) { _, _ = io.Copy(w, r.Body) })
		for range 2 {
			send(t, conn, uploadHead+"Content-Length: 2\r\n\r\na", "b")
			body, closes := receive(t, conn)
			require.Equal(t, "ab", body)
			require.False(t, closes)
		}
	})
}

// This runs in real time, since net/http waits for the pending read of the body on a mutex, which would stop a bubble's clock.
func TestARejectionReachesAClientThatHasPausedItsUpload(t *testing.T) {
	conn := dialProxy(t, func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Connection", "close")
		http.Error(w, "too large", http.StatusRequestEntityTooLarge)
	})
	require.NoError(t, conn.SetDeadline(time.Now().Add(time.Minute)))
	_, err := io.WriteString(conn, uploadHead+"Content-Length: 100\r\n\r\na")
	require.NoError(t, err)
	body, closes := receive(t, conn)
	require.Equal(t, "too large\n", body)
	require.True(t, closes)
}
