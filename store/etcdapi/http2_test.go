package etcdapi_test

import (
	"context"
	"crypto/tls"
	"io"
	"net"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"golang.org/x/net/http2"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"

	"github.com/keelson-dev/keelson/internal/conn/memnet"
	"github.com/keelson-dev/keelson/store"
	"github.com/keelson-dev/keelson/store/etcdapi"
)

// served is a Server in a bubble.
type served struct {
	t        *testing.T
	listener *memnet.Listener
	stop     func()
}

// keptOpen keeps the connections of a listener in memory open when it is closed, as a socket does.
type keptOpen struct {
	net.Listener
	closed context.Context
	close  context.CancelFunc
}

func (l keptOpen) Close() error {
	l.close()
	return nil
}

func (l keptOpen) Accept() (net.Conn, error) {
	accepted := make(chan net.Conn, 1)
	go func() {
		if conn, err := l.Listener.Accept(); err == nil {
			accepted <- conn
		}
	}()
	select {
	case conn := <-accepted:
		return conn, nil
	case <-l.closed.Done():
		return nil, net.ErrClosed
	}
}

func withServed(t *testing.T, test func(t *testing.T, s *served)) {
	synctest.Test(t, func(t *testing.T) {
		backend, err := store.Open(t.Context(), store.Config{})
		require.NoError(t, err)
		s := &served{t: t, listener: memnet.Listen("etcd")}
		l := keptOpen{Listener: s.listener}
		l.closed, l.close = context.WithCancel(context.Background())
		ctx, cancel := context.WithCancel(t.Context())
		done := make(chan error, 1)
		go func() { done <- etcdapi.New(backend, etcdapi.Config{}).Serve(ctx, l, nil) }()
		s.stop = sync.OnceFunc(func() {
			cancel()
			require.NoError(t, <-done)
		})
		t.Cleanup(func() {
			s.stop()
			require.NoError(t, s.listener.Close())
			require.NoError(t, backend.Close())
		})
		test(t, s)
	})
}

// send opens a connection and writes to it.
func (s *served) send(text string) net.Conn {
	conn, err := s.listener.Dial(s.t.Context())
	require.NoError(s.t, err)
	_, err = io.WriteString(conn, text)
	require.NoError(s.t, err)
	return conn
}

// connect opens an HTTP/2 connection, and returns the server's settings.
func (s *served) connect() (*http2.Framer, map[http2.SettingID]uint32) {
	conn := s.send(http2.ClientPreface)
	framer := http2.NewFramer(conn, conn)
	require.NoError(s.t, framer.WriteSettings())
	settings := map[http2.SettingID]uint32{}
	require.NoError(s.t, nextFrame[*http2.SettingsFrame](s.t, framer).ForeachSetting(func(setting http2.Setting) error {
		settings[setting.ID] = setting.Val
		return nil
	}))
	require.NoError(s.t, framer.WriteSettingsAck())
	return framer, settings
}

// nextFrame skips frames until one is of type F.
func nextFrame[F http2.Frame](t *testing.T, framer *http2.Framer) F {
	t.Helper()
	for {
		frame, err := framer.ReadFrame()
		require.NoError(t, err)
		if wanted, ok := frame.(F); ok {
			return wanted
		}
	}
}

func TestServeSettings(t *testing.T) {
	withServed(t, func(t *testing.T, s *served) {
		_, settings := s.connect()
		require.EqualValues(t, 10_000, settings[http2.SettingMaxConcurrentStreams])
		require.EqualValues(t, 64<<10, settings[http2.SettingMaxHeaderListSize])
	})
}

func TestServeKeepalive(t *testing.T) {
	withServed(t, func(t *testing.T, s *served) {
		framer, _ := s.connect()
		for range 10 { // with no call open
			<-time.After(6 * time.Second)
			require.NoError(t, framer.WritePing(false, [8]byte{}))
			require.True(t, nextFrame[*http2.PingFrame](t, framer).IsAck())
		}
		for range 3 {
			require.NoError(t, framer.WritePing(false, [8]byte{}))
		}
		require.Equal(t, "too_many_pings", string(nextFrame[*http2.GoAwayFrame](t, framer).DebugData()))

		silent, _ := s.connect()
		require.False(t, nextFrame[*http2.PingFrame](t, silent).IsAck(), "the server probes a silent client")
	})
}

func TestServeClosesConnectionsWithoutAPreface(t *testing.T) {
	withServed(t, func(t *testing.T, s *served) {
		conn := s.send("PRI ")
		require.NoError(t, conn.SetReadDeadline(time.Now().Add(15*time.Second)))
		_, err := io.Copy(io.Discard, conn)
		require.NoError(t, err)
	})
}

func TestServeStops(t *testing.T) {
	withServed(t, func(t *testing.T, s *served) {
		conn, err := dial(s.listener)
		require.NoError(t, err)
		defer func() { require.NoError(t, conn.Close()) }()
		watch, err := pb.NewWatchClient(conn).Watch(t.Context())
		require.NoError(t, err)
		require.NoError(t, watch.Send(createWatch(&pb.WatchCreateRequest{Key: []byte("k")})))
		_, err = watch.Recv()
		require.NoError(t, err)
		idle, _ := s.connect()
		s.send("PRI ") // and no more
		synctest.Wait()

		ctx, cancel := context.WithTimeout(t.Context(), 7*time.Second)
		defer cancel()
		s.stop()
		require.NoError(t, ctx.Err(), "stalled clients hold up the stop for the drain time only")
		_, err = watch.Recv()
		require.ErrorIs(t, err, rpctypes.ErrGRPCStopped)
		require.Equal(t, http2.ErrCodeNo, nextFrame[*http2.GoAwayFrame](t, idle).ErrCode)
	})
}

func TestServeRequiresClientCertificates(t *testing.T) {
	s, err := store.Open(t.Context(), store.Config{})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, s.Close()) })
	serverTLS, pool := certificate(t)
	serverTLS.ClientAuth = tls.RequireAndVerifyClientCert
	serverTLS.ClientCAs = pool
	addr := serve(t, s, etcdapi.Config{}, serverTLS)
	put := func(certificates []tls.Certificate) error {
		creds := credentials.NewTLS(&tls.Config{RootCAs: pool, Certificates: certificates})
		conn, err := grpc.NewClient(addr, grpc.WithTransportCredentials(creds))
		require.NoError(t, err)
		defer func() { require.NoError(t, conn.Close()) }()
		_, err = pb.NewKVClient(conn).Put(t.Context(), &pb.PutRequest{Key: []byte("k")})
		return err
	}
	require.NoError(t, put(serverTLS.Certificates))
	require.Error(t, put(nil))
}
