package gateway_test

import (
	"bufio"
	"bytes"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	goruntime "runtime"
	"runtime/debug"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/coder/websocket"
	"github.com/stretchr/testify/require"
	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"
	"golang.org/x/net/http2"
	"golang.org/x/net/http2/hpack"

	"github.com/keelson-dev/keelson/apiserver/client"
	keelsonapp "github.com/keelson-dev/keelson/app"
	"github.com/keelson-dev/keelson/gateway"
	"github.com/keelson-dev/keelson/internal/conn/memnet"
)

// runSmallServer starts a server whose limits are those of a process with 512 MiB.
func runSmallServer(t *testing.T, s *service, part gateway.Definition, cfg gateway.ServerConfig) *runningServer {
	defer debug.SetMemoryLimit(debug.SetMemoryLimit(512 << 20))
	return runServer(t, s.Client(), part, cfg)
}

// flood opens connections, and sends a text on each. With a protocol, they use TLS.
func (s *runningServer) flood(count int, address, protocol, text string) (conns []net.Conn) {
	for range count {
		conn, err := s.dial(s.t.Context(), "tcp", address)
		require.NoError(s.t, err)
		if protocol != "" {
			conn = tls.Client(conn, &tls.Config{InsecureSkipVerify: true, NextProtos: []string{protocol}})
		}
		s.t.Cleanup(func() { _ = conn.Close() })
		_, _ = io.WriteString(conn, text) // the server may have closed it
		conns = append(conns, conn)
		synctest.Wait()
	}
	return conns
}

// trickle is like flood without TLS, but lets time pass after each connection, so that they do not arrive as a burst.
func (s *runningServer) trickle(count int, address, text string) (conns []net.Conn) {
	for range count {
		conns = append(conns, s.flood(1, address, "", text)...)
		time.Sleep(10 * time.Millisecond)
	}
	return conns
}

// countOpen discards what the server has sent, and counts the connections that it has not closed.
func countOpen(conns []net.Conn) (open int) {
	for _, conn := range conns {
		_ = conn.SetReadDeadline(time.Now().Add(time.Microsecond))
		if _, err := io.Copy(io.Discard, conn); errors.Is(err, os.ErrDeadlineExceeded) {
			open++
		}
		_ = conn.SetReadDeadline(time.Time{})
	}
	return open
}

func TestEachListenerLimitsItsConnections(t *testing.T) {
	for name, text := range map[string]string{"silent": "", "handshake": "\x16\x03\x01\x10\x00\x01", "headers": "GET / HTTP/1.1\r\nHo"} {
		t.Run(name, func(t *testing.T) {
			inService(t, func(t *testing.T, s *service) {
				cfg := gateway.ServerConfig{Address: ":443", RedirectAddress: ":80", MetricsAddress: ":9000", MaxConnections: 320}
				cfg.CertFile, cfg.KeyFile = newKeyPair(t, "web", time.Hour).write(t, t.TempDir())
				server := runServer(t, s.Client(), gateway.Define(apps, routeToWeb), cfg)
				for _, listener := range []struct {
					address, url, want string
					limit              int
				}{
					{address: "web:443", url: "https://web/", want: "404", limit: 320},
					{address: "web:80", url: "http://web/", want: "308", limit: 20},
					{address: "web:9000", url: "http://web:9000/healthz", want: "200", limit: 20},
				} {
					conns := server.flood(2*listener.limit, listener.address, "", text)
					time.Sleep(10 * time.Second)
					require.LessOrEqual(t, countOpen(conns), listener.limit, listener.address)
					began := time.Now()
					require.Contains(t, summarize(server.Get(listener.url)), listener.want)
					require.Less(t, time.Since(began), 2*time.Second)
				}
			})
		})
	}
}

