package apiserver_test

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/coder/websocket"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"
	"golang.org/x/net/http2"
	"golang.org/x/net/http2/hpack"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/apiserver"
	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/apiserver/wire"
	"github.com/keelson-dev/keelson/internal/conn/duplex"
	"github.com/keelson-dev/keelson/internal/conn/memnet"
	"github.com/keelson-dev/keelson/internal/conn/shares"
	"github.com/keelson-dev/keelson/internal/rungroup"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
)

const (
	sharedMaps  = "/api/v1/namespaces/default/configmaps"
	sharedWatch = sharedMaps + "?watch=true"
)

// budgeted is an API server behind a Budget, on a network in memory. A bearer token is the name of its user.
type budgeted struct {
	t        *testing.T
	server   *apiserver.Server
	local    client.Client
	network  *memnet.Listener
	registry *prometheus.Registry
	logs     *observer.ObservedLogs
	heap     atomic.Int64
	http2    bool

	checkDelay atomic.Int64 // how long a health check takes
}

// eachProtocol runs a test in a bubble for each of the protocols HTTP1 and HTTP2 that it names.
func eachProtocol(t *testing.T, protocols string, cfg shares.Config, test func(*testing.T, *budgeted)) {
	for protocol := range strings.FieldsSeq(protocols) {
		t.Run(protocol, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { test(t, startBudgeted(t, protocol, cfg)) })
		})
	}
}

func startBudgeted(t *testing.T, protocol string, cfg shares.Config) *budgeted {
	b := &budgeted{t: t, network: memnet.Listen("api"), registry: prometheus.NewRegistry(), http2: protocol != "HTTP1"}
	b.server, b.local = start(t, func(cfg *apiserver.Config) {
		cfg.Kinds = append(cfg.Kinds, consoles().Kind(), echoes().Kind())
		cfg.Checks = []wire.Check{{Name: "slow", Run: func(ctx context.Context) error {
			rungroup.Sleep(ctx, time.Duration(b.checkDelay.Load()))
			return ctx.Err()
		}}}
		cfg.Authenticator = authn.Func(func(r *http.Request) (authn.User, bool, error) {
			name, ok := strings.CutPrefix(r.Header.Get("Authorization"), "Bearer ")
			groups := map[string][]string{"admin": {authn.GroupMasters}, "system:node:a": {authn.GroupNodes}, "gateway": {agentapi.GatewayGroup}}
			return authn.User{Name: name, Groups: groups[name]}, ok, nil
		})
	})
	core, logs := observer.New(zap.WarnLevel)
	cfg.Logger, cfg.LiveHeap, b.logs = zap.New(core), b.heap.Load, logs
	budget := shares.New(cfg)
	b.registry.MustRegister(budget)
	front := &httptest.Server{Config: &http.Server{Handler: b.server, ErrorLog: log.New(io.Discard, "", 0)}, EnableHTTP2: b.http2}
	front.Listener = budget.Serve(front.Config, b.network)
	front.StartTLS()
	t.Cleanup(func() {
		require.NoError(t, front.Config.Close())
		time.Sleep(time.Minute)
	})
	return b
}

// client returns a client with its own connections. With HTTP/2, the server can send window unread bytes on each stream.
func (b *budgeted) client(window int) *http.Client {
	return &http.Client{Transport: &http.Transport{
		DialContext:     func(ctx context.Context, _, _ string) (net.Conn, error) { return b.network.Dial(ctx) },
		TLSClientConfig: &tls.Config{InsecureSkipVerify: true}, ForceAttemptHTTP2: b.http2, DisableCompression: true,
		HTTP2: &http.HTTP2Config{MaxReceiveBufferPerStream: window},
	}}
}

func (b *budgeted) send(c *http.Client, user, path string) (*http.Response, error) {
	req, err := http.NewRequestWithContext(b.t.Context(), http.MethodGet, "https://api"+path, nil)
	if err != nil {
		return nil, err
	}
	if user != "" {
		req.Header.Set("Authorization", "Bearer "+user)
	}
	return c.Do(req)
}

// open starts a request, and returns its status and its unread body.
func (b *budgeted) open(c *http.Client, user, path string) (int, io.ReadCloser) {
	b.t.Helper()
	resp, err := b.send(c, user, path)
	require.NoError(b.t, err)
	if resp.StatusCode == http.StatusTooManyRequests {
		require.Equal(b.t, "1", resp.Header.Get("Retry-After"))
	}
	return resp.StatusCode, resp.Body
}

// served requires that a user gets a whole response on a new connection.
func (b *budgeted) served(user, path string) {
	b.t.Helper()
	code, body := b.open(b.client(0), user, path)
	text, err := io.ReadAll(body)
	require.NoError(b.t, err)
	require.Equal(b.t, http.StatusOK, code, "%.300s", text)
}

