package gateway_test

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/coder/websocket"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/require"
	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	keelsonapp "github.com/keelson-dev/keelson/app"
	"github.com/keelson-dev/keelson/gateway"
	"github.com/keelson-dev/keelson/internal/conn/memnet"
)

// runningServer is a Server on a network in memory. Its client reaches each port of it under any host name.
type runningServer struct {
	*front
	*gateway.Server
	cancel  func()
	stopped chan struct{}
}

func routeToWeb(r *http.Request, c client.Client) (gateway.Target, error) {
	unit, err := client.For(c, apps).Get(r.Context(), "default", "web", client.Cached())
	return gateway.Target{Unit: unit, Port: "http"}, err
}

func runServer(t *testing.T, c client.Client, part gateway.Definition, cfg gateway.ServerConfig) *runningServer {
	network := new(memnet.Network)
	cfg.Listen = func(_ context.Context, address string) (net.Listener, error) {
		return network.Listen("127.0.0.1" + address)
	}
	server, err := gateway.NewServer(c, keelsonapp.Parts{keelsonapp.Units(apps).WithSets(appSets), part}, cfg)
	require.NoError(t, err)
	dial := func(ctx context.Context, _, address string) (net.Conn, error) {
		_, port, _ := net.SplitHostPort(address) // it is from a transport
		return network.Dial(ctx, "tcp", "127.0.0.1:"+port)
	}
	browser := &http.Client{
		Transport:     &http.Transport{DialContext: dial, TLSClientConfig: &tls.Config{InsecureSkipVerify: true}},
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}
	ctx, cancel := context.WithCancel(t.Context())
	s := &runningServer{front: &front{Client: browser, t: t, dial: dial}, Server: server, cancel: cancel, stopped: make(chan struct{})}
	go func() {
		defer close(s.stopped)
		if err := server.Run(ctx); err != nil {
			t.Error(err)
		}
	}()
	t.Cleanup(func() { <-s.stopped })
	synctest.Wait()
	return s
}

func (s *runningServer) isStopped() bool {
	synctest.Wait()
	select {
	case <-s.stopped:
		return true
	default:
		return false
	}
}

// respondAfter reads the body, and responds with it after the duration in the query.
func respondAfter(w http.ResponseWriter, r *http.Request) {
	if r.Header.Get("Upgrade") != "" {
		echoSocket(w, r)
		return
	}
	body, _ := io.ReadAll(r.Body)                  // the test compares the response
	delay, _ := time.ParseDuration(r.URL.RawQuery) // none is 0
	select {
	case <-time.After(delay):
		fmt.Fprint(w, "done", string(body))
	case <-r.Context().Done():
	}
}

func TestAServerCutsOffNoLongPollOrUpload(t *testing.T) {
	for _, test := range []struct{ scheme, proto string }{
		{scheme: "http", proto: "HTTP/1.1"}, {scheme: "http", proto: "HTTP/2.0"},
		{scheme: "https", proto: "HTTP/1.1"}, {scheme: "https", proto: "HTTP/2.0"},
	} {
		t.Run(test.scheme+" "+test.proto, func(t *testing.T) {
			inService(t, func(t *testing.T, s *service) {
				s.handler = respondAfter
				s.start("web", serving(0))
				cfg := gateway.ServerConfig{Address: ":8000"}
				if test.scheme == "https" {
					cfg.CertFile, cfg.KeyFile = newKeyPair(t, "web", time.Hour).write(t, t.TempDir())
				}
				server := runServer(t, s.Client(), gateway.Define(apps, routeToWeb), cfg)
				if transport := server.Transport.(*http.Transport); test.proto == "HTTP/2.0" {
					transport.Protocols = new(http.Protocols)
					transport.Protocols.SetHTTP2(true)
					transport.Protocols.SetUnencryptedHTTP2(true)
				}
				body, upload := io.Pipe()
				go func() {
					defer upload.Close()
					for range 6 {
						fmt.Fprint(upload, ".")
						time.Sleep(59 * time.Second)
					}
				}()
				response, err := server.Post(test.scheme+"://web:8000/?3m", "text/plain", body)
				require.Equal(t, "200 done......", summarize(response, err))
				require.Equal(t, test.proto, response.Proto)

				silent, err := server.dial(t.Context(), "tcp", "web:8000")
				require.NoError(t, err)
				defer silent.Close()
				require.NoError(t, silent.SetReadDeadline(time.Now().Add(31*time.Second)))
				_, err = io.ReadAll(silent)
				require.NoError(t, err, "a client that sends nothing is disconnected")
			})
		})
	}
}

