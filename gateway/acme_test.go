package gateway_test

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"github.com/miekg/dns"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"go.uber.org/zap/zaptest"
	"golang.org/x/crypto/acme"

	"github.com/keelson-dev/keelson/apiserver/client"
	keelsonapp "github.com/keelson-dev/keelson/app"
	"github.com/keelson-dev/keelson/gateway"
	"github.com/keelson-dev/keelson/internal/tests/testenv"
	"github.com/keelson-dev/keelson/internal/tests/testport"
)

// startResolver resolves every name to 127.0.0.1. Releases of Pebble differ in the protocol that they use.
func startResolver(t *testing.T) (address string) {
	address = testport.Reserve(t).String()
	resolve := dns.HandlerFunc(func(w dns.ResponseWriter, query *dns.Msg) {
		reply := new(dns.Msg).SetReply(query)
		if q := query.Question[0]; q.Qtype == dns.TypeA {
			reply.Answer = []dns.RR{&dns.A{Hdr: dns.RR_Header{Name: q.Name, Rrtype: q.Qtype, Class: q.Qclass}, A: net.IPv4(127, 0, 0, 1)}}
		}
		_ = w.WriteMsg(reply) // the validation then fails
	})
	for _, network := range []string{"udp", "tcp"} {
		started := make(chan error, 2)
		server := &dns.Server{Addr: address, Net: network, Handler: resolve, NotifyStartedFunc: func() { started <- nil }}
		go func() { started <- server.ListenAndServe() }()
		require.NoError(t, <-started)
		t.Cleanup(func() { require.NoError(t, server.Shutdown()) })
	}
	return address
}

// startPebble starts a CA that validates hosts at these ports of 127.0.0.1. It returns its client, and the root of what it issues.
func startPebble(t *testing.T, httpPort, tlsPort uint16) (*acme.Client, *x509.CertPool) {
	dir, pair := t.TempDir(), newKeyPair(t, "pebble", time.Hour)
	certFile, keyFile := pair.write(t, dir)
	address, management := testport.Reserve(t).String(), testport.Reserve(t).String()
	config := fmt.Sprintf(`{"pebble": {"listenAddress": %q, "managementListenAddress": %q, "certificate": %q, "privateKey": %q,
		"httpPort": %d, "tlsPort": %d}}`, address, management, certFile, keyFile, httpPort, tlsPort)
	require.NoError(t, os.WriteFile(filepath.Join(dir, "config.json"), []byte(config), 0o600))
	pebble := exec.CommandContext(t.Context(), "pebble", "-config", filepath.Join(dir, "config.json"), "-dnsserver", startResolver(t))
	pebble.Env = []string{"PEBBLE_VA_NOSLEEP=1", "PEBBLE_WFE_NONCEREJECT=0", "PEBBLE_AUTHZREUSE=0"}
	pebble.Stdout, pebble.Stderr = t.Output(), t.Output()
	require.NoError(t, pebble.Start())
	t.Cleanup(func() { _ = pebble.Wait() }) // it has been killed

	trusted, roots := x509.NewCertPool(), x509.NewCertPool()
	trusted.AppendCertsFromPEM([]byte(pair.cert))
	toPebble := &http.Client{Transport: &http.Transport{TLSClientConfig: &tls.Config{RootCAs: trusted}, DisableKeepAlives: true}}
	ca := &acme.Client{DirectoryURL: "https://" + address + "/dir", HTTPClient: toPebble}
	require.EventuallyWithT(t, func(c *assert.CollectT) {
		response, err := toPebble.Get("https://" + management + "/roots/0")
		require.NoError(c, err)
		defer response.Body.Close()
		root, err := io.ReadAll(response.Body)
		require.NoError(c, err)
		require.True(c, roots.AppendCertsFromPEM(root))
		_, err = ca.Discover(t.Context())
		require.NoError(c, err)
	}, 2*time.Minute, 50*time.Millisecond)
	return ca, roots
}

// TestACME runs the settings of ExampleServer_acme. The CA reaches only one of the two ports.
func TestACME(t *testing.T) {
	testenv.Long(t)
	testenv.Need(t, "Pebble", "sh", "-c", "command -v pebble")
	for _, challenge := range []string{"http-01", "tls-alpn-01"} {
		t.Run(challenge, func(t *testing.T) {
			plain, secure, closed := testport.Reserve(t), testport.Reserve(t), testport.Reserve(t)
			httpPort, tlsPort := plain.Port(), closed.Port()
			if challenge == "tls-alpn-01" {
				httpPort, tlsPort = closed.Port(), secure.Port()
			}
			manager := newManager(t.TempDir())
			var roots *x509.CertPool
			manager.Client, roots = startPebble(t, httpPort, tlsPort)
			policy := manager.HostPolicy
			manager.HostPolicy = func(ctx context.Context, host string) error { // a challenge's host has its port, unless that is 80
				if name, _, err := net.SplitHostPort(host); err == nil {
					host = name
				}
				return policy(ctx, host)
			}
			cfg := withACME(manager)
			cfg.Address, cfg.RedirectAddress, cfg.Logger = secure.String(), plain.String(), zaptest.NewLogger(t)
			route := func(r *http.Request, _ client.Client) (gateway.Target, error) {
				return gateway.Target{}, &gateway.Error{Code: http.StatusTeapot, Message: r.Proto + " " + r.URL.Path}
			}
			api := &switchedClient{}
			api.off.Store(true)
			server, err := gateway.NewServer(api, keelsonapp.Parts{gateway.Define(apps, route)}, cfg)
			require.NoError(t, err)
			stopped := make(chan error)
			go func() { stopped <- server.Run(t.Context()) }()
			t.Cleanup(func() { require.NoError(t, <-stopped) })

			dial := func(ctx context.Context, network, address string) (net.Conn, error) {
				_, port, _ := net.SplitHostPort(address) // it is from the transport
				return new(net.Dialer).DialContext(ctx, network, "127.0.0.1:"+port)
			}
			transport := &http.Transport{DialContext: dial, TLSClientConfig: &tls.Config{RootCAs: roots}, ForceAttemptHTTP2: true}
			browser := &http.Client{Transport: transport}
			defer browser.CloseIdleConnections()
			get := func(host string) string {
				return summarize(browser.Get(fmt.Sprintf("http://%s:%d/cart", host, plain.Port())))
			}
			require.EventuallyWithT(t, func(c *assert.CollectT) {
				require.Equal(c, "418 HTTP/2.0 /cart", get("shop.example.com"))
			}, 2*time.Minute, 50*time.Millisecond)
			require.Contains(t, get("other.example.com"), "remote error: tls")
		})
	}
}
