package gateway_test

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/net/http2"
	"golang.org/x/net/http2/hpack"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"github.com/keelson-dev/keelson/gateway"
)

// obey handles a two-way stream whose messages are commands.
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

func TestAGRPCServerWithALowStreamLimit(t *testing.T) {
	echoSlowly := func(_ any, stream grpc.ServerStream) error {
		var message wrapperspb.StringValue
		if err := stream.RecvMsg(&message); err != nil {
			return err
		}
		time.Sleep(100 * time.Millisecond)
		return stream.SendMsg(&message)
	}
	for _, limit := range []uint32{1, 10} {
		inService(t, func(t *testing.T, s *service) {
			s.serve = serveGRPC(grpc.MaxConcurrentStreams(limit), grpc.UnknownServiceHandler(echoSlowly))
			conn := s.grpcClient(s.start("web", serving(0)), gateway.Config{})
			errs := make(chan error, 60)
			for i := range cap(errs) {
				go func() {
					sent, got := wrapperspb.String(strings.Repeat(fmt.Sprint(i), i*500)), new(wrapperspb.StringValue)
					err := conn.Invoke(t.Context(), "/test.Service/Echo", sent, got)
					if err == nil && got.Value != sent.Value {
						err = fmt.Errorf("call %d has got another message", i)
					}
					errs <- err
				}()
			}
			for range cap(errs) {
				require.NoError(t, <-errs)
			}
		})
	}
}

// failCall serves one gRPC call by hand. It sends the beginning of a response, if there is one, and then resets the stream. ErrCodeNo
// closes the connection instead.
func failCall(conn net.Conn, beginning []byte, code http2.ErrCode) {
	defer func() { _ = conn.Close() }()
	_, _ = io.CopyN(io.Discard, conn, int64(len(http2.ClientPreface)))
	framer := http2.NewFramer(conn, conn)
	_ = framer.WriteSettings()
	go func() { _, _ = io.Copy(io.Discard, conn) }()
	time.Sleep(time.Second)
	if beginning != nil {
		var block bytes.Buffer
		encoder := hpack.NewEncoder(&block)
		_ = encoder.WriteField(hpack.HeaderField{Name: ":status", Value: "200"})
		_ = encoder.WriteField(hpack.HeaderField{Name: "content-type", Value: "application/grpc"})
		_ = framer.WriteHeaders(http2.HeadersFrameParam{StreamID: 1, BlockFragment: block.Bytes(), EndHeaders: true})
		_ = framer.WriteData(1, false, beginning)
		time.Sleep(time.Second)
	}
	if code != http2.ErrCodeNo {
		_ = framer.WriteRSTStream(1, code)
		time.Sleep(time.Second)
	}
}

func TestAFailedGRPCCallHasTheStatusOfADirectOne(t *testing.T) {
	inService(t, func(t *testing.T, s *service) {
		accepted := make(chan net.Conn)
		s.serve = func(_ context.Context, listener net.Listener) {
			for conn, err := listener.Accept(); err == nil; conn, err = listener.Accept() {
				accepted <- conn
			}
		}
		conn := s.grpcClient(s.start("web", serving(0)), gateway.Config{})
		for code, want := range map[http2.ErrCode]codes.Code{
			http2.ErrCodeNo: codes.Unavailable, http2.ErrCodeRefusedStream: codes.Unavailable, http2.ErrCodeCancel: codes.Canceled,
			http2.ErrCodeEnhanceYourCalm: codes.ResourceExhausted, http2.ErrCodeInadequateSecurity: codes.PermissionDenied,
			http2.ErrCodeInternal: codes.Internal,
		} {
			for _, beginning := range [][]byte{nil, {}, {0, 0}, {0, 0, 0, 0, 9, 1}, {0, 0, 0x30, 0, 0, 1}} {
				go func() { failCall(<-accepted, beginning, code) }()
				err := conn.Invoke(t.Context(), "/test.Service/Fail", wrapperspb.String(""), new(wrapperspb.StringValue))
				require.Equal(t, want, status.Code(err), "%s after %v: %v", code, beginning, err)
				s.Advance(2 * time.Second)
			}
		}
	})
}