// fill opens watches until one is rejected, and returns the others and the message.
func (b *budgeted) fill(c *http.Client, user func(int) string) (watches []io.ReadCloser, message string) {
	b.t.Helper()
	for i := range 2000 {
		code, body := b.open(c, user(i), sharedWatch)
		if code != http.StatusOK {
			require.Equal(b.t, http.StatusTooManyRequests, code)
			var status metav1.Status
			require.NoError(b.t, json.NewDecoder(body).Decode(&status))
			require.NoError(b.t, body.Close())
			return watches, status.Message
		}
		watches = append(watches, body)
	}
	b.t.Fatal("no watch was rejected")
	return nil, ""
}

func named(name string) func(int) string { return func(int) string { return name } }

// metric returns the usage_ratio or the hits_total of a limit.
func (b *budgeted) metric(name, limit string) float64 {
	synctest.Wait()
	families, err := b.registry.Gather()
	require.NoError(b.t, err)
	for _, family := range families {
		for _, m := range family.GetMetric() {
			if family.GetName() == "keelson_client_limit_"+name && m.GetLabel()[0].GetValue() == limit {
				return m.GetGauge().GetValue() + m.GetCounter().GetValue()
			}
		}
	}
	return 0
}

func (b *budgeted) createLarge(count int) {
	for i := range count {
		_, err := client.For(b.local, kind.ConfigMap).Create(b.t.Context(), &corev1.ConfigMap{
			ObjectMeta: metav1.ObjectMeta{Namespace: "default", Name: fmt.Sprint("large", i)},
			Data:       map[string]string{"a": strings.Repeat("x", 700<<10)},
		})
		require.NoError(b.t, err)
	}
}

func TestWatchesAreShared(t *testing.T) {
	eachProtocol(t, "HTTP1 HTTP2", shares.Config{Memory: 32 << 20, Connections: 1000}, func(t *testing.T, b *budgeted) {
		c := b.client(0)
		watches, message := b.fill(c, func(i int) string { return authn.ServiceAccount("tenant", fmt.Sprint("account", i)) })
		require.Contains(t, message, fmt.Sprintf(`too many watches and streams for the ServiceAccounts of namespace "tenant" (%d open`, len(watches)))
		require.Contains(t, message, "more memory")
		require.InDelta(t, 0.72, b.metric("usage_ratio", "watches"), 0.03)
		b.served(authn.ServiceAccount("tenant", "default"), sharedMaps)
		code, _ := b.open(c, authn.ServiceAccount("tenant", "default"), "/api/v1/watch/configmaps")
		require.Equal(t, http.StatusTooManyRequests, code)
		require.EqualValues(t, 2, b.metric("hits_total", "watches"))
		require.Equal(t, 1, b.logs.Len(), "the log is rate-limited")

		for i := range 4 { // later users displace those that have many more
			more, _ := b.fill(c, named(fmt.Sprint("user", i)))
			require.NotEmpty(t, more)
			require.LessOrEqual(t, b.metric("usage_ratio", "watches"), 1.0)
		}
		_, _ = io.Copy(io.Discard, watches[len(watches)-1]) // returns because the watch was displaced
		for _, user := range []string{"admin", "system:node:a", "system:agent:machines.example.com:a"} {
			own, _ := b.fill(b.client(0), named(user))
			require.GreaterOrEqual(t, len(own), len(watches), user)
		}
		b.served("admin", sharedMaps)
		b.served("", "/livez")

		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		local := httptest.NewRecorder()
		b.server.HandlerFor(authn.User{Name: "user0"}).ServeHTTP(local, httptest.NewRequestWithContext(ctx, http.MethodGet, sharedWatch, nil))
		require.Equal(t, http.StatusOK, local.Code, "clients in the process are not limited")

		time.Sleep(2 * time.Hour) // all watches time out
		for _, limit := range []string{"watches", "node_watches", "requests", "responses", "rejections", "connections"} {
			require.Zero(t, b.metric("usage_ratio", limit), limit)
		}
	})
}

func TestWatchesOfOneOperatorFitInLittleMemory(t *testing.T) {
	eachProtocol(t, "HTTP2", shares.Config{Memory: 512 << 20, Connections: 512}, func(t *testing.T, b *budgeted) {
		watches, _ := b.fill(b.client(0), named("operator"))
		require.Greater(t, len(watches), 600)
	})
}

func TestLargeRequestsCountMore(t *testing.T) {
	eachProtocol(t, "HTTP2", shares.Config{Memory: 32 << 20, Connections: 10}, func(t *testing.T, b *budgeted) {
		c, path := b.client(0), sharedWatch+"&padding="+strings.Repeat("a", 40<<10)
		for _, want := range []int{http.StatusOK, http.StatusTooManyRequests} {
			code, _ := b.open(c, "alice", path)
			require.Equal(t, want, code)
		}
	})
}