func TestAServerStopsInOrder(t *testing.T) {
	inService(t, func(t *testing.T, s *service) {
		s.handler = respondAfter
		s.start("web", serving(0))
		cfg := gateway.ServerConfig{Address: ":80", MetricsAddress: ":9000"}
		server := runServer(t, s.Client(), gateway.Define(apps, routeToWeb).Reads(apps), cfg)
		require.Equal(t, "200 ok", server.get("web:9000/readyz"))
		options := &websocket.DialOptions{HTTPClient: server.Client}
		socket, _, err := websocket.Dial(t.Context(), "ws://web/", options) //nolint:bodyclose // the library does
		require.NoError(t, err)
		defer func() { _ = socket.CloseNow() }()
		finishing := server.getMany(1, "web/?20s")

		server.cancel()
		time.Sleep(4 * time.Second)
		require.Equal(t, "503 the gateway is stopping", server.get("web:9000/readyz"))
		server.CloseIdleConnections()
		require.Equal(t, "200 done", server.get("web"), "a load balancer may not have noticed yet")
		time.Sleep(2 * time.Second)
		require.Contains(t, server.get("web"), "refused")
		require.Equal(t, "200 ok", server.get("web:9000/healthz"))
		require.Contains(t, server.get("web:9000/metrics"), "keelson_gateway_requests_total")
		require.NoError(t, socket.Write(t.Context(), websocket.MessageText, []byte("open")))
		_, _, err = socket.Read(t.Context())
		require.NoError(t, err)

		require.Equal(t, "200 done", <-finishing)
		time.Sleep(time.Second)
		require.True(t, server.isStopped(), "a WebSocket delays nothing")
		_, _, err = socket.Read(t.Context())
		require.ErrorIs(t, err, io.EOF)
		require.ErrorContains(t, server.Ready(t.Context()), "has stopped")
		require.ErrorContains(t, server.Run(t.Context()), "called before")

		t.Log("without a load balancer there is no delay, and a request has 30 s")
		server = runServer(t, s.Client(), gateway.Define(apps, routeToWeb), cfg)
		finishing, endless := server.getMany(1, "web/?29s"), server.getMany(1, "web/?1h")
		server.cancel()
		time.Sleep(31 * time.Second)
		require.True(t, server.isStopped())
		require.Equal(t, "200 done", <-finishing)
		require.NotContains(t, <-endless, "200")
	})
}

func TestAHandlerCannotDelayAStop(t *testing.T) {
	inService(t, func(t *testing.T, s *service) {
		release := make(chan struct{})
		defer close(release)
		ignoreContext := func(http.Handler, client.Client) http.Handler {
			return http.HandlerFunc(func(http.ResponseWriter, *http.Request) { <-release })
		}
		server := runServer(t, s.Client(), gateway.Define(apps, routeToWeb).Wrap(ignoreContext), gateway.ServerConfig{Address: ":80"})
		response := server.getMany(1, "web")
		server.cancel()
		time.Sleep(32 * time.Second)
		require.True(t, server.isStopped())
		require.NotContains(t, <-response, "200")
	})
}