func TestAFloodEvictsNoConnectionWithARequest(t *testing.T) {
	forEachProtocol(t, func(t *testing.T, s *service, serve serveFunc) {
		s.start("web", serving(0))
		server := serve(gateway.Define(apps, routeToWeb), gateway.ServerConfig{MaxConnections: 4})
		options := &websocket.DialOptions{HTTPClient: &http.Client{Transport: &http.Transport{DialContext: server.dial}}}
		socket, _, err := websocket.Dial(t.Context(), "ws://web/", options) //nolint:bodyclose // the library does
		require.NoError(t, err)
		defer func() { _ = socket.CloseNow() }()
		polls := server.getMany(1, "web/?10m")
		upload := make(chan string, 1)
		go func() { upload <- server.postWithPause("text/plain", 50*time.Second) }()
		time.Sleep(time.Second)

		conns := server.flood(100, "web:80", "", "")
		time.Sleep(20 * time.Second)
		require.Less(t, countOpen(conns), 4)
		require.Equal(t, "200 doneab", <-upload)
		require.Equal(t, "200 done", <-polls)
		require.NoError(t, socket.Write(t.Context(), websocket.MessageText, []byte("open")))
		_, _, err = socket.Read(t.Context())
		require.NoError(t, err)
	})
}

func TestAListenerThatIsFullOfRequestsWarns(t *testing.T) {
	inService(t, func(t *testing.T, s *service) {
		s.handler = respondAfter
		s.start("web", serving(0))
		core, logs := observer.New(zap.WarnLevel)
		cfg := gateway.ServerConfig{Address: ":80", MaxConnections: 4, Config: gateway.Config{Logger: zap.New(core)}}
		server := runServer(t, s.Client(), gateway.Define(apps, routeToWeb), cfg)
		polls := server.getMany(4, "web/?10s")
		require.Zero(t, logs.FilterMessageSnippet("new clients wait").Len())

		require.Equal(t, "200 done", server.get("web/?1s"))
		require.NotZero(t, logs.FilterMessageSnippet("new clients wait").Len())
		requireAll(t, 4, polls, "200 done")
	})
}

func TestARejectionWaitsNoLongerThanAStall(t *testing.T) {
	inService(t, func(t *testing.T, s *service) {
		cfg := gateway.ServerConfig{Address: ":80", StallTimeout: 2 * time.Second}
		server := runServer(t, s.Client(), gateway.Define(apps, routeToWeb), cfg)
		conns := server.flood(1, "web:80", "", "POST / HTTP/1.1\r\nHost: web\r\nContent-Length: 1\r\n\r\n")
		time.Sleep(3 * time.Second)
		require.Zero(t, countOpen(conns))
	})
}

func TestClientsBehindOneAddressKeepTheirConnections(t *testing.T) {
	inService(t, func(t *testing.T, s *service) {
		greet := func(http.Handler, client.Client) http.Handler {
			return http.HandlerFunc(func(http.ResponseWriter, *http.Request) {})
		}
		cfg := gateway.ServerConfig{Address: ":80", MaxConnections: 5000} // the default also depends on the limit on open files
		server := runSmallServer(t, s, gateway.Define(apps, routeToWeb).Wrap(greet), cfg)
		conns := server.flood(5000, "web:80", "", "")
		request := "GET / HTTP/1.1\r\nHost: web\r\nCookie: a=" + strings.Repeat("a", 6000) + "\r\n\r\n"
		for range 2 {
			for _, conn := range conns {
				fmt.Fprint(conn, request)
			}
			for _, conn := range conns {
				require.Equal(t, "200 ", summarize(http.ReadResponse(bufio.NewReader(conn), nil)))
			}
			time.Sleep(time.Minute)
		}
	})
}

func TestSlowHandshakesReplaceIdleConnectionsAndNotEachOther(t *testing.T) {
	inService(t, func(t *testing.T, s *service) {
		cfg := gateway.ServerConfig{Address: ":443", MaxConnections: 10}
		cfg.CertFile, cfg.KeyFile = newKeyPair(t, "web", time.Hour).write(t, t.TempDir())
		server := runServer(t, s.Client(), gateway.Define(apps, routeToWeb), cfg)
		served := server.flood(4, "web:443", "http/1.1", "GET / HTTP/1.1\r\nHost: web\r\n\r\n")
		arriving := server.flood(6, "web:443", "http/1.1", "G")
		time.Sleep(6 * time.Second)
		server.flood(4, "web:443", "http/1.1", "G")
		require.Equal(t, []int{0, 6}, []int{countOpen(served), countOpen(arriving)})
	})
}

