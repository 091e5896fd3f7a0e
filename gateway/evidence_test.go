package gateway_test

import (
	"context"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"

	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/gateway"
	"github.com/keelson-dev/keelson/internal/tests/testenv"
)

// stoppable is the listener of a process that can be stopped. Its kernel still accepts connections then.
type stoppable struct {
	net.Listener
	stopped func() bool
}

func (l stoppable) Accept() (net.Conn, error) {
	for {
		conn, err := l.Listener.Accept()
		if err != nil || !l.stopped() {
			return conn, err
		}
		go func() {
			_, _ = io.Copy(io.Discard, conn)
			_ = conn.Close()
		}()
	}
}

func TestAnHTTP2UnitThatSendsNoSettingsIsAvoided(t *testing.T) {
	testenv.Long(t)
	for _, target := range []string{"pool?h2&concurrency=100", "pool?h2"} {
		inService(t, func(t *testing.T, s *service) {
			var victim atomic.Pointer[net.Listener]
			var stopped atomic.Bool
			s.serve = func(_ context.Context, listener net.Listener) {
				server := &http.Server{Protocols: bothProtocols(), Handler: http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
					victim.CompareAndSwap(nil, &listener)
					time.Sleep(usualTime)
					w.Header().Set("Unit", "any")
					endCall(w, "0")
				})}
				isStopped := func() bool { return stopped.Load() && victim.Load() == &listener }
				_ = server.Serve(stoppable{Listener: listener, stopped: isStopped})
			}
			s.startSet(3, serving(0))
			core, logs := observer.New(zap.InfoLevel)
			f := s.front(gateway.Config{Logger: zap.New(core)})
			f.useHTTP2()
			f.load(target, 2*time.Second)
			s.Advance(5 * time.Second) // which closes the idle connections
			stopped.Store(true)
			f.load(target, 10*time.Second)
			served, _ := f.load(target, 20*time.Second)
			require.LessOrEqual(t, served[""], 2, "of 200")
			require.Equal(t, 1, logs.FilterMessage("avoiding a unit").Len())
		})
	}
}

func TestAUnitThatIgnoresBidirectionalCallsIsAvoided(t *testing.T) {
	inService(t, func(t *testing.T, s *service) {
		var sick atomic.Value
		s.handler = func(w http.ResponseWriter, r *http.Request) {
			if unit := w.Header().Get("Unit"); sick.CompareAndSwap(nil, unit) || sick.Load() == unit {
				<-r.Context().Done()
				return
			}
			endCall(w, "0")
		}
		s.startSet(2, serving(0))
		f := s.front(gateway.Config{})
		f.useHTTP2()
		f.Timeout = 2 * time.Second
		var results []string
		for range 30 {
			body, input := io.Pipe() // the client keeps its side open
			results = append(results, summarize(f.Post("http://pool?h2&concurrency=10", "application/grpc", body)))
			require.NoError(t, input.Close())
		}
		require.Equal(t, slices.Repeat([]string{"200 "}, 10), results[20:])
	})
}

func TestARequestGetsNo429WhileASuspectHasCapacity(t *testing.T) {
	inService(t, func(t *testing.T, s *service) {
		s.handler = func(_ http.ResponseWriter, r *http.Request) {
			if r.URL.Path == "/poll" {
				time.Sleep(30 * time.Second)
			}
		}
		s.startSet(2, serving(0))
		f := s.front(gateway.Config{MaxRequestsPerUnit: 16})
		for range 5 {
			require.Equal(t, "200 ", f.get("pool?concurrency=16"))
		}
		for range 2 {
			f.getMany(1, "pool/poll?concurrency=16")
			s.Advance(2 * time.Second)
		}
		burst := f.getMany(30, "pool/poll?concurrency=16")
		s.Advance(time.Minute)
		requireAll(t, 30, burst, "200")
	})
}

