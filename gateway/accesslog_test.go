package gateway_test

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/coder/websocket"
	"github.com/stretchr/testify/require"
	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controlplane"
	"github.com/keelson-dev/keelson/gateway"
)

type accessLine = map[string]any

// accessLog collects the lines of a gateway.
type accessLog struct {
	mu    sync.Mutex
	lines []string
	err   error
}

func (l *accessLog) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.lines = append(l.lines, string(p))
	return len(p), l.err
}

func (l *accessLog) failWith(err error) {
	synctest.Wait()
	l.mu.Lock()
	defer l.mu.Unlock()
	l.err = err
}

// take requires exactly one line since the last call.
func (l *accessLog) take(t *testing.T) (line accessLine) {
	t.Helper()
	synctest.Wait()
	l.mu.Lock()
	defer l.mu.Unlock()
	require.Len(t, l.lines, 1)
	require.Regexp(t, `^[^\n]+\n$`, l.lines[0])
	require.NotContains(t, l.lines[0], "secret")
	require.NoError(t, json.Unmarshal([]byte(l.lines[0]), &line))
	l.lines = nil
	return line
}

// headerOf returns the header of a complete response.
func (f *front) headerOf(target string, header http.Header) http.Header {
	r, err := http.NewRequestWithContext(f.t.Context(), http.MethodGet, "http://"+target, nil)
	require.NoError(f.t, err)
	r.Header = header
	response, err := f.Do(r)
	require.NoError(f.t, err)
	defer response.Body.Close()
	_, _ = io.Copy(io.Discard, response.Body) // some responses break on purpose
	return response.Header
}

func TestTheAccessLogTellsWaitingFromWorking(t *testing.T) {
	inService(t, func(t *testing.T, s *service) {
		s.handler = func(w http.ResponseWriter, _ *http.Request) {
			time.Sleep(20 * time.Second)
			_ = http.NewResponseController(w).Flush()
			time.Sleep(100 * time.Second)
		}
		spec := serving(10 * time.Second)
		spec.StartsIn = 4 * time.Second
		s.startSet(1, spec)
		s.Advance(time.Minute)
		log := new(accessLog)
		arrival := time.Now()
		header := s.front(gateway.Config{AccessLog: log}).headerOf("pool/a%2Fb?key=secret",
			http.Header{"Authorization": {"Bearer secret"}, "Cookie": {"session=secret"}, "Referer": {"http://pool/?key=secret"}})

		line := log.take(t)
		require.Subset(t, line, accessLine{
			"time": arrival.UTC().Format("2006-01-02T15:04:05.000Z"), "requestID": header.Get("X-Request-Id"),
			"method": "GET", "host": "pool", "path": "/a%2Fb", "source": "unit", "code": 200.0,
			"tenant": "default", "set": "pool", "unit": "default/" + header.Get("Unit"), "agent": "a",
		})
		require.InDelta(t, 4, line["waitSeconds"], 1) // in virtual time
		require.InDelta(t, 24, line["firstByteSeconds"], 1)
		require.InDelta(t, 124, line["totalSeconds"], 1)
	})
}

func TestTheClientTheUnitAndTheLogHaveOneID(t *testing.T) {
	inService(t, func(t *testing.T, s *service) {
		s.handler = func(w http.ResponseWriter, r *http.Request) {
			w.WriteHeader(http.StatusEarlyHints) // after which the proxy clears the response's header
			w.Header().Set("Received", strings.Join(append(r.Header["X-Request-Id"], r.Header["X_request_id"]...), ","))
			w.Header().Set("X-Request-Id", "of-the-unit")
		}
		s.start("web", serving(0))
		log := new(accessLog)
		f := s.front(gateway.Config{AccessLog: log})
		const generated = `^[A-Z2-7]{26}$`
		for _, c := range []struct {
			sent http.Header
			want string
		}{
			{sent: http.Header{}, want: generated},
			{sent: http.Header{"X-Request-Id": {"of-the-balancer", "second"}}, want: "^of-the-balancer$"},
			{sent: http.Header{"X-Request-Id": {"hidden"}, "Connection": {"X-Request-Id"}}, want: "^hidden$"},
			{sent: http.Header{"X_request_id": {"respelled"}}, want: generated},
			{sent: http.Header{"X-Request-Id": {strings.Repeat("x", 257)}}, want: generated},
			{sent: http.Header{"X-Request-Id": {"a\u009bb"}}, want: generated},
			{sent: http.Header{"X-Request-Id": {"a\xffb"}}, want: generated},
		} {
			header := f.headerOf("web", c.sent)
			id := log.take(t)["requestID"].(string)
			require.Regexp(t, c.want, id)
			require.Equal(t, []string{id}, header["X-Request-Id"])
			require.Equal(t, id, header.Get("Received"))
		}

		header := s.front(gateway.Config{}).headerOf("web", http.Header{})
		require.Equal(t, []string{"of-the-unit"}, header["X-Request-Id"], "without an access log")
		require.Empty(t, header.Get("Received"))
	})
}