// http2Requests returns what a client sends that reads no response. If the last request is not complete, more headers are to follow.
func http2Requests(count int, padding string, complete bool) string {
	var sent bytes.Buffer
	sent.WriteString(http2.ClientPreface)
	framer := http2.NewFramer(&sent, nil)
	_ = framer.WriteSettings(http2.Setting{ID: http2.SettingInitialWindowSize, Val: 0})
	for i := range count {
		var block bytes.Buffer
		encoder, id := hpack.NewEncoder(&block), uint32(2*i+1)
		for _, field := range [][2]string{{":method", "GET"}, {":scheme", "http"}, {":path", "/"}, {":authority", "web"}, {"a", padding}} {
			_ = encoder.WriteField(hpack.HeaderField{Name: field[0], Value: field[1], Sensitive: true})
		}
		_ = framer.WriteHeaders(http2.HeadersFrameParam{StreamID: id, EndStream: true})
		for block.Len() > 0 {
			fragment := block.Next(16 << 10)
			_ = framer.WriteContinuation(id, complete && block.Len() == 0, fragment)
		}
	}
	return sent.String()
}

func TestRequestsWithWithheldBodiesPayForTheirHeaders(t *testing.T) {
	inService(t, func(t *testing.T, s *service) {
		ignoreBody := func(http.Handler, client.Client) http.Handler { return http.NotFoundHandler() }
		part := gateway.Define(apps, routeToWeb).Wrap(ignoreBody)
		server := runSmallServer(t, s, part, gateway.ServerConfig{Address: ":8000", MaxConnections: 1000})
		headers := strings.Repeat("A: "+strings.Repeat("~", 100)+"\r\n", 990)
		request := "POST / HTTP/1.1\r\nHost: web\r\nContent-Length: 1\r\n" + headers + "\r\n"
		conns := server.trickle(400, "web:8000", request)
		const capacity = 64 << 20 / (990 * 200) // of the pool for headers, at 200 bytes for each field
		require.InDelta(t, capacity, countOpen(conns), 15)

		// A request costs more while it is being parsed. How many of a burst are in that state at once is up to the Go scheduler.
		conns = append(conns, server.flood(400, "web:8000", "", request)...)
		time.Sleep(3 * time.Second)
		require.LessOrEqual(t, countOpen(conns), capacity)
	})
}

func TestIncompleteHeadersShareALimit(t *testing.T) {
	padding := strings.Repeat("~", 100<<10)
	http1 := "POST / HTTP/1.1\r\nHost: web\r\nContent-Length: 1\r\nA: " + padding
	for name, test := range map[string]struct{ protocol, text string }{
		"HTTP1":          {text: http1},
		"HTTP1 with TLS": {text: http1, protocol: "http/1.1"},
		"HTTP2":          {text: http2Requests(1, padding, false)},
		"HTTP2 with TLS": {text: http2Requests(1, padding, false), protocol: "h2"},
	} {
		t.Run(name, func(t *testing.T) {
			inService(t, func(t *testing.T, s *service) {
				cfg, url := gateway.ServerConfig{Address: ":8000", MaxConnections: 1000}, "http://web:8000/"
				if test.protocol != "" {
					cfg.CertFile, cfg.KeyFile = newKeyPair(t, "web", time.Hour).write(t, t.TempDir())
					url = "https://web:8000/"
				}
				server := runSmallServer(t, s, gateway.Define(apps, routeToWeb), cfg)
				conns := server.flood(100, "web:8000", test.protocol, test.text)
				time.Sleep(5 * time.Second)
				require.InDelta(t, 27, countOpen(conns), 2)

				request, err := http.NewRequestWithContext(t.Context(), http.MethodGet, url, nil)
				require.NoError(t, err)
				request.Header.Set("Cookie", "a="+strings.Repeat("a", 120<<10))
				require.Equal(t, "404 Not Found", summarize(server.Do(request)))
			})
		})
	}
}

// countGoroutines completes a garbage collection first: during one, NumGoroutine can include goroutines that have exited.
func countGoroutines() int {
	goruntime.GC()
	return goruntime.NumGoroutine()
}