func TestARepeatedRequestAvoidsASickUnit(t *testing.T) {
	inService(t, func(t *testing.T, s *service) {
		var sick atomic.Value
		var dropped atomic.Bool
		s.handler = func(w http.ResponseWriter, r *http.Request) {
			switch unit := w.Header().Get("Unit"); {
			case sick.CompareAndSwap(nil, unit), sick.Load() == unit:
				w.WriteHeader(http.StatusInternalServerError)
			case r.URL.Path == "/drop" && !dropped.Swap(true):
				panic(http.ErrAbortHandler)
			}
		}
		s.startSet(2, serving(0))
		f := s.front(gateway.Config{})
		for range 30 {
			f.get("pool?concurrency=10")
		}
		require.Equal(t, "200 ", f.get("pool/drop?concurrency=10"))
	})
}

func TestABrokenResponseCountsWithoutAnHTTPServer(t *testing.T) {
	inService(t, func(t *testing.T, s *service) {
		s.handler = func(w http.ResponseWriter, _ *http.Request) {
			_ = http.NewResponseController(w).Flush()
			time.Sleep(time.Second)
			panic(http.ErrAbortHandler)
		}
		s.start("web", serving(0))
		g, err := gateway.New(s.self.Client(), apps.Kind(), s.route, gateway.Config{Metrics: s.self.Metrics()})
		require.NoError(t, err)
		g.ServeHTTP(httptest.NewRecorder(), httptest.NewRequestWithContext(t.Context(), http.MethodGet, "http://web/", nil))
		require.NoError(t, g.Close())
		s.requireSeries("broken_responses_total{set=} 1")
	})
}

// goneClient is the writer of an HTTP/2 server that has lost its connection, and has yet to cancel the request.
type goneClient struct{ *httptest.ResponseRecorder }

func (goneClient) Write([]byte) (int, error) { return 0, net.ErrClosed }

func TestAClientThatLeavesADownloadBreaksNoResponse(t *testing.T) {
	inService(t, func(t *testing.T, s *service) {
		s.start("web", serving(0))
		g, err := gateway.New(s.self.Client(), apps.Kind(), s.route, gateway.Config{Metrics: s.self.Metrics()})
		require.NoError(t, err)
		ctx := context.WithValue(t.Context(), http.ServerContextKey, new(http.Server))
		r := httptest.NewRequestWithContext(ctx, http.MethodGet, "http://web/", nil)
		require.PanicsWithValue(t, http.ErrAbortHandler, func() { g.ServeHTTP(goneClient{ResponseRecorder: httptest.NewRecorder()}, r) })
		require.NoError(t, g.Close())
		s.requireSeries("broken_responses_total{set=} 0", "requests_total{code=2xx,set=,source=unit} 1")
	})
}

func TestAPanicInOnResponseSendsNoStatus(t *testing.T) {
	inService(t, func(t *testing.T, s *service) {
		s.start("web", serving(0))
		f := s.frontWith(s.Client(), func(r *http.Request) (gateway.Target, error) {
			target, err := s.route(r)
			target.OnResponse = func(kind.Instance, *http.Response) { panic(http.ErrAbortHandler) }
			return target, err
		}, gateway.Config{})
		response, err := f.Get("http://web")
		summarize(response, err)
		require.ErrorIs(t, err, io.EOF)
	})
}

func TestAPageAfterAFailedDialIsNotCounted(t *testing.T) {
	inService(t, func(t *testing.T, s *service) {
		spec := serving(time.Minute)
		spec.StartsIn, spec.Deaf = 3*time.Second, true
		s.startSet(2, spec)
		s.Advance(2 * time.Minute)
		f := s.frontFor(showStarting, gateway.Config{Metrics: s.self.Metrics()})
		for range 2 { // the second meets the unit that the first has woken
			require.Equal(t, "503 starting", f.get("pool"))
			s.Advance(5 * time.Second)
		}
		s.requireSeries("requests_total{code=502,set=pool,source=gateway} 0")
	})
}
