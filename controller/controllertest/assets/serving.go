package main

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/keelson-dev/keelson"
	"github.com/keelson-dev/keelson/apiserver"
	"github.com/keelson-dev/keelson/apiserver/authn/pki"
	"github.com/keelson-dev/keelson/apiserver/wire"
	"github.com/keelson-dev/keelson/internal/conn/memnet"
)

// servingFlags configure the listener, TLS and the limits on requests.
type servingFlags struct {
	address, advertise, hostname, reconciler string
	port                                     uint
	certDir, cert, key, minTLS               string
	ciphers, curves                          *[]string
	sni                                      []string
	noHTTP2, fairness                        bool
	reads, writes                            int
	timeout, shutdownDelay                   time.Duration
	writeDelay                               time.Duration // from writeDelayVariable
	filters                                  filterFlags

	stopping atomic.Bool
}

func (f *servingFlags) declare(o options) {
	o.StringVar(&f.address, "bind-address", "0.0.0.0", "the address to listen on")
	o.UintVar(&f.port, "secure-port", 6443, "the port to listen on")
	o.StringVar(&f.advertise, "advertise-address", "", "the endpoint of the Service kubernetes; the default is the host's address")
	o.StringVar(&f.hostname, "external-hostname", "", "the host in the default of --service-account-jwks-uri")
	o.StringVar(&f.reconciler, "endpoint-reconciler-type", "lease", "none leaves the Service kubernetes without endpoints")
	o.StringVar(&f.certDir, "cert-dir", "", "the directory of apiserver.crt and apiserver.key, which are created if they are missing")
	o.StringVar(&f.cert, "tls-cert-file", "", "the serving certificate")
	o.StringVar(&f.key, "tls-private-key-file", "", "its key")
	o.Func("tls-sni-cert-key", "a further certificate, as CERT,KEY or CERT,KEY:NAME,NAME", func(value string) error {
		if value != "" {
			f.sni = append(f.sni, value)
		}
		return nil
	})
	o.StringVar(&f.minTLS, "tls-min-version", "", "VersionTLS10 to VersionTLS13; the default is VersionTLS12")
	f.ciphers = o.list("tls-cipher-suites", "the cipher suites, by their names in Go")
	f.curves = o.list("tls-curve-preferences", "the key exchange mechanisms, by number")
	o.BoolVar(&f.noHTTP2, "disable-http2-serving", false, "serve HTTP/1.1 only")
	o.IntVar(&f.reads, "max-requests-inflight", 400, "added to --max-mutating-requests-inflight, how many requests are served at once")
	o.IntVar(&f.writes, "max-mutating-requests-inflight", 200, "see --max-requests-inflight")
	o.BoolVar(&f.fairness, "enable-priority-and-fairness", true, "if false, requests are neither queued nor limited")
	o.DurationVar(&f.timeout, "request-timeout", time.Minute, "the time limit of requests other than watches and streams")
	o.DurationVar(&f.shutdownDelay, "shutdown-delay-duration", 0, "how long to keep serving after SIGTERM, while /readyz fails")
	f.filters.declare(o)
}

// advertised is a listener that accepts no connections, but gives the cluster the address of its API.
type advertised struct {
	net.Listener
	at net.Addr
}

func (l advertised) Addr() net.Addr { return l.at }

func (f *servingFlags) apply(c *keelson.Config) error {
	ip := netip.IPv4Unspecified() // the cluster picks the host's address
	if bound, err := netip.ParseAddr(f.address); err == nil && !bound.IsLoopback() {
		ip = bound
	}
	if f.advertise != "" {
		var err error
		if ip, err = netip.ParseAddr(f.advertise); err != nil {
			return fmt.Errorf("--advertise-address: %w", err)
		}
	}
	switch f.reconciler {
	case "none":
		ip = netip.AddrFrom4([4]byte{127, 0, 0, 1}) // which the cluster does not publish
	case "lease", "master-count":
	default:
		return fmt.Errorf("--endpoint-reconciler-type: %q, want lease, master-count or none", f.reconciler)
	}
	c.Listener = advertised{memnet.Listen("kube-apiserver"), net.TCPAddrFromAddrPort(netip.AddrPortFrom(ip, uint16(f.port)))}
	c.MaxRequests = f.reads + f.writes
	if host := f.hostname; host != "" {
		if _, _, err := net.SplitHostPort(host); err != nil {
			host = net.JoinHostPort(host, fmt.Sprint(f.port))
		}
		c.ServiceAccounts.KeySetURL = "https://" + host + "/openid/v1/jwks"
	}
	adjust(c, func(cfg *apiserver.Config) {
		cfg.RequestTimeout = f.timeout
		if !f.fairness {
			cfg.Gate = nil
		}
		cfg.Checks = append(cfg.Checks, wire.Check{Name: "shutdown", ReadyOnly: true, Run: func(context.Context) error {
			if f.stopping.Load() {
				return errors.New("the process is shutting down")
			}
			return nil
		}})
	})
	return nil
}