func TestARouteWithoutPermissionGets500(t *testing.T) {
	inService(t, func(t *testing.T, s *service) {
		core, logs := observer.New(zap.WarnLevel)
		cfg := gateway.ServerConfig{Address: ":80", Config: gateway.Config{Logger: zap.New(core)}}
		server := runServer(t, s.ControlPlane().ClientFor(authn.User{Name: "gateway"}), gateway.Define(apps, routeToWeb), cfg)
		response, err := server.Get("http://web/")
		require.Equal(t, "500 the gateway is misconfigured: see its log", summarize(response, err))
		require.Empty(t, response.Header.Get("Retry-After"))
		require.Regexp(t, "forbidden.* Reads .* app.Role", logs.All()[0].ContextMap()["error"])
	})
}

func TestTheLogAllowsForUnitsThatKeepFailing(t *testing.T) {
	inService(t, func(t *testing.T, s *service) {
		s.beforeStart = func(context.Context, *app) error { return errors.New("crash") }
		s.startSet(1, serving(0))
		core, logs := observer.New(zap.WarnLevel)
		f := s.front(gateway.Config{Sets: appSets.Kind(), Logger: zap.New(core)})
		for range 3 {
			require.Contains(t, f.get("pool"), "503")
		}
		require.Len(t, logs.All(), 3)
		for _, entry := range logs.All() {
			require.Contains(t, entry.ContextMap()["error"], "failing")
		}
	})
}

// switchedClient fails all new requests while it is off.
type switchedClient struct {
	client.Client
	off atomic.Bool
}

func (c *switchedClient) Do(ctx context.Context, req *client.Request) (*client.Response, error) {
	if c.off.Load() {
		return nil, errors.New("the API is away")
	}
	return c.Client.Do(ctx, req)
}

func TestARouteReadsFromCaches(t *testing.T) {
	inService(t, func(t *testing.T, s *service) {
		for _, name := range []string{"a", "b"} {
			m := kind.ConfigMap.New()
			m.Namespace, m.Name, m.Labels = "default", name, map[string]string{"name": name}
			_, err := client.For(s.Client(), kind.ConfigMap).Create(t.Context(), m)
			require.NoError(t, err)
		}
		route := func(r *http.Request, c client.Client) (gateway.Target, error) {
			maps := client.For(c, kind.ConfigMap)
			_, err := maps.Get(r.Context(), "default", r.Host, client.Cached())
			selected := func(req *client.Request) { req.List.LabelSelector = "name=" + r.Host }
			page, listErr := maps.List(r.Context(), client.Cached(), client.InNamespace("default"), selected)
			if err := errors.Join(err, listErr); err != nil {
				return gateway.Target{}, err
			}
			_, err = maps.Get(r.Context(), "default", r.Host)
			return gateway.Target{}, &gateway.Error{Code: http.StatusTeapot, Message: fmt.Sprint(len(page.Items), " ", err)}
		}
		api, cfg := &switchedClient{Client: s.Client()}, gateway.ServerConfig{Address: ":80", MetricsAddress: ":9000", StopDelay: -1}
		api.off.Store(true)
		server := runServer(t, api, gateway.Define(apps, route).Reads(kind.ConfigMap), cfg)
		uncached := runServer(t, api, gateway.Define(apps, route), cfg)
		require.Equal(t, "503 the gateway cannot reach the control plane", server.get("a"))
		require.Contains(t, server.get("a:9000/readyz"), "503")
		require.Contains(t, uncached.get("a:9000/readyz"), "503")

		api.off.Store(false)
		require.NoError(t, errors.Join(server.Ready(t.Context()), uncached.Ready(t.Context())))
		require.Equal(t, "418 1 <nil>", server.get("a"))
		api.off.Store(true)
		require.Contains(t, server.get("a"), "418 1 the API is away", "only a consistent read needs the API")
		require.Equal(t, "404 Not Found", server.get("c"))
		require.Equal(t, "200 ok", server.get("a:9000/readyz"))
	})
}