func TestConnectionsAreShared(t *testing.T) {
	eachProtocol(t, "HTTP1", shares.Config{Memory: 1 << 30, Connections: 18}, func(t *testing.T, b *budgeted) {
		sockets := 0
		for ; sockets < 100; sockets++ {
			options := &websocket.DialOptions{HTTPClient: b.client(0), HTTPHeader: http.Header{"Authorization": {"Bearer alice"}}}
			socket, resp, err := websocket.Dial(t.Context(), "wss://api"+sharedWatch, options) //nolint:bodyclose // Dial closes it
			if err != nil {
				require.Equal(t, http.StatusTooManyRequests, resp.StatusCode)
				break
			}
			defer func() { _ = socket.CloseNow() }()
		}
		require.Equal(t, 12, sockets)
		b.served("alice", sharedMaps)
		watches, message := b.fill(b.client(0), named("bob"))
		require.Len(t, watches, 5, "four that were free, and one of alice's")
		require.Contains(t, message, `too many connections for user "bob" (5 open; this server's limit is 100% used)`)

		for range 20 { // requests without credentials whose bodies never come
			raw, err := b.network.Dial(t.Context())
			require.NoError(t, err)
			slow := tls.Client(raw, &tls.Config{InsecureSkipVerify: true})
			_, err = io.WriteString(slow, "POST /api HTTP/1.1\r\nHost: api\r\nContent-Length: 10\r\n\r\n")
			require.NoError(t, err)
		}
		begun := time.Now()
		b.served("", "/livez")
		b.served("admin", sharedMaps)
		b.served("carol", sharedMaps)
		require.LessOrEqual(t, time.Since(begun), 3*time.Second)
		require.Positive(t, b.metric("hits_total", "idle_connections"))
	})
}

// A client that dials for each of many requests is slow in its handshakes.
func TestBurstOfConnectionsIsServed(t *testing.T) {
	eachProtocol(t, "HTTP1 HTTP2", shares.Config{Memory: 512 << 20, Connections: 16}, func(t *testing.T, b *budgeted) {
		for range 2 {
			var running sync.WaitGroup
			for range 40 {
				slow := b.client(0)
				slow.Transport.(*http.Transport).DialContext = func(ctx context.Context, _, _ string) (net.Conn, error) {
					defer time.Sleep(2 * time.Second)
					return b.network.Dial(ctx)
				}
				running.Go(func() {
					if resp, err := b.send(slow, "admin", sharedMaps); assert.NoError(t, err) {
						assert.Equal(t, http.StatusOK, resp.StatusCode)
						assert.NoError(t, resp.Body.Close())
					}
				})
			}
			running.Wait()
			time.Sleep(2 * time.Second)
		}

		for range 1000 { // a flood of silent connections gets that patience only once
			_, err := b.network.Dial(t.Context())
			require.NoError(t, err)
			time.Sleep(10 * time.Millisecond)
		}
		begun := time.Now()
		b.served("admin", sharedMaps)
		require.Less(t, time.Since(begun), time.Second)
	})
}

// A busy server can take longer for a probe than a new connection is safe from eviction.
func TestSlowHealthCheckSurvivesAFlood(t *testing.T) {
	eachProtocol(t, "HTTP1 HTTP2", shares.Config{Memory: 512 << 20, Connections: 16}, func(t *testing.T, b *budgeted) {
		b.checkDelay.Store(int64(10 * time.Second))
		probe := func() (int, error) {
			resp, err := b.send(b.client(0), "", "/readyz")
			if err != nil {
				return 0, err
			}
			return resp.StatusCode, resp.Body.Close()
		}
		var running sync.WaitGroup
		running.Go(func() {
			code, err := probe()
			assert.NoError(t, err)
			assert.Equal(t, http.StatusOK, code)
		})
		synctest.Wait()
		for range 100 {
			_, err := b.network.Dial(t.Context())
			require.NoError(t, err)
			time.Sleep(50 * time.Millisecond)
		}
		running.Wait()
		require.Positive(t, b.metric("hits_total", "idle_connections"))

		// Probes cannot take all connections.
		var succeeded atomic.Int32
		for range 20 {
			running.Go(func() {
				if _, err := probe(); err == nil {
					succeeded.Add(1)
				}
			})
		}
		synctest.Wait()
		b.served("admin", sharedMaps)
		require.Zero(t, succeeded.Load(), "the administrator has waited for a probe")
		running.Wait()
	})
}