func TestRejectionsThatAreNotReadShareALimit(t *testing.T) {
	inService(t, func(t *testing.T, s *service) {
		server := runSmallServer(t, s, gateway.Define(apps, routeToWeb), gateway.ServerConfig{Address: ":80", MaxConnections: 5000})
		before := countGoroutines()
		server.flood(20, "web:80", "", http2Requests(250, "", true))
		time.Sleep(5 * time.Second)
		require.Less(t, countGoroutines()-before, 1300)
		server.speakHTTP2()
		require.Equal(t, "404 Not Found", server.get("web"))
	})
}

func TestRejectionsThatAreNotReadLeaveHalfOfTheConnections(t *testing.T) {
	inService(t, func(t *testing.T, s *service) {
		server := runServer(t, s.Client(), gateway.Define(apps, routeToWeb), gateway.ServerConfig{Address: ":80", MaxConnections: 10})
		server.flood(10, "web:80", "", http2Requests(1, "", true))
		began := time.Now()
		require.Equal(t, "404 Not Found", server.get("web"))
		require.Less(t, time.Since(began), 7*time.Second)
	})
}

func TestTheBuffersOfEarlierHeadersCountForHTTP2(t *testing.T) {
	inService(t, func(t *testing.T, s *service) {
		greet := func(http.Handler, client.Client) http.Handler {
			return http.HandlerFunc(func(http.ResponseWriter, *http.Request) {})
		}
		cfg := gateway.ServerConfig{Address: ":80", MaxConnections: 1000}
		server := runSmallServer(t, s, gateway.Define(apps, routeToWeb).Wrap(greet), cfg)
		request := http2Requests(1, strings.Repeat("~", 120<<10), true)
		conns := server.trickle(400, "web:80", request)
		require.InDelta(t, 265, countOpen(conns), 20)
	})
}

func TestWithheldBodiesOfRejectedRequestsHoldNoConnection(t *testing.T) {
	for _, line := range []string{"POST / HTTP/1.1", "OPTIONS * HTTP/1.1", "POST / HTTP/1.1\r\nExpect: nothing"} {
		inService(t, func(t *testing.T, s *service) {
			server := runServer(t, s.Client(), gateway.Define(apps, routeToWeb), gateway.ServerConfig{Address: ":80", MaxConnections: 10})
			conns := server.flood(10, "web:80", "", line+"\r\nHost: web\r\nContent-Length: 1\r\n\r\n")
			began := time.Now()
			require.Equal(t, "404 Not Found", server.get("web"), line)
			require.Less(t, time.Since(began), 6*time.Second, line)
			time.Sleep(time.Minute)
			require.Zero(t, countOpen(conns), line)
		})
	}
}

// proxied is a listener for the PROXY protocol, whose connections know their address only once the client has sent it.
type proxied struct{ net.Listener }

type proxiedConn struct{ net.Conn }

func (l proxied) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	return proxiedConn{Conn: conn}, err
}

func (c proxiedConn) RemoteAddr() net.Addr {
	time.Sleep(time.Second)
	return c.Conn.RemoteAddr()
}

func TestTheApplicationsListenerMayDoTLSAndWaitForAddresses(t *testing.T) {
	inService(t, func(t *testing.T, s *service) {
		pair, socket := newKeyPair(t, "web", time.Hour), memnet.Listen("web:443")
		cert, err := tls.X509KeyPair([]byte(pair.cert), []byte(pair.key))
		require.NoError(t, err)
		cfg := gateway.ServerConfig{Address: ":443", MaxConnections: 10}
		cfg.Listen = func(context.Context, string) (net.Listener, error) {
			settings := &tls.Config{Certificates: []tls.Certificate{cert}, NextProtos: []string{"h2"}}
			return tls.NewListener(proxied{Listener: socket}, settings), nil
		}
		describe := func(http.Handler, client.Client) http.Handler {
			return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { fmt.Fprint(w, r.Proto, " ", r.TLS != nil) })
		}
		server, err := gateway.NewServer(s.Client(), keelsonapp.Parts{gateway.Define(apps, routeToWeb).Wrap(describe)}, cfg)
		require.NoError(t, err)
		stopped := make(chan error)
		go func() { stopped <- server.Run(t.Context()) }()
		t.Cleanup(func() { require.NoError(t, <-stopped) })

		(&runningServer{front: &front{t: t, dial: socket.DialContext}}).flood(9, "web:443", "", "")
		transport := &http.Transport{
			DialContext: socket.DialContext, TLSClientConfig: &tls.Config{InsecureSkipVerify: true}, ForceAttemptHTTP2: true,
		}
		for range 20 { // each closed connection frees its place
			began := time.Now()
			require.Equal(t, "200 HTTP/2.0 true", summarize((&http.Client{Transport: transport}).Get("https://web/")))
			require.Less(t, time.Since(began), 3*time.Second)
			transport.CloseIdleConnections()
		}
		time.Sleep(2 * time.Second)
	})
}

