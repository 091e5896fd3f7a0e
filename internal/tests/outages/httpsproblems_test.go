package outages

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"net/url"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/gateway"
	"github.com/keelson-dev/keelson/internal/plane/problems"
)

const (
	day      = 24 * time.Hour
	shopHost = "shop.example.com"
)

// issue returns a certificate for 90 days with its key, in PEM.
func (s *scene) issue(host string, left time.Duration) []byte {
	public, private, err := ed25519.GenerateKey(rand.Reader)
	s.must(err)
	template := &x509.Certificate{DNSNames: []string{host}, NotBefore: time.Now().Add(left - 90*day), NotAfter: time.Now().Add(left)}
	cert, certErr := x509.CreateCertificate(rand.Reader, template, template, public, private)
	key, keyErr := x509.MarshalPKCS8PrivateKey(private)
	s.must(errors.Join(certErr, keyErr))
	data := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: cert})
	return append(data, pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key})...)
}

// serveFile runs a gateway that has joined a follower, with a certificate. The result replaces that.
func (s *scene) serveFile(left time.Duration) (replace func([]byte)) {
	s.startSite(platformConfig())
	file := filepath.Join(s.t.TempDir(), "tls.pem")
	replace = func(data []byte) { s.must(os.WriteFile(file, data, 0o600)) }
	replace(s.issue(shopHost, left))
	cfg := gateway.ServerConfig{Address: "127.0.0.1:443", Domain: shopHost, CertFile: file, KeyFile: file}
	runGatewayServer(s.t, s.runGateway(s.gatewayConfig("edge")).Client, cfg)
	return replace
}

func outliveHTTPS(s *scene) func() {
	replace := s.serveFile(10 * time.Second)
	return func() { replace(s.issue(shopHost, 80*day)) }
}

func botchRenewal(s *scene) func() {
	replace := s.serveFile(80 * day)
	replace([]byte("<html>"))
	return func() { replace(s.issue(shopHost, 80*day)) }
}

func TestTheLifeOfAnHTTPSCertificate(t *testing.T) {
	inScene(t, func(s *scene) {
		replace := s.serveFile(18*day + 2*time.Minute)
		time.Sleep(time.Minute)
		require.True(s.t, isHealthy(s.list()), describe(s.list().Current))
		time.Sleep(time.Minute)
		due := s.awaitProblem(problems.CertificateDue)
		require.Equal(s.t, "Gateway edge", due.Object.String())
		require.Regexp(s.t, `^its HTTPS certificate \S+tls.pem on \S* expires at 2000-01-19T`, due.Message)
		require.Contains(s.t, due.Remedy, "replace its files")

		replace(s.issue("other.example.org", 80*day))
		require.Contains(s.t, s.awaitProblem(problems.CertificateFailing).Message, "covers neither shop.example.com nor a subdomain")
		replace(s.issue(shopHost, 80*day))
		s.await(time.Minute, isHealthy)
	})
}

func TestCertificatesFromAFunctionAreJudgedByTheHandshakes(t *testing.T) {
	inScene(t, func(s *scene) {
		s.startFleet(steadyAgent("a"))
		var current atomic.Pointer[tls.Certificate]
		obtain := func(left time.Duration) {
			data := s.issue(shopHost, left)
			cert, err := tls.X509KeyPair(data, data)
			s.must(err)
			current.Store(&cert)
		}
		get := func(hello *tls.ClientHelloInfo) (*tls.Certificate, error) {
			switch {
			case hello.ServerName == "new.example.com":
				return nil, &url.Error{Op: "Post", URL: "https://ca.example.com", Err: errInjected}
			case hello.ServerName != shopHost || current.Load() == nil:
				return nil, errInjected
			}
			return current.Load(), nil
		}
		cfg := gateway.ServerConfig{Address: "127.0.0.1:443", Domain: "example.com", TLS: &tls.Config{GetCertificate: get}}
		network := runGatewayServer(s.t, s.client(), cfg)
		visit := func(host string, protocols ...string) {
			time.Sleep(time.Second)
			raw, err := network.Dial(s.t.Context(), "tcp", "127.0.0.1:443")
			s.must(err)
			defer raw.Close()
			_ = tls.Client(raw, &tls.Config{ServerName: host, NextProtos: protocols, InsecureSkipVerify: true}).Handshake()
		}
		requireCalm := func() {
			time.Sleep(time.Minute)
			require.True(s.t, isHealthy(s.list()), describe(s.list().Current))
		}

		visit("example.org")
		visit(shopHost, "acme-tls/1")
		requireCalm()
		visit("unknown.example.com")
		visit(shopHost)
		require.Regexp(s.t, "for shop.example.com on .* cannot be obtained", s.awaitProblem(problems.CertificateFailing).Message)

		obtain(80 * day)
		visit(shopHost)
		visit("unknown.example.com")
		requireCalm()

		obtain(3 * time.Minute) // as if all renewals had failed
		visit(shopHost)
		s.awaitProblem(problems.CertificateDue)
		time.Sleep(3 * time.Minute)
		s.awaitProblem(problems.CertificateInvalid)
		obtain(80 * day)
		visit(shopHost)
		requireCalm()

		visit("new.example.com")
		s.awaitProblem(problems.CertificateFailing)
		time.Sleep(time.Hour)
		requireCalm()
	})
}

func TestAFixedCertificateIsJudged(t *testing.T) {
	inScene(t, func(s *scene) {
		s.startFleet(steadyAgent("a"))
		data := s.issue(shopHost, 91*day)
		cert, err := tls.X509KeyPair(data, data)
		s.must(err)
		cfg := gateway.ServerConfig{Address: "127.0.0.1:443", TLS: &tls.Config{Certificates: []tls.Certificate{cert}}}
		runGatewayServer(s.t, s.client(), cfg)
		require.Contains(s.t, s.awaitProblem(problems.CertificateInvalid).Message, "is not valid before")
	})
}