func TestTheAccessLogHasEachOutcome(t *testing.T) {
	inService(t, func(t *testing.T, s *service) {
		s.handler = func(w http.ResponseWriter, r *http.Request) {
			switch r.URL.Path {
			case "/hangs":
				<-r.Context().Done()
			case "/breaks":
				_ = http.NewResponseController(w).Flush()
				time.Sleep(time.Second)
				panic(http.ErrAbortHandler)
			case "/drops":
				panic(http.ErrAbortHandler)
			case "/grpc":
				w.Header().Set("Content-Type", "application/grpc")
				w.Header().Set("Grpc-Status", "14")
			default:
				echoSocket(w, r)
			}
		}
		s.start("web", serving(0))
		unready := serving(0)
		unready.Unready = true
		s.startSet(1, unready)
		log := new(accessLog)
		core, warnings := observer.New(zap.WarnLevel)
		f := s.frontWith(s.Client(), func(r *http.Request) (gateway.Target, error) {
			target, err := s.route(r)
			switch r.URL.Path {
			case "/denied":
				err = &gateway.Error{Code: http.StatusForbidden, Message: "wrong key: " + r.URL.RawQuery}
			case "/page":
				target.Starting = &gateway.Error{Code: http.StatusServiceUnavailable}
			case "/panics":
				panic(http.ErrAbortHandler)
			}
			return target, err
		}, gateway.Config{AccessLog: log, Logger: zap.New(core), MaxRequestsPerUnit: 1})

		for target, want := range map[string]accessLine{
			"web/breaks":    {"source": "unit", "code": 200.0, "broken": true, "unit": "default/web"},
			"web/drops":     {"source": "gateway", "code": 502.0, "error": "the unit has not sent a valid response"},
			"web/grpc?h2":   {"source": "unit", "code": 503.0},
			"web/denied":    {"source": "route", "code": 403.0},
			"web/%2e%2e/a":  {"source": "gateway", "code": 400.0},
			"absent/":       {"source": "gateway", "code": 404.0},
			"pool/page":     {"source": "starting", "set": "pool"},
			"pool/too-late": {"source": "gateway", "code": 503.0, "error": "no unit of the set was ready in time", "waitSeconds": 30.0},
		} {
			separator := map[bool]string{false: "?", true: "&"}[strings.Contains(target, "?")]
			id := f.headerOf(target+separator+"key=secret", http.Header{}).Get("X-Request-Id")
			line := log.take(t)
			require.Subset(t, line, want, target)
			require.Equal(t, id, line["requestID"], target)
			if want["error"] != nil || want["broken"] != nil {
				require.Equal(t, 1, warnings.FilterField(zap.String("requestID", id)).Len(), target)
			}
		}

		require.Contains(t, f.post("web/panics", "body"), "EOF")
		require.Subset(t, log.take(t), accessLine{"source": "route", "error": "the application's code has panicked"})

		t.Log("a WebSocket has its line when it ends")
		conn, response, err := websocket.Dial(t.Context(), "ws://web", &websocket.DialOptions{HTTPClient: f.Client}) //nolint:bodyclose // nil
		require.NoError(t, err)
		require.Contains(t, f.get("web"), "429")
		require.Subset(t, log.take(t), accessLine{"code": 429.0, "tenant": "default", "error": "too many requests for this unit: the limit is 1"})
		s.Advance(time.Minute)
		require.NoError(t, conn.CloseNow())
		line := log.take(t)
		require.Subset(t, line, accessLine{"source": "unit", "code": 101.0, "requestID": response.Header.Get("X-Request-Id")})
		require.InDelta(t, 60, line["totalSeconds"], 1)
		require.NotContains(t, line, "broken")

		f.Timeout = time.Second
		require.Regexp(t, "deadline exceeded|canceled", f.get("web/hangs"))
		line = log.take(t)
		require.Subset(t, line, accessLine{"source": "gateway", "code": 499.0, "waitSeconds": 0.0})
		require.NotContains(t, line, "firstByteSeconds")
	})
}