func TestADomainHasAnAPIAndSubdomains(t *testing.T) {
	inService(t, func(t *testing.T, s *service) {
		s.start("web", serving(0))
		route := func(r *http.Request, c client.Client) (gateway.Target, error) {
			if r.URL.Path == "/set" {
				return gateway.Target{Namespace: "default", Set: gateway.Subdomain(r), Port: "http"}, nil
			}
			accept := func(*app) bool { return r.URL.Path == "/" }
			unit, err := gateway.Find(r.Context(), client.For(c, apps), "default", gateway.Subdomain(r), accept)
			return gateway.Target{Unit: unit, Port: "http"}, err
		}
		fail := func(_ http.ResponseWriter, r *http.Request, c client.Client) error {
			_, missing := client.For(c, apps).Get(r.Context(), "default", "x")
			denied := &gateway.Error{Code: http.StatusForbidden}
			return map[string]error{"missing": missing, "denied": denied, "full": agent.ErrNoFreeUnit, "other": io.EOF}[r.PathValue("how")]
		}
		var mu sync.Mutex
		var order []string
		note := func(name string) func(http.Handler, client.Client) http.Handler {
			return func(next http.Handler, _ client.Client) http.Handler {
				return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
					mu.Lock()
					order = append(order, name)
					mu.Unlock()
					next.ServeHTTP(w, r)
				})
			}
		}
		cfg := gateway.ServerConfig{Address: ":80", Domain: "Example.com:8080"}
		cfg.ErrorHandler = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			http.Error(w, "page: "+gateway.ErrorOf(r).Message, gateway.ErrorOf(r).Code)
		})
		server := runServer(t, s.Client(), gateway.Define(apps, route).Handle("/fail/{how}", fail).Wrap(note("a")).Wrap(note("b")), cfg)
		for target, want := range map[string]string{
			"web.example.com":             "200 web",
			"WEB.example.com.:80":         "200 web",
			"web.example.com/fail/denied": "404 page: Not Found",
			"web.web.example.com":         "404 page: Not Found",
			"none.example.com/set":        "404 page: the set does not exist",
			"webexample.com":              "421 page: Misdirected Request",
			".example.com":                "421",
			"web.example.com.example.org": "421",
			"example.com/fail/missing":    `404 page: apps.example.com "x" not found`,
			"example.com/fail/denied":     "403 page: Forbidden",
			"example.com/fail/full":       "503 page: the set has no free unit",
			"example.com/fail/other":      "503 page: Service Unavailable",
		} {
			require.Contains(t, server.get(target), want, target)
		}
		require.Equal(t, []string{"a", "b"}, order[:2])
	})
}

func TestAServerRedirectsToHTTPS(t *testing.T) {
	inService(t, func(t *testing.T, s *service) {
		cfg := gateway.ServerConfig{RedirectAddress: ":80"}
		cfg.CertFile, cfg.KeyFile = newKeyPair(t, "web", time.Hour).write(t, t.TempDir())
		for _, test := range []struct{ address, domain, from, to string }{
			{address: ":443", from: "web:80/a%2Fb//c?d=%20;e", to: "https://web/a%2Fb//c?d=%20;e"},
			{address: ":443", from: "web//other.example/", to: "https://web//other.example/"},
			{address: ":443", from: "[::1]/", to: "https://[::1]/"},
			{address: ":8443", from: "[::1]:80/", to: "https://[::1]:8443/"},
			{address: ":8443", domain: "example.com", from: "a.example.com/", to: "https://a.example.com/"},
			{address: ":443", domain: "example.com:444", from: "example.com/", to: "https://example.com:444/"},
			{address: ":443", domain: "example.com", from: "example.org/"},
		} {
			cfg.Address, cfg.Domain = test.address, test.domain
			response, err := runServer(t, s.Client(), gateway.Define(apps, routeToWeb), cfg).Post("http://"+test.from, "", nil)
			require.NoError(t, err)
			require.NoError(t, response.Body.Close())
			require.Equal(t, test.to, response.Header.Get("Location"))
			require.Equal(t, test.to != "", response.StatusCode == http.StatusPermanentRedirect)
		}
	})
}