// serve runs the cluster behind the flags' socket and certificate until ctx is canceled. It then calls last, after the socket is
// closed and before the cluster stops.
func (f *servingFlags) serve(ctx context.Context, cluster *keelson.Cluster, gates map[string]bool, last func(context.Context, *keelson.Cluster) error) error {
	config, err := f.tlsConfig()
	if err != nil {
		return err
	}
	handler := delayWrites(f.filters.wrap(cluster, gates), f.writeDelay)
	server := &http.Server{Handler: handler, ReadHeaderTimeout: 10 * time.Second, TLSConfig: config}
	if f.noHTTP2 {
		config.NextProtos = []string{"http/1.1"}
		server.Protocols = new(http.Protocols)
		server.Protocols.SetHTTP1(true)
	}
	l, err := (&net.ListenConfig{}).Listen(ctx, "tcp", net.JoinHostPort(f.address, fmt.Sprint(f.port)))
	if err != nil {
		return err
	}
	running, cancel := context.WithCancel(context.WithoutCancel(ctx))
	defer cancel()
	defer context.AfterFunc(ctx, func() {
		f.stopping.Store(true)
		time.AfterFunc(f.shutdownDelay, func() { _ = server.Close() }) // the test is over, so no client waits for a response
	})()
	served := make(chan error, 1)
	go func() {
		err := server.ServeTLS(l, "", "")
		if errors.Is(err, http.ErrServerClosed) && running.Err() == nil {
			err = last(running, cluster)
		}
		cancel()
		served <- err
	}()
	context.AfterFunc(running, func() { _ = server.Close() })
	err = cluster.Run(running)
	cancel()
	if stopped := <-served; !errors.Is(stopped, http.ErrServerClosed) {
		err = errors.Join(err, stopped)
	}
	return err
}

func (f *servingFlags) tlsConfig() (*tls.Config, error) {
	certificate, err := f.certificate()
	if err != nil {
		return nil, fmt.Errorf("serving certificate: %w", err)
	}
	c := &tls.Config{Certificates: []tls.Certificate{certificate}, ClientAuth: tls.RequestClientCert, NextProtos: []string{"h2", "http/1.1"}}
	c.MinVersion = map[string]uint16{
		"": tls.VersionTLS12, "VersionTLS10": tls.VersionTLS10, "VersionTLS11": tls.VersionTLS11, "VersionTLS12": tls.VersionTLS12, "VersionTLS13": tls.VersionTLS13,
	}[f.minTLS]
	if c.MinVersion == 0 {
		return nil, fmt.Errorf("--tls-min-version: %q, want VersionTLS10 to VersionTLS13", f.minTLS)
	}
	suites := append(tls.CipherSuites(), tls.InsecureCipherSuites()...)
	for _, name := range *f.ciphers {
		i := slices.IndexFunc(suites, func(s *tls.CipherSuite) bool {
			return s.Name == name || (strings.HasSuffix(name, "POLY1305") && s.Name == name+"_SHA256")
		})
		if i < 0 {
			return nil, fmt.Errorf("--tls-cipher-suites: %q, want a name such as %s", name, suites[0].Name)
		}
		c.CipherSuites = append(c.CipherSuites, suites[i].ID)
	}
	for _, text := range *f.curves {
		id, err := strconv.ParseUint(text, 10, 16)
		if err != nil {
			return nil, fmt.Errorf("--tls-curve-preferences: %q, want a number such as 29", text)
		}
		c.CurvePreferences = append(c.CurvePreferences, tls.CurveID(id))
	}
	byName := map[string]*tls.Certificate{}
	for _, value := range f.sni {
		pair, names, named := strings.Cut(value, ":")
		certFile, keyFile, _ := strings.Cut(pair, ",")
		further, err := tls.LoadX509KeyPair(certFile, keyFile)
		if err != nil {
			return nil, fmt.Errorf("--tls-sni-cert-key: %w", err)
		}
		if !named {
			names = strings.Join(further.Leaf.DNSNames, ",")
		}
		for name := range strings.SplitSeq(names, ",") {
			byName[name] = &further
		}
	}
	c.GetCertificate = func(hello *tls.ClientHelloInfo) (*tls.Certificate, error) {
		if exact, ok := byName[hello.ServerName]; ok {
			return exact, nil
		}
		_, domain, _ := strings.Cut(hello.ServerName, ".")
		return byName["*."+domain], nil // nil means the default certificate
	}
	return c, nil
}

// certificate returns the serving certificate: that of the flags, or else that in --cert-dir, which is created if it is missing.
func (f *servingFlags) certificate() (tls.Certificate, error) {
	if f.cert != "" || f.key != "" {
		return tls.LoadX509KeyPair(f.cert, f.key)
	}
	const name = "apiserver"
	if f.certDir != "" {
		cert, err := tls.LoadX509KeyPair(filepath.Join(f.certDir, name+".crt"), filepath.Join(f.certDir, name+".key"))
		if !errors.Is(err, os.ErrNotExist) {
			return cert, err
		}
	}
	ca, err := pki.NewCA(name, 0)
	if err != nil {
		return tls.Certificate{}, err
	}
	pair, err := ca.Issue(pki.Request{Hosts: []string{"localhost", "127.0.0.1", "::1", f.address, "kubernetes.default.svc"}})
	if err != nil {
		return tls.Certificate{}, err
	}
	pair.CertPEM = append(pair.CertPEM, ca.CertPEM()...)
	if f.certDir != "" {
		if err := os.MkdirAll(f.certDir, 0o755); err != nil {
			return tls.Certificate{}, err
		}
		dir, err := os.OpenRoot(f.certDir)
		if err != nil {
			return tls.Certificate{}, err
		}
		if err := errors.Join(pair.Save(dir, name), dir.Close()); err != nil {
			return tls.Certificate{}, err
		}
	}
	return pair.TLS()
}
