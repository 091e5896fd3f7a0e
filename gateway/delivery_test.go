package gateway_test

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/coder/websocket"
	"github.com/stretchr/testify/require"
	"golang.org/x/net/http2"
	"golang.org/x/net/http2/hpack"

	"github.com/keelson-dev/keelson/gateway"
)

func TestDeliveriesOfARequestThatUnitsDrop(t *testing.T) {
	inService(t, func(t *testing.T, s *service) {
		var received atomic.Int32
		s.handler = func(_ http.ResponseWriter, r *http.Request) {
			if r.URL.Path == "/drop" {
				received.Add(1)
				panic(http.ErrAbortHandler)
			}
			time.Sleep(time.Millisecond)
		}
		s.startSet(4, serving(0))
		s.start("web", serving(0))
		for _, host := range []string{"web", "pool"} {
			for _, query := range []string{"", "?h2"} {
				for method, want := range map[string]int32{http.MethodGet: 2, http.MethodPost: 1} {
					f := s.front(gateway.Config{})
					requireAll(t, 20, f.getMany(20, host+query), "200") // their connections are kept
					r, err := http.NewRequestWithContext(t.Context(), method, "http://"+host+"/drop"+query, nil)
					require.NoError(t, err)
					r.Header.Set("Idempotency-Key", "1")
					require.Contains(t, summarize(f.Do(r)), "502")
					require.Equal(t, want, received.Swap(0), "%s %s", method, r.URL)
				}
			}
		}
	})
}

func TestAGetThatCrashesItsServerReachesOnlyTwoUnits(t *testing.T) {
	inService(t, func(t *testing.T, s *service) {
		var crashes atomic.Int32
		s.serve = func(_ context.Context, listener net.Listener) {
			server := new(http.Server)
			server.Handler = http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
				if r.URL.Path == "/crash" {
					crashes.Add(1)
					_ = server.Close()
				}
				time.Sleep(time.Millisecond)
			})
			_ = server.Serve(listener)
		}
		s.startSet(4, serving(0))
		f := s.front(gateway.Config{})
		requireAll(t, 40, f.getMany(40, "pool"), "200")
		require.Contains(t, f.get("pool/crash"), "502")
		require.EqualValues(t, 2, crashes.Load())
	})
}

func TestARepeatedRequestGetsANewConnection(t *testing.T) {
	type requestsKey struct{}
	inService(t, func(t *testing.T, s *service) {
		s.serve = func(_ context.Context, listener net.Listener) {
			server := &http.Server{
				ConnContext: func(ctx context.Context, _ net.Conn) context.Context {
					return context.WithValue(ctx, requestsKey{}, new(atomic.Int32))
				},
				Handler: http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
					if r.Context().Value(requestsKey{}).(*atomic.Int32).Add(1) > 1 {
						panic(http.ErrAbortHandler)
					}
					time.Sleep(time.Millisecond)
				}),
			}
			_ = server.Serve(listener)
		}
		s.startSet(1, serving(0))
		s.start("web", serving(0))
		for _, host := range []string{"web", "pool"} {
			f := s.front(gateway.Config{})
			requireAll(t, 10, f.getMany(10, host), "200")
			require.Equal(t, "200 ", f.get(host))
		}
	})
}

// serveFrames serves HTTP/2 by hand. It responds with 200 to each request that reject leaves alone.
func serveFrames(reject func(framer *http2.Framer, stream uint32) bool) func(context.Context, net.Listener) {
	serve := func(conn net.Conn) {
		defer func() { _ = conn.Close() }()
		_, _ = io.CopyN(io.Discard, conn, int64(len(http2.ClientPreface)))
		framer := http2.NewFramer(conn, conn)
		_ = framer.WriteSettings()
		var ok bytes.Buffer
		_ = hpack.NewEncoder(&ok).WriteField(hpack.HeaderField{Name: ":status", Value: "200"})
		for frame, err := framer.ReadFrame(); err == nil; frame, err = framer.ReadFrame() {
			if h := frame.Header(); h.Type == http2.FrameHeaders && !reject(framer, h.StreamID) {
				response := http2.HeadersFrameParam{StreamID: h.StreamID, BlockFragment: ok.Bytes(), EndHeaders: true, EndStream: true}
				_ = framer.WriteHeaders(response)
			}
		}
	}
	return func(_ context.Context, listener net.Listener) {
		for conn, err := listener.Accept(); err == nil; conn, err = listener.Accept() {
			go serve(conn)
		}
	}
}

