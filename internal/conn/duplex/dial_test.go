package duplex_test

import (
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/net/nettest"

	"github.com/keelson-dev/keelson/internal/conn/duplex"
)

// dialPair returns the ends of a dial: the client's, and the unit's TCP connection.
func dialPair(dialer duplex.Dialer, server duplex.DialServer) (client, unit net.Conn, stop func(), err error) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return nil, nil, nil, err
	}
	defer func() { _ = l.Close() }()
	agent := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if conn, err := net.Dial("tcp", l.Addr().String()); err == nil {
			server.Serve(w, r, conn)
		}
	}))
	conn, err := dialer.Dial(context.Background(), "unit:web", func(ctx context.Context, input io.Reader) (io.ReadCloser, error) {
		request, err := http.NewRequestWithContext(ctx, http.MethodPost, agent.URL, nil)
		if err != nil {
			return nil, err
		}
		duplex.Request(request.Header)
		response, err := agent.Client().Do(request) //nolint:bodyclose // Open takes it
		if err != nil {
			return nil, err
		}
		return duplex.Open(ctx, response, input)
	})
	if err == nil {
		unit, err = l.Accept()
	}
	return conn, unit, func() {
		conn.Reset()
		_ = errors.Join(conn.Close(), unit.Close()) // the test may have closed them
		agent.Close()
	}, err
}

func TestDialIsANetConn(t *testing.T) {
	nettest.TestConn(t, func() (_, _ net.Conn, _ func(), _ error) { return dialPair(duplex.Dialer{}, duplex.DialServer{}) })
}

func TestSignalsPassBesideTheData(t *testing.T) {
	drain, draining, longLived := make(chan struct{}), make(chan struct{}), make(chan struct{})
	client, unit, stop, err := dialPair(
		duplex.Dialer{Draining: func() { close(draining) }},
		duplex.DialServer{Guarded: true, Draining: drain, LongLived: func() { close(longLived) }},
	)
	require.NoError(t, err)
	defer stop()
	conn := client.(*duplex.Conn)
	close(drain)
	<-draining
	require.True(t, conn.Guarded())
	for range 2 {
		conn.MarkLongLived()
		<-longLived
		_, err = io.WriteString(conn, "data")
		require.NoError(t, err)
	}
	require.NoError(t, conn.CloseWrite())
	received, err := io.ReadAll(unit)
	require.NoError(t, err)
	require.Equal(t, "datadata", string(received))
}

func TestSilenceBreaksAConnection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		stream, agent := io.Pipe()
		open := func(context.Context, io.Reader) (io.ReadCloser, error) { return stream, nil }
		conn, err := duplex.Dialer{DetectSilence: true}.Dial(t.Context(), "unit", open)
		require.NoError(t, err)
		for range 3 {
			time.Sleep(40 * time.Second)
			require.NoError(t, duplex.NewSender(agent).Send(duplex.KeepAlive, nil))
		}
		_, err = conn.Read(make([]byte, 1))
		require.ErrorIs(t, err, duplex.ErrBroken)
	})
}
