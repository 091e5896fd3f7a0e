package etcdapi_test

import (
	"bufio"
	"context"
	"crypto/tls"
	"io"
	"net/http"
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/testutil"
	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"

	"github.com/keelson-dev/keelson/internal/conn/memnet"
	"github.com/keelson-dev/keelson/store"
	"github.com/keelson-dev/keelson/store/etcdapi"
)

// TestTooManyConnections has room for one client, and tells others why they are refused.
func TestTooManyConnections(t *testing.T) {
	for name, secure := range map[string]bool{"plain": false, "tls": true} {
		t.Run(name, func(t *testing.T) {
			s, err := store.Open(t.Context(), store.Config{})
			require.NoError(t, err)
			t.Cleanup(func() { require.NoError(t, s.Close()) })
			var serverTLS *tls.Config
			web, scheme, creds := &http.Transport{DisableKeepAlives: true}, "http", insecure.NewCredentials()
			if secure {
				config, pool := certificate(t)
				serverTLS, scheme, creds = config, "https", credentials.NewClientTLSFromCert(pool, "")
				web.TLSClientConfig = &tls.Config{RootCAs: pool}
			}
			api := etcdapi.New(s, etcdapi.Config{MaxConnections: 1})
			addr := serveAPI(t, api, serverTLS)
			call := func(conn *grpc.ClientConn) error {
				_, err := pb.NewKVClient(conn).Range(t.Context(), &pb.RangeRequest{Key: []byte("a")})
				return err
			}
			first, err := grpc.NewClient(addr, grpc.WithTransportCredentials(creds))
			require.NoError(t, err)
			require.NoError(t, call(first))

			answer, err := (&http.Client{Transport: web}).Get(scheme + "://" + addr + "/health")
			require.NoError(t, err)
			why, err := io.ReadAll(answer.Body)
			require.NoError(t, err)
			require.NoError(t, answer.Body.Close())
			require.Equal(t, http.StatusServiceUnavailable, answer.StatusCode)
			require.Contains(t, string(why), "has 1 connections")

			second, err := grpc.NewClient(addr, grpc.WithTransportCredentials(creds))
			require.NoError(t, err)
			defer second.Close()
			refused := call(second)
			require.Equal(t, codes.Unavailable, status.Code(refused))
			require.ErrorContains(t, refused, "has 1 connections")

			registry := prometheus.NewPedanticRegistry()
			require.NoError(t, registry.Register(api))
			require.NoError(t, testutil.GatherAndCompare(registry, strings.NewReader(`
# HELP keelson_etcdapi_connections Connections of clients that are open, over gRPC and HTTP.
# TYPE keelson_etcdapi_connections gauge
keelson_etcdapi_connections 1
`), "keelson_etcdapi_connections"))

			require.NoError(t, first.Close())
			require.Eventually(t, func() bool { return call(second) == nil }, 20*time.Second, 10*time.Millisecond)
		})
	}
}

// TestRejectionWaitsForTheRequest has a slow client. It must get no response before it has sent its request, and one afterwards.
func TestRejectionWaitsForTheRequest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, err := store.Open(t.Context(), store.Config{})
		require.NoError(t, err)
		defer func() { require.NoError(t, s.Close()) }()
		config, pool := certificate(t)
		listener := memnet.Listen("etcd")
		ctx, cancel := context.WithCancel(t.Context())
		served := make(chan error, 1)
		go func() { served <- etcdapi.New(s, etcdapi.Config{MaxConnections: 1}).Serve(ctx, listener, config) }()
		defer func() {
			cancel()
			require.NoError(t, <-served)
		}()
		connect := func() *tls.Conn {
			raw, err := listener.Dial(t.Context())
			require.NoError(t, err)
			t.Cleanup(func() { _ = raw.Close() })
			conn := tls.Client(raw, &tls.Config{RootCAs: pool, ServerName: "127.0.0.1"})
			require.NoError(t, conn.HandshakeContext(t.Context()))
			return conn
		}
		connect()
		rejected := connect()

		require.NoError(t, rejected.SetReadDeadline(time.Now().Add(5*time.Second)))
		_, err = rejected.Read(make([]byte, 1))
		require.ErrorIs(t, err, os.ErrDeadlineExceeded)

		require.NoError(t, rejected.SetReadDeadline(time.Time{}))
		_, err = io.WriteString(rejected, "GET /health HTTP/1.1\r\nHost: etcd\r\n\r\n")
		require.NoError(t, err)
		response, err := http.ReadResponse(bufio.NewReader(rejected), nil)
		require.NoError(t, err)
		require.NoError(t, response.Body.Close())
		require.Equal(t, http.StatusServiceUnavailable, response.StatusCode)
	})
}