func TestConnectionKeepsNoResponseHeaders(t *testing.T) {
	eachProtocol(t, "HTTP2", shares.Config{Memory: 256 << 20, Connections: 10}, func(t *testing.T, b *budgeted) {
		plain, err := b.network.Dial(t.Context())
		require.NoError(t, err)
		conn := tls.Client(plain, &tls.Config{InsecureSkipVerify: true, NextProtos: []string{"h2"}})
		_, err = io.WriteString(conn, http2.ClientPreface)
		require.NoError(t, err)
		frames := http2.NewFramer(conn, conn)
		require.NoError(t, frames.WriteSettings())
		getRoot := []byte{0x82, 0x87, 0x84} // RFC 7541, appendix A
		for _, id := range []uint32{1, 3} {
			request := http2.HeadersFrameParam{StreamID: id, BlockFragment: getRoot, EndStream: true, EndHeaders: true}
			require.NoError(t, frames.WriteHeaders(request))
		}
		for responses := 0; responses < 2; {
			frame, err := frames.ReadFrame()
			require.NoError(t, err)
			if headers, ok := frame.(*http2.HeadersFrame); ok {
				responses++
				_, err := hpack.NewDecoder(4096, nil).DecodeFull(headers.HeaderBlockFragment())
				require.NoError(t, err, "a response refers to an earlier one")
			}
		}
	})
}

func TestFewStrangersSendLargeHeadersAtOnce(t *testing.T) {
	eachProtocol(t, "HTTP1", shares.Config{Memory: 32 << 20, Connections: 100}, func(t *testing.T, b *budgeted) {
		var closed atomic.Int32
		for range 5 {
			raw, err := b.network.Dial(t.Context())
			require.NoError(t, err)
			slow := tls.Client(raw, &tls.Config{InsecureSkipVerify: true})
			_, err = io.WriteString(slow, "GET /api HTTP/1.1\r\n"+strings.Repeat("A: "+strings.Repeat("b", 1<<10)+"\r\n", 120))
			require.NoError(t, err)
			go func() {
				_, _ = io.Copy(io.Discard, slow)
				closed.Add(1)
			}()
		}
		b.served("alice", sharedMaps)
		time.Sleep(30 * time.Second)
		require.EqualValues(t, 3, closed.Load(), "two are read")
	})
}

// A stream that is passed on needs a second descriptor, also if it shares its connection with others.
func TestRelayedStreamsAreShared(t *testing.T) {
	eachProtocol(t, "HTTP2", shares.Config{Memory: 1 << 30, Connections: 18}, func(t *testing.T, b *budgeted) {
		_, err := client.For(b.local, consoles()).Create(t.Context(), &machine{ObjectMeta: metav1.ObjectMeta{Name: "m"}})
		require.NoError(t, err)
		c := b.client(0)
		for range 11 {
			code, _ := b.open(c, "alice", "/apis/vms.example.com/v1/machines/m/console")
			require.Equal(t, http.StatusOK, code)
		}
		for _, path := range []string{
			"/apis/vms.example.com/v1/machines/m/console", "/api/v1/namespaces/default/pods/a/log", "/api/v1/namespaces/default/pods/a/exec",
			"/api/v1/namespaces/default/services/a/proxy/path",
		} {
			code, _ := b.open(c, "alice", path)
			require.Equal(t, http.StatusTooManyRequests, code, path)
		}
		code, _ := b.open(c, "alice", sharedWatch)
		require.Equal(t, http.StatusOK, code)
	})
}

func TestGatewaysDoNotCompeteWithWatches(t *testing.T) {
	eachProtocol(t, "HTTP1", shares.Config{Memory: 32 << 20, Connections: 1000}, func(t *testing.T, b *budgeted) {
		_, err := client.For(b.local, consoles()).Create(t.Context(), &machine{ObjectMeta: metav1.ObjectMeta{Name: "m"}})
		require.NoError(t, err)
		c := b.client(0)
		b.fill(c, named("gateway"))
		watches := b.metric("usage_ratio", "watches")
		code, body := http.StatusOK, io.ReadCloser(nil)
		for code == http.StatusOK {
			code, body = b.open(c, "gateway", "/apis/vms.example.com/v1/machines/m/"+duplex.DialSubresource)
		}
		var status metav1.Status
		require.NoError(t, json.NewDecoder(body).Decode(&status))
		require.Contains(t, status.Message, `too many connections to units for user "gateway" (25 open`)
		require.Equal(t, watches, b.metric("usage_ratio", "watches"))
	})
}

func consoles() kind.Type[*machine] {
	silent := kind.Handler{Get: func(context.Context, kind.Call) (io.ReadCloser, error) {
		r, _ := io.Pipe()
		return r, nil
	}}
	machines := kind.Must(kind.Define[machineSpec, struct{}]("vms.example.com/v1", "Machine")).ClusterScoped()
	return machines.With(kind.Strategy{Handlers: map[string]kind.Handler{"console": silent, duplex.DialSubresource: silent}})
}
