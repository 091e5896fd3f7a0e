package nodebootstrap

import (
	"context"
	"io"
	"net/http"
	"net/url"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/internal/conn/memnet"
	"github.com/keelson-dev/keelson/internal/conn/tunnel"
	"github.com/keelson-dev/keelson/internal/rungroup"
)

// newTunnel returns both ends of a tunnel whose key is empty.
func newTunnel(t *testing.T) (*tunnel.Hub, *tunnel.Listener) {
	hub := tunnel.NewHub(tunnel.Members{
		Self: func() string { return "" }, Others: func() []string { return nil }, HasLeader: func() bool { return true },
	}, 1)
	server := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		hub.Serve(w, r, tunnel.Owner{Replaced: func(context.Context) bool { return false }})
	})}
	port, listener := memnet.Listen("api"), tunnel.NewListener()
	go func() { _ = rungroup.Serve(t.Context(), server, port, 0) }()
	conn, err := port.Dial(t.Context())
	require.NoError(t, err)
	conn, err = tunnel.Open(t.Context(), conn, &url.URL{Scheme: "http", Host: "api"})
	require.NoError(t, err)
	go listener.Serve(t.Context(), conn)
	synctest.Wait()
	return hub, listener
}

func TestStopWaitsForSlowReaders(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		hub, listener := newTunnel(t)
		reader, err := hub.Dial(t.Context(), tunnel.Route{})
		require.NoError(t, err)
		defer func() { _ = reader.Close() }()
		_, err = io.WriteString(reader, "request")
		require.NoError(t, err)
		writer, err := listener.Accept()
		require.NoError(t, err)
		waited := func() time.Duration {
			synctest.Wait()
			start := time.Now()
			awaitReaders(t.Context(), listener)
			return time.Since(start)
		}
		require.Zero(t, waited(), "a quiet stream delays nothing")

		go func() { _, _ = writer.Write(make([]byte, 1<<20)) }()
		require.Equal(t, readerTimeout, waited())

		time.AfterFunc(3*time.Second, func() { _, _ = io.Copy(io.Discard, reader) })
		require.InDelta(t, 4, waited().Seconds(), 0.1)
	})
}