func TestTheAccessLogHasTheRefusalsOfAServer(t *testing.T) {
	inService(t, func(t *testing.T, s *service) {
		s.StopControlPlane()
		log := new(accessLog)
		cfg := gateway.ServerConfig{Address: ":80", Domain: "example.com", Config: gateway.Config{AccessLog: log}}
		server := runServer(t, s.self.Client(), gateway.Define(apps, routeToWeb).Reads(kind.ConfigMap), cfg)
		for host, code := range map[string]float64{"example.org": 421, "web.example.com": 503} {
			id := server.headerOf(host, http.Header{}).Get("X-Request-Id")
			require.Subset(t, log.take(t), accessLine{"requestID": id, "host": host, "source": "gateway", "code": code})
		}
	})
}

func TestAClientsTextStaysTextInTheAccessLog(t *testing.T) {
	inService(t, func(t *testing.T, s *service) {
		log := new(accessLog)
		f := s.frontWith(s.Client(), func(r *http.Request) (gateway.Target, error) {
			return gateway.Target{Namespace: "default", Set: r.URL.Path, Tenant: r.URL.Path, Port: "http"}, nil
		}, gateway.Config{AccessLog: log})

		f.get("web/%0A%22%1B%C2%9B%E2%80%AE%FFü")
		const text = "/\ufffd\"\ufffd\ufffd\ufffd?ü"
		require.Subset(t, log.take(t), accessLine{"path": "/%0A%22%1B%C2%9B%E2%80%AE%FF%C3%BC", "tenant": text, "set": text})

		f.get("web/" + strings.Repeat("x", 5000))
		line := log.take(t)
		for _, name := range []string{"path", "tenant", "set"} {
			require.Len(t, line[name], 256)
		}

		for _, target := range []string{"http://ann:secret@web/?secret", "mailto:secret", "/?a#secret"} {
			conn, err := f.dial(t.Context(), "tcp", "")
			require.NoError(t, err)
			fmt.Fprintf(conn, "GET %s HTTP/1.1\r\nHost: web\r\n\r\n", target)
			summarize(http.ReadResponse(bufio.NewReader(conn), nil))
			log.take(t)
			require.NoError(t, conn.Close())
		}
	})
}

func TestAFailingAccessLogFailsNoRequest(t *testing.T) {
	inService(t, func(t *testing.T, s *service) {
		s.start("web", serving(0))
		log, full := new(accessLog), errors.New("the disk is full")
		core, warnings := observer.New(zap.WarnLevel)
		f := s.front(gateway.Config{AccessLog: log, Logger: zap.New(core)})
		for _, err := range []error{full, full, nil, full, full} {
			log.failWith(err)
			require.Contains(t, f.get("web"), "200")
		}
		time.Sleep(10 * time.Second)
		require.EqualValues(t, 4, droppedLines(warnings))
		require.Equal(t, full.Error(), warnings.All()[0].ContextMap()["error"])
	})
}

// droppedLines returns the sum of the reported losses.
func droppedLines(warnings *observer.ObservedLogs) (sum int64) {
	for _, entry := range warnings.FilterMessage("dropped lines of the access log").All() {
		sum += entry.ContextMap()["lines"].(int64)
	}
	return sum
}

// slowWriter takes 20 ms for a line, once it is resumed.
type slowWriter struct {
	resumed chan struct{}
	lines   atomic.Int64
}

func (w *slowWriter) Write(p []byte) (int, error) {
	<-w.resumed
	time.Sleep(20 * time.Millisecond)
	w.lines.Add(1)
	return len(p), nil
}

