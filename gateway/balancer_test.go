package gateway_test

import (
	"bufio"
	"context"
	"crypto/tls"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/apiserver/client"
	keelsonapp "github.com/keelson-dev/keelson/app"
	"github.com/keelson-dev/keelson/gateway"
	"github.com/keelson-dev/keelson/internal/conn/memnet"
)

// trustBalancers is in docs/gateway.md.
func trustBalancers(balancers netip.Prefix, next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		peer, _ := netip.ParseAddrPort(r.RemoteAddr) // no prefix contains an invalid address
		hops := strings.Split(strings.Join(r.Header.Values("X-Forwarded-For"), ","), ",")
		last, err := netip.ParseAddr(strings.TrimSpace(hops[len(hops)-1])) // the client can invent the others
		if err == nil && balancers.Contains(peer.Addr()) {
			r = r.Clone(r.Context())
			r.RemoteAddr = netip.AddrPortFrom(last, 0).String()
		}
		next.ServeHTTP(w, r)
	})
}

func echoForwardedFor(w http.ResponseWriter, r *http.Request) {
	w.Header()["Received"] = r.Header["X-Forwarded-For"]
}

func TestTheClientsAddressBehindAnHTTPBalancer(t *testing.T) {
	inService(t, func(t *testing.T, s *service) {
		s.handler = echoForwardedFor
		s.start("web", serving(0))
		for _, c := range []struct {
			peer, want string
			forwarded  []string
		}{
			{peer: "10.0.0.5:1000", forwarded: []string{"192.0.2.1", "192.0.2.2, 203.0.113.7"}, want: "203.0.113.7:0"},
			{peer: "10.0.0.5:1000", forwarded: []string{"2001:db8::7"}, want: "[2001:db8::7]:0"},
			{peer: "10.0.0.5:1000", forwarded: []string{"unknown"}, want: "10.0.0.5:1000"},
			{peer: "10.0.0.5:1000", want: "10.0.0.5:1000"},
			{peer: "198.51.100.9:1000", forwarded: []string{"203.0.113.7"}, want: "198.51.100.9:1000"},
		} {
			part := gateway.Define(apps, routeToWeb).Wrap(func(next http.Handler, _ client.Client) http.Handler {
				next = trustBalancers(netip.MustParsePrefix("10.0.0.0/24"), next)
				return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
					r.RemoteAddr = c.peer
					next.ServeHTTP(w, r)
				})
			})
			log := new(accessLog)
			server := runServer(t, s.Client(), part, gateway.ServerConfig{Address: ":80", Config: gateway.Config{AccessLog: log}})
			header := server.headerOf("web", http.Header{"X-Forwarded-For": c.forwarded})
			require.Equal(t, c.want, log.take(t)["client"])
			require.Equal(t, []string{netip.MustParseAddrPort(c.want).Addr().String()}, header["Received"])
		}
	})
}

// proxyListener accepts version 1 of the PROXY protocol. Like the libraries for that, it reads the header at a connection's first use.
type proxyListener struct{ net.Listener }

func (l proxyListener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	c := &proxyConn{Conn: conn, rest: bufio.NewReader(conn)}
	c.source = sync.OnceValue(func() net.Addr {
		var source, destination string
		var port int
		header, _ := c.rest.ReadString('\n') // the next read fails too
		_, _ = fmt.Sscanf(header, "PROXY TCP4 %s %s %d", &source, &destination, &port)
		return &net.TCPAddr{IP: net.ParseIP(source), Port: port}
	})
	return c, nil
}

type proxyConn struct {
	net.Conn
	rest   *bufio.Reader
	source func() net.Addr
}

func (c *proxyConn) RemoteAddr() net.Addr { return c.source() }

func (c *proxyConn) Read(p []byte) (int, error) {
	c.source()
	return c.rest.Read(p)
}

func TestTheClientsAddressBehindATCPBalancer(t *testing.T) {
	inService(t, func(t *testing.T, s *service) {
		s.handler = echoForwardedFor
		s.start("web", serving(0))
		log, listener := new(accessLog), memnet.Listen("gateway:443")
		cfg := gateway.ServerConfig{Address: ":443", Config: gateway.Config{AccessLog: log}}
		cfg.CertFile, cfg.KeyFile = newKeyPair(t, "web", time.Hour).write(t, t.TempDir())
		cfg.Listen = func(context.Context, string) (net.Listener, error) { return proxyListener{Listener: listener}, nil }
		server, err := gateway.NewServer(s.Client(), keelsonapp.Parts{keelsonapp.Units(apps), gateway.Define(apps, routeToWeb)}, cfg)
		require.NoError(t, err)
		stopped := make(chan error)
		go func() { stopped <- server.Run(t.Context()) }()
		t.Cleanup(func() { require.NoError(t, <-stopped) })

		silent, err := listener.DialContext(t.Context(), "tcp", "gateway:443") // it must hold up no other connection
		require.NoError(t, err)
		defer silent.Close()
		balancer := func(ctx context.Context, network, _ string) (net.Conn, error) {
			conn, err := listener.DialContext(ctx, network, "gateway:443")
			if err == nil {
				_, err = fmt.Fprint(conn, "PROXY TCP4 203.0.113.7 10.0.0.1 4711 443\r\n")
			}
			return conn, err
		}
		browser := &http.Client{Transport: &http.Transport{DialContext: balancer, TLSClientConfig: &tls.Config{InsecureSkipVerify: true}}}
		response, err := browser.Get("https://web")
		require.NoError(t, err)
		require.NoError(t, response.Body.Close())
		require.Equal(t, "203.0.113.7", response.Header.Get("Received"))
		require.Equal(t, "203.0.113.7:4711", log.take(t)["client"])
	})
}