func TestNewServerReportsMistakes(t *testing.T) {
	c, part := &switchedClient{}, gateway.Define(apps, routeToWeb)
	handle := func(http.ResponseWriter, *http.Request, client.Client) error { return nil }
	for want, parts := range map[string]keelsonapp.Parts{
		"add gateway.Define":                       {apps},
		"listed twice":                             {part, part},
		"and a route":                              {gateway.Define(apps, nil)},
		"want a kind of units":                     {gateway.Define(nil, routeToWeb)},
		"is no kind of units":                      {gateway.Define(machines, routeToWeb)},
		"Reads is not defined":                     {part.Reads(nil)},
		"ReadsSubset is not defined":               {part.ReadsSubset(nil, keelsonapp.Subset{})},
		"ReadsSubset(secrets): the subset has all": {part.ReadsSubset(kind.Secret, keelsonapp.Subset{})},
		"Wrap is nil":                              {part.Wrap(nil)},
		`"/" is nil`:                               {part.Handle("/", nil)},
		"conflicts with pattern":                   {part.Handle("/", handle).Handle("/", handle)},
		"zero value":                               {gateway.Definition{}},
		"that gateway.Define brings":               {keelsonapp.Role("gateway").CanRead(apps), part},
		"remove yours":                             {part, keelsonapp.Role("gateway").CanRead(apps)},
	} {
		_, err := gateway.NewServer(c, parts, gateway.ServerConfig{Domain: "example.com"})
		require.ErrorContains(t, err, want)
	}
	onlyRegisterer := gateway.Config{Metrics: prometheus.WrapRegistererWithPrefix("a", prometheus.NewRegistry())}
	for want, cfg := range map[string]gateway.ServerConfig{
		"Domain: required":           {},
		`Domain: "https://a"`:        {Domain: "https://a"},
		"MaxConnections: -1":         {MaxConnections: -1},
		"MaxHeaderBytes: -1":         {MaxHeaderBytes: -1},
		`Domain: "*.a"`:              {Domain: "*.a"},
		`Domain: "a:65536"`:          {Domain: "a:65536"},
		"both CertFile and KeyFile":  {Address: ":1", KeyFile: "k"},
		"use one of them":            {Address: ":1", CertFile: "c", KeyFile: "k", TLS: &tls.Config{Certificates: []tls.Certificate{{}}}},
		"TLS has no certificate":     {Address: ":1", TLS: &tls.Config{}},
		"Address: required":          {CertFile: "c", KeyFile: "k"},
		"with the key absent.key":    {Address: ":1", CertFile: "absent.crt", KeyFile: "absent.key"},
		"needs a certificate":        {Address: ":1", RedirectAddress: ":2"},
		"StopTimeout: -1s":           {StopTimeout: -time.Second},
		"want a prometheus.Gatherer": {MetricsAddress: ":1", Config: onlyRegisterer},
	} {
		_, err := gateway.NewServer(c, keelsonapp.Parts{part.Handle("/", handle)}, cfg)
		require.ErrorContains(t, err, want)
	}
}

func TestAServerOpensAllAddressesOrNone(t *testing.T) {
	network := new(memnet.Network)
	listen := func(_ context.Context, address string) (net.Listener, error) { return network.Listen(address) }
	cfg := gateway.ServerConfig{Address: "127.0.0.1:80", MetricsAddress: "127.0.0.1:80", Listen: listen}
	server, err := gateway.NewServer(&switchedClient{}, keelsonapp.Parts{gateway.Define(apps, routeToWeb)}, cfg)
	require.NoError(t, err)
	require.ErrorContains(t, server.Run(t.Context()), `cannot serve metrics at "127.0.0.1:80"`)
	require.Error(t, server.Ready(t.Context()))
	free, err := network.Listen(cfg.Address)
	require.NoError(t, err)
	require.NoError(t, free.Close())
}