func TestDeliveriesOfARequestThatAnHTTP2UnitRejects(t *testing.T) {
	reset := func(code http2.ErrCode) func(*http2.Framer, uint32) error {
		return func(framer *http2.Framer, stream uint32) error { return framer.WriteRSTStream(stream, code) }
	}
	goAway := func(framer *http2.Framer, _ uint32) error { return framer.WriteGoAway(0, http2.ErrCodeNo, nil) }
	for name, c := range map[string]struct {
		reject          func(*http2.Framer, uint32) error
		method, want    string
		times, arrivals int32
	}{
		"POST, protocol error": {reject: reset(http2.ErrCodeProtocol), method: http.MethodPost, times: 99, arrivals: 1, want: "502"},
		"GET, protocol error":  {reject: reset(http2.ErrCodeProtocol), method: http.MethodGet, times: 99, arrivals: 2, want: "502"},
		"POST, refused once":   {reject: reset(http2.ErrCodeRefusedStream), method: http.MethodPost, times: 1, arrivals: 2, want: "200"},
		"POST, always refused": {reject: reset(http2.ErrCodeRefusedStream), method: http.MethodPost, times: 99, arrivals: 3, want: "502"},
		"POST, one GOAWAY":     {reject: goAway, method: http.MethodPost, times: 1, arrivals: 2, want: "200"},
		"GET, always GOAWAY":   {reject: goAway, method: http.MethodGet, times: 99, arrivals: 3, want: "502"},
	} {
		t.Run(name, func(t *testing.T) {
			inService(t, func(t *testing.T, s *service) {
				var arrivals, rejections atomic.Int32
				s.serve = serveFrames(func(framer *http2.Framer, stream uint32) bool {
					return arrivals.Add(1) <= rejections.Load() && c.reject(framer, stream) == nil
				})
				s.start("web", serving(0))
				f := s.front(gateway.Config{})
				require.Equal(t, "200 ", f.get("web?h2"))
				arrivals.Store(0)
				rejections.Store(c.times)
				r, err := http.NewRequestWithContext(t.Context(), c.method, "http://web?h2", nil)
				require.NoError(t, err)
				result := summarize(f.Do(r))
				require.Equal(t, c.arrivals, arrivals.Load())
				require.Contains(t, result, c.want)
			})
		})
	}
}

func TestAProtocolErrorDoesNotFailAnotherRequestOfItsConnection(t *testing.T) {
	inService(t, func(t *testing.T, s *service) {
		var arrivals atomic.Int32
		var held uint32
		s.serve = serveFrames(func(framer *http2.Framer, stream uint32) bool {
			switch arrivals.Add(1) {
			case 2:
				held = stream
				return true
			case 3:
				_ = framer.WriteRSTStream(stream, http2.ErrCodeProtocol)
				_ = framer.WriteRSTStream(held, http2.ErrCodeRefusedStream)
				return true
			}
			return false
		})
		s.start("web", serving(0))
		f := s.front(gateway.Config{})
		require.Equal(t, "200 ", f.get("web?h2"))
		r, err := http.NewRequestWithContext(t.Context(), http.MethodPost, "http://web?h2", nil)
		require.NoError(t, err)

		refused := make(chan string, 1)
		go func() { refused <- summarize(f.Do(r.Clone(t.Context()))) }()
		synctest.Wait()
		require.Contains(t, summarize(f.Do(r)), "502")
		require.Equal(t, "200 ", <-refused)
		require.EqualValues(t, 4, arrivals.Load())
	})
}

func TestEachExchangeIsCountedOnceByItsOutcome(t *testing.T) {
	inService(t, func(t *testing.T, s *service) {
		s.handler = func(w http.ResponseWriter, r *http.Request) {
			if r.Header.Get("Upgrade") != "" {
				echoSocket(w, r)
				return
			}
			w.Header().Set("Content-Type", "application/grpc")
			w.Header()["Grpc-Status"] = r.URL.Query()["header"]
			if r.URL.Path != "/early" {
				_ = http.NewResponseController(w).Flush()
			}
			time.Sleep(time.Second)
			switch {
			case r.URL.Query().Has("reset"):
				panic(http.ErrAbortHandler)
			case r.URL.Path == "/endless":
				<-r.Context().Done()
			}
			if status := r.URL.Query().Get("trailer"); status != "" {
				w.Header().Set(http.TrailerPrefix+"Grpc-Status", status)
			}
		}
		s.start("web", serving(0))
		f := s.front(gateway.Config{Metrics: s.self.Metrics()})
		socket, _, err := websocket.Dial(t.Context(), "ws://web", &websocket.DialOptions{HTTPClient: f.Client}) //nolint:bodyclose // it does
		require.NoError(t, err)
		require.NoError(t, socket.CloseNow())
		f.useHTTP2()
		f.Timeout = 2 * time.Second
		counts := map[string]int{"1xx": 1, "2xx": 0, "4xx": 0, "5xx": 0}
		for target, class := range map[string]string{
			"?trailer=0": "2xx", "?trailer=5": "4xx", "?trailer=14": "5xx", "?header=13": "5xx", "?header=16": "4xx", "?trailer=many": "5xx",
			"?nothing": "5xx", "?reset": "5xx", "early?reset": "5xx", "endless?": "2xx",
		} {
			summarize(f.Post("http://web/"+target+"&h2", "application/grpc", nil))
			counts[class]++
			for class, n := range counts {
				s.requireSeries(fmt.Sprintf("requests_total{code=%s,set=,source=unit} %d", class, n))
			}
		}
		s.requireSeries("broken_responses_total{set=} 0", "request_duration_seconds_count{set=} 11")
	})
}
