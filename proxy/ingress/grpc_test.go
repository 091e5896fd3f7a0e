package ingress_test

import (
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/wrapperspb"
	corev1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"

	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/proxy/ingress"
	"github.com/keelson-dev/keelson/proxy/proxytest"
)

// echo is a gRPC server that returns each message of a stream, for any method. It rejects /test/Refuse without reading anything, and
// /test/Leave after one message.
func echo(t *testing.T) netip.AddrPort {
	t.Helper()
	srv := grpc.NewServer(grpc.UnknownServiceHandler(func(_ any, stream grpc.ServerStream) error {
		switch method, _ := grpc.MethodFromServerStream(stream); method {
		case "/test/Leave":
			if err := stream.SendMsg(wrapperspb.String("bye")); err != nil {
				return err
			}
			fallthrough
		case "/test/Refuse":
			return status.Error(codes.FailedPrecondition, "not now")
		}
		for {
			m := new(wrapperspb.StringValue)
			if err := stream.RecvMsg(m); errors.Is(err, io.EOF) {
				return nil
			} else if err != nil {
				return err
			}
			if err := stream.SendMsg(m); err != nil {
				return err
			}
		}
	}))
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	done := make(chan error, 1)
	go func() { done <- srv.Serve(ln) }()
	t.Cleanup(func() {
		srv.Stop()
		require.NoError(t, <-done)
	})
	return ln.Addr().(*net.TCPAddr).AddrPort()
}

func TestGRPC(t *testing.T) {
	c := proxytest.NewCluster()
	proxytest.Set(c, kind.Service, proxytest.Service("echo", "10.96.0.1", []string{"http:80"}))
	proxytest.Set(c, kind.EndpointSlice, slice("echo", "a", echo(t)))
	proxytest.Set(c, kind.EndpointSlice, slice("echo", "b", proxytest.FreePort(t, netip.MustParseAddr("127.0.0.1"))))
	proxytest.Set(c, kind.Secret, certificate(t, "cert", "echo.example"))
	proxytest.Set(c, kind.Ingress, object("web", 1, func(i *networkingv1.Ingress) {
		classless(i)
		i.Spec.TLS = []networkingv1.IngressTLS{{SecretName: "cert"}}
	}, [4]string{"echo.example", "Prefix", "/", "echo"}))
	s, _ := start(t, c, ingress.Config{HTTPSAddr: "127.0.0.1:0"})
	plain, secure, err := s.Addrs(t.Context())
	require.NoError(t, err)
	for name, dial := range map[string]struct {
		to    netip.AddrPort
		creds credentials.TransportCredentials
	}{
		"over TLS": {secure, credentials.NewTLS(&tls.Config{ServerName: "echo.example", InsecureSkipVerify: true})},
		"in plain": {plain, insecure.NewCredentials()},
	} {
		t.Run(name, func(t *testing.T) {
			conn, err := grpc.NewClient("passthrough:///"+dial.to.String(), grpc.WithTransportCredentials(dial.creds), grpc.WithAuthority("echo.example"))
			require.NoError(t, err)
			defer func() { _ = conn.Close() }()
			open := func(method string) grpc.ClientStream {
				stream, err := conn.NewStream(t.Context(), &grpc.StreamDesc{ClientStreams: true, ServerStreams: true}, method)
				require.NoError(t, err)
				return stream
			}
			stream, m := open("/test/Echo"), new(wrapperspb.StringValue)
			for _, text := range []string{"one", "two"} { // each is answered while the stream is open
				require.NoError(t, stream.SendMsg(wrapperspb.String(text)))
				require.NoError(t, stream.RecvMsg(m))
				require.Equal(t, text, m.Value)
			}
			require.NoError(t, stream.CloseSend())
			require.ErrorIs(t, stream.RecvMsg(m), io.EOF)

			for range 2 { // one of them meets the dead endpoint first
				err = open("/test/Refuse").RecvMsg(m)
				require.Equal(t, codes.FailedPrecondition, status.Code(err), "the answer comes though the client has not ended its stream: %v", err)
				stream = open("/test/Leave")
				require.NoError(t, stream.RecvMsg(m))
				require.Equal(t, codes.FailedPrecondition, status.Code(stream.RecvMsg(m)))
			}
		})
	}
}

func TestAppProtocol(t *testing.T) {
	answer := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		_, _ = io.WriteString(w, r.Proto+" "+string(body))
	})
	for protocol, c := range map[string]struct {
		tls  bool
		want string
	}{
		"": {want: "HTTP/1.1 hi"}, "http": {want: "HTTP/1.1 hi"}, "kubernetes.io/ws": {want: "HTTP/1.1 hi"}, "kubernetes.io/h2c": {want: "HTTP/2.0 hi"},
		"https": {true, "HTTP/2.0 hi"}, "kubernetes.io/wss": {true, "HTTP/2.0 hi"},
	} {
		t.Run(protocol, func(t *testing.T) {
			srv := httptest.NewUnstartedServer(answer)
			srv.EnableHTTP2 = true
			srv.Config.Protocols = new(http.Protocols)
			srv.Config.Protocols.SetHTTP1(true)
			srv.Config.Protocols.SetHTTP2(true)
			srv.Config.Protocols.SetUnencryptedHTTP2(true)
			if c.tls {
				srv.StartTLS()
			} else {
				srv.Start()
			}
			defer srv.Close()
			cluster := proxytest.NewCluster()
			proxytest.Set(cluster, kind.Service, proxytest.Service("app", "10.96.0.1", []string{"http:80"}, func(s *corev1.Service) { s.Spec.Ports[0].AppProtocol = &protocol }))
			proxytest.Set(cluster, kind.EndpointSlice, slice("app", "a", srv.Listener.Addr().(*net.TCPAddr).AddrPort()))
			proxytest.Set(cluster, kind.Ingress, object("web", 1, classless, [4]string{"", "Prefix", "/", "app"}))
			s, stop := start(t, cluster, ingress.Config{})
			defer stop()
			addr, _, err := s.Addrs(context.Background())
			require.NoError(t, err)
			resp, err := http.Post("http://"+addr.String(), "text/plain", strings.NewReader("hi"))
			require.NoError(t, err)
			defer func() { _ = resp.Body.Close() }()
			body, err := io.ReadAll(resp.Body)
			require.NoError(t, err)
			require.Equal(t, c.want, string(body))
			http.DefaultClient.CloseIdleConnections()
		})
	}
}