func TestAStalledAccessLogHoldsNoRequestAndCountsItsLosses(t *testing.T) {
	const requests = 5000 // their lines exceed the queue
	for _, resumes := range []bool{true, false} {
		synctest.Test(t, func(t *testing.T) {
			writer := &slowWriter{resumed: make(chan struct{})}
			resume := sync.OnceFunc(func() { close(writer.resumed) })
			defer time.Sleep(time.Hour) // for the last write
			defer resume()
			core, warnings := observer.New(zap.WarnLevel)
			deny := func(*http.Request) (gateway.Target, error) {
				return gateway.Target{}, &gateway.Error{Code: http.StatusForbidden}
			}
			cfg := gateway.Config{AccessLog: writer, Logger: zap.New(core)}
			g, err := gateway.New(new(controlplane.Self).Client(), apps.Kind(), deny, cfg)
			require.NoError(t, err)

			var served atomic.Int64
			go func() {
				long := strings.Repeat("x", 250)
				for range requests {
					r := httptest.NewRequest(long, "http://"+long+"/"+long, nil)
					g.ServeHTTP(httptest.NewRecorder(), r)
					served.Add(1)
				}
			}()
			synctest.Wait()
			require.EqualValues(t, requests, served.Load())
			time.Sleep(10 * time.Second)
			require.Positive(t, droppedLines(warnings), "while the writer hangs")

			if resumes {
				resume()
				time.Sleep(10 * time.Minute)
			}
			require.NoError(t, g.Close())
			if resumes {
				require.EqualValues(t, requests, writer.lines.Load()+droppedLines(warnings))
			} else {
				require.EqualValues(t, requests-1, droppedLines(warnings), "all but the line that is being written")
			}
		})
	}
}

func TestCloseWritesTheQueuedLines(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		writer := &slowWriter{resumed: make(chan struct{})}
		close(writer.resumed)
		deny := func(*http.Request) (gateway.Target, error) {
			return gateway.Target{}, &gateway.Error{Code: http.StatusForbidden}
		}
		g, err := gateway.New(new(controlplane.Self).Client(), apps.Kind(), deny, gateway.Config{AccessLog: writer})
		require.NoError(t, err)
		for range 10 {
			g.ServeHTTP(httptest.NewRecorder(), httptest.NewRequest(http.MethodGet, "/", nil))
		}
		require.NoError(t, g.Close())
		require.EqualValues(t, 10, writer.lines.Load())
	})
}

func TestABriefPauseOfTheAccessLogLosesNoLine(t *testing.T) {
	inService(t, func(t *testing.T, s *service) {
		s.start("web", serving(0))
		reader, writer := io.Pipe()
		defer reader.Close()
		f := s.front(gateway.Config{AccessLog: writer})

		const requests = 20
		responses := f.getMany(requests, "web")
		time.Sleep(900 * time.Millisecond)

		lines := json.NewDecoder(reader)
		for range requests {
			require.NoError(t, lines.Decode(new(accessLine)))
			require.Contains(t, <-responses, "200")
		}
	})
}

func TestTheLogOfA503NamesItsCause(t *testing.T) {
	unready, large, crashing := serving(0), serving(0), serving(0)
	unready.Unready, large.Needs.Resources, crashing.Needs.Policy.Restart = true, agent.Resources{"slot": 2}, agent.Always
	for want, spec := range map[string]appSpec{
		`pool-\w+ is Running and not ready$`:        unready,
		`pool-\w+ is Waiting and not ready: .*slot`: large,
		`pool-\w+ is \w+ and not ready: .*no model`: crashing,
	} {
		inService(t, func(t *testing.T, s *service) {
			if spec.Needs.Policy.Restart == agent.Always {
				s.beforeStart = func(context.Context, *app) error { return errors.New("no model") }
			}
			s.startSet(1, spec)
			core, warnings := observer.New(zap.WarnLevel)
			require.Equal(t, "503 no unit of the set was ready in time", s.front(gateway.Config{Logger: zap.New(core)}).get("pool"))
			require.Regexp(t, want, warnings.FilterMessage("cannot serve a request").All()[0].ContextMap()["error"])
		})
	}
}
