package gateway_test

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"github.com/keelson-dev/keelson/gateway"
)

// obey handles a two-way stream whose messages say what to do.
func obey(_ any, stream grpc.ServerStream) error {
	for {
		var command wrapperspb.StringValue
		if err := stream.RecvMsg(&command); err != nil {
			return err
		}
		switch command.Value {
		case "return":
			return nil
		case "abort":
			return status.Error(codes.Aborted, "as requested")
		case "echo":
			if err := stream.SendMsg(&command); err != nil {
				return err
			}
		}
	}
}

func serveGRPC(options ...grpc.ServerOption) func(context.Context, net.Listener) {
	return func(ctx context.Context, listener net.Listener) {
		server := grpc.NewServer(options...)
		defer server.Stop()
		_ = server.Serve(listener)
		<-ctx.Done()
	}
}

func (s *service) grpcClient(unit *app, cfg gateway.Config) *grpc.ClientConn {
	route := func(*http.Request) (gateway.Target, error) {
		return gateway.Target{Unit: unit, Port: "http", HTTP2: true}, nil
	}
	f := s.frontWith(s.self.Client(), route, cfg)
	dial := func(ctx context.Context, _ string) (net.Conn, error) { return f.dial(ctx, "tcp", "") }
	conn, err := grpc.NewClient("passthrough:///web", grpc.WithContextDialer(dial), grpc.WithTransportCredentials(insecure.NewCredentials()))
	require.NoError(s.t, err)
	s.t.Cleanup(func() { require.NoError(s.t, conn.Close()) })
	return conn
}

func TestAGRPCStreamEndsWhileItsClientIsSilent(t *testing.T) {
	for _, echoes := range []int{0, 2} { // before and after the response has begun
		inService(t, func(t *testing.T, s *service) {
			s.serve = serveGRPC(grpc.UnknownServiceHandler(obey))
			conn := s.grpcClient(s.start("web", serving(0)), gateway.Config{MaxRequestsPerUnit: 1})
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			var response wrapperspb.StringValue
			call := func(last string) grpc.ClientStream {
				stream, err := conn.NewStream(ctx, &grpc.StreamDesc{ClientStreams: true, ServerStreams: true}, "/test.Service/Obey")
				require.NoError(t, err)
				for range echoes {
					require.NoError(t, stream.SendMsg(wrapperspb.String("echo")))
					require.NoError(t, stream.RecvMsg(&response))
					require.Equal(t, "echo", response.Value)
				}
				require.NoError(t, stream.SendMsg(wrapperspb.String(last)))
				s.Advance(time.Second)
				return stream
			}
			require.ErrorIs(t, call("return").RecvMsg(&response), io.EOF)
			require.ErrorIs(t, call("abort").RecvMsg(&response), status.Error(codes.Aborted, "as requested"))

			stream := call("wait")
			require.NoError(t, s.apps().Delete(ctx, "default", "web"))
			err := stream.RecvMsg(&response)
			require.Equal(t, codes.Unavailable, status.Code(err), "%v", err)
		})
	}
}

func TestAnHTTP2UnitEndsTheResponseToASilentHTTP1Client(t *testing.T) {
	inService(t, func(t *testing.T, s *service) {
		s.handler = func(w http.ResponseWriter, _ *http.Request) {
			time.Sleep(time.Second)
			w.WriteHeader(http.StatusConflict) // at which the transport closes the request's body
			_ = http.NewResponseController(w).Flush()
			time.Sleep(time.Second)
			fmt.Fprint(w, "enough")
		}
		s.start("web", serving(0))
		f := s.front(gateway.Config{})
		f.Timeout = time.Minute
		body, _ := io.Pipe()
		defer body.Close()
		require.Equal(t, "409 enough", summarize(f.Post("http://web?h2", "text/plain", body)))
	})
}

func TestAResetOfAGRPCStreamDoesNotInviteARetry(t *testing.T) {
	inService(t, func(t *testing.T, s *service) {
		s.handler = func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Content-Type", "application/grpc")
			_ = http.NewResponseController(w).Flush()
			time.Sleep(time.Second)
			panic(http.ErrAbortHandler)
		}
		conn := s.grpcClient(s.start("web", serving(0)), gateway.Config{})
		err := conn.Invoke(t.Context(), "/test.Service/Obey", wrapperspb.String("echo"), new(wrapperspb.StringValue))
		require.Equal(t, codes.Internal, status.Code(err), "%v", err)
	})
}

func TestAGRPCCallIsRejectedWhileItIsBeingSent(t *testing.T) {
	inService(t, func(t *testing.T, s *service) {
		s.serve = serveGRPC()
		conn := s.grpcClient(s.start("web", serving(0)), gateway.Config{})
		for i := range 300 {
			large := wrapperspb.String(strings.Repeat("x", 70_000+i%100*1000))
			err := conn.Invoke(t.Context(), "/test.Service/Unknown", large, new(wrapperspb.StringValue))
			require.Equal(t, codes.Unimplemented, status.Code(err), "call %d: %v", i, err)
		}
	})
}