func TestConnectionsSufficeForAMaxRequestsThatIsSet(t *testing.T) {
	inService(t, func(t *testing.T, s *service) {
		s.handler = respondAfter
		s.start("web", serving(0))
		cfg := gateway.ServerConfig{Address: ":80", Config: gateway.Config{MaxRequests: 200, MaxRequestsPerUnit: 200}}
		previous := debug.SetMemoryLimit(16 << 20) // enough for 170 connections
		server := runServer(t, s.Client(), gateway.Define(apps, routeToWeb), cfg)
		debug.SetMemoryLimit(previous)

		began := time.Now()
		polls := server.getMany(200, "web/?10m")
		require.Contains(t, server.get("web"), "503")
		requireAll(t, 200, polls, "200 done")
		require.Less(t, time.Since(began), 11*time.Minute)
	})
}

func TestSlowResponsesOnOneConnectionCountAsOneConnection(t *testing.T) {
	inService(t, func(t *testing.T, s *service) {
		var ended atomic.Int32
		download := func(http.Handler, client.Client) http.Handler {
			return http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
				_, _ = w.Write(make([]byte, 8<<10))
				ended.Add(1)
			})
		}
		cfg := gateway.ServerConfig{Address: ":80", MaxConnections: 10}
		server := runSmallServer(t, s, gateway.Define(apps, routeToWeb).Wrap(download), cfg)
		server.flood(2, "web:80", "", http2Requests(50, "", true))
		time.Sleep(5 * time.Second)
		require.Zero(t, ended.Load())

		server.flood(6, "web:80", "", http2Requests(1, "", true))
		time.Sleep(5 * time.Second)
		require.EqualValues(t, 101, ended.Load(), "the oldest of eight connections, until five are left")
	})
}

// terminated is a listener that has done TLS by its own means.
type terminated struct{ net.Listener }

type terminatedConn struct{ net.Conn }

func (l terminated) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	return terminatedConn{Conn: conn}, err
}

func (terminatedConn) ConnectionState() tls.ConnectionState {
	return tls.ConnectionState{ServerName: "web"}
}

func TestTheApplicationsConnectionsMayDescribeTheirTLS(t *testing.T) {
	inService(t, func(t *testing.T, s *service) {
		socket := memnet.Listen("web:80")
		cfg := gateway.ServerConfig{Address: ":80", MaxConnections: 2}
		cfg.Listen = func(context.Context, string) (net.Listener, error) { return terminated{Listener: socket}, nil }
		describe := func(http.Handler, client.Client) http.Handler {
			return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { fmt.Fprint(w, r.TLS != nil) })
		}
		server, err := gateway.NewServer(s.Client(), keelsonapp.Parts{gateway.Define(apps, routeToWeb).Wrap(describe)}, cfg)
		require.NoError(t, err)
		stopped := make(chan error)
		go func() { stopped <- server.Run(t.Context()) }()
		t.Cleanup(func() { require.NoError(t, <-stopped) })

		browser := &http.Client{Transport: &http.Transport{DialContext: socket.DialContext, DisableKeepAlives: true}}
		for range 3 {
			require.Equal(t, "200 true", summarize(browser.Get("http://web/")))
		}
	})
}

func TestParsedHeadersCountByTheirSize(t *testing.T) {
	inService(t, func(t *testing.T, s *service) {
		server := runSmallServer(t, s, gateway.Define(apps, routeToWeb), gateway.ServerConfig{Address: ":80", MaxConnections: 1000})
		request := "POST / HTTP/1.1\r\nHost: web\r\nContent-Length: 1\r\nA: " + strings.Repeat("~", 100<<10) + "\r\n\r\n"
		conns := server.flood(100, "web:80", "", request)
		time.Sleep(5 * time.Second)
		require.Equal(t, 100, countOpen(conns))
	})
}
