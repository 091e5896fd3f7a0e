package gateway

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/http"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"go.uber.org/zap"

	"github.com/keelson-dev/keelson/internal/conn/shares"
	"github.com/keelson-dev/keelson/internal/host/hostnet"
	"github.com/keelson-dev/keelson/internal/host/memlimit"
)

// The memory of an idle connection, in bytes of heap and stack.
const (
	plainConnectionCost = 24 << 10
	tlsConnectionCost   = 48 << 10
)

// ServerConfig configures a Server. The zero value is valid.
type ServerConfig struct {
	// Config holds the limits, the Logger and the gateway's other settings. Its Sets defaults to the kind that the parts declare for the
	// units.
	Config

	// Address is the host:port at which clients are served: HTTPS with CertFile or TLS, and otherwise HTTP. Both support HTTP/1.1 and
	// HTTP/2. Empty means none, for a Server that you use as an http.Handler.
	Address string

	// Domain is the host at which clients reach the server, such as apps.example.com, with a port unless that is the default. Requests for
	// any host other than Domain and its subdomains get 421, regardless of their port. See also [Subdomain]. Empty allows all hosts.
	Domain string

	// CertFile and KeyFile are the files of a certificate with its chain in any order, and of its key, in PEM or DER. Set both or neither.
	// They are reloaded within a few seconds of a change. If they are then unreadable, incomplete or mismatched, or the certificate is
	// outside its validity period, the previous certificate stays in use and an error is logged. A warning is logged for a certificate that
	// covers neither Domain nor a subdomain. Both are problems of the cluster, and so is a certificate that nears its expiry: see
	// docs/certificates.md. The expiry time is also reported to Metrics.
	CertFile, KeyFile string

	// TLS provides the certificates instead of those files, usually through GetCertificate. If the files are set, it holds only additional
	// settings, such as ClientAuth. The server uses a copy. Nil means the defaults. If a result of GetConfigForClient has no certificate,
	// it uses the server's; if it has no NextProtos, it offers HTTP/2 and HTTP/1.1.
	TLS *tls.Config

	// RedirectAddress serves HTTP, and redirects each request to HTTPS with 308: to the port of Domain, or without a Domain to that of
	// Address. Empty means none.
	RedirectAddress string

	// WrapRedirect wraps the handler of RedirectAddress, such as with the HTTPHandler of an autocert.Manager. It may be nil.
	WrapRedirect func(redirect http.Handler) http.Handler

	// MetricsAddress serves /metrics, /readyz and /healthz, without TLS or authentication. Do not expose it to tenants: the metrics name
	// them all. Metrics must then be a prometheus.Gatherer, or nil for a new registry with the process's metrics. Empty means none.
	MetricsAddress string

	// StopDelay is how long a server that stops keeps accepting connections while /readyz fails, so that a load balancer notices first.
	// HTTP/1 responses then close their connections.
	// 0 means 5 s if /readyz has ever been requested, and otherwise none. A negative value means none.
	StopDelay time.Duration

	// StopTimeout is how long requests may then take to finish, before they are cut off. 0 means 30 s.
	StopTimeout time.Duration

	// Listen opens each of the addresses, for example for socket activation, or to learn a port. It is called for those that are set, in
	// the order Address, RedirectAddress, MetricsAddress. Nil listens on TCP. Leave TLS to the server, or it cannot limit the memory of
	// incomplete headers.
	Listen func(ctx context.Context, address string) (net.Listener, error)

	// MaxConnections limits the connections at Address, whichever addresses they come from. At the limit, a new connection replaces one
	// that has no request, or waits until there is one. RedirectAddress and MetricsAddress each allow a sixteenth as many, and at least 16.
	// 0 means 5,461 for each GiB of the process's memory limit, or twice that without TLS. That is at least twice MaxRequests, and at most
	// a quarter of the limit on open files.
	MaxConnections int

	// MaxHeaderBytes limits the size of a request's target and headers. A larger request gets 431, and so does one with more than 1,000
	// header fields. 0 means 128 KiB.
	MaxHeaderBytes int

	// StallTimeout is how long the server waits for the next byte of a request's body. The request then gets 408. Only time in which the
	// body is being read counts, and only until the response begins. gRPC calls have no such limit. 0 means a minute, and a negative value
	// none.
	StallTimeout time.Duration
}

func (c *ServerConfig) complete() error {
	hasFunction := c.TLS != nil && (c.TLS.GetCertificate != nil || len(c.TLS.Certificates) > 0)
	lacksCertificate := c.TLS != nil && !hasFunction && c.TLS.GetConfigForClient == nil
	switch {
	case (c.CertFile == "") != (c.KeyFile == ""):
		return errors.New("gateway: set both CertFile and KeyFile, or neither")
	case c.CertFile != "" && hasFunction:
		return errors.New("gateway: both CertFile and TLS provide a certificate: use one of them")
	case c.CertFile == "" && lacksCertificate:
		return errors.New("gateway: TLS has no certificate: set its GetCertificate, or CertFile and KeyFile")
	case c.Address == "" && (c.CertFile != "" || c.TLS != nil):
		return errors.New("gateway: Address: required with a certificate")
	case c.RedirectAddress != "" && c.CertFile == "" && c.TLS == nil:
		return errors.New("gateway: a redirect to HTTPS needs a certificate: set CertFile and KeyFile, or TLS")
	case c.StopTimeout < 0:
		return fmt.Errorf("gateway: StopTimeout: %s, want a positive duration, or 0 for 30s", c.StopTimeout)
	case c.MaxConnections < 0:
		return fmt.Errorf("gateway: MaxConnections: %d, want a positive number, or 0 for the default", c.MaxConnections)
	case c.MaxHeaderBytes < 0 || c.MaxHeaderBytes > 1<<30:
		return fmt.Errorf("gateway: MaxHeaderBytes: %d, want a positive number up to 1 GiB, or 0 for 128 KiB", c.MaxHeaderBytes)
	}
	c.MaxHeaderBytes, c.StallTimeout = cmp.Or(c.MaxHeaderBytes, 128<<10), cmp.Or(c.StallTimeout, time.Minute)
	c.StopTimeout, c.Logger = cmp.Or(c.StopTimeout, 30*time.Second), cmp.Or(c.Logger, zap.NewNop())
	if c.Listen == nil {
		c.Listen = func(ctx context.Context, address string) (net.Listener, error) {
			return new(net.ListenConfig).Listen(ctx, "tcp", address)
		}
	}
	if c.MetricsAddress == "" {
		return nil
	}
	if c.Metrics == nil {
		c.Metrics = prometheus.NewRegistry()
		c.Metrics.MustRegister(collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
	}
	if _, ok := c.Metrics.(prometheus.Gatherer); !ok {
		return fmt.Errorf("gateway: Metrics: a %T, want a prometheus.Gatherer for MetricsAddress, such as a Registry", c.Metrics)
	}
	return nil
}

// mainLimits returns the limits of Address. Connections get a quarter of the memory, and incomplete headers an eighth. A member's API has
// half of the file descriptors, and a gateway in its own process needs a second one for each request.
func (c *ServerConfig) mainLimits() shares.PublicConfig {
	memory := memlimit.Bytes()
	limits := shares.PublicConfig{HeaderBytes: c.MaxHeaderBytes, Memory: memory / 8, TLS: c.CertFile != "" || c.TLS != nil}
	cost := int64(plainConnectionCost)
	if limits.TLS {
		cost = tlsConnectionCost
	}

	// Each request of HTTP/1 takes a connection, and a further client needs one to get its 503.
	files := int64(hostnet.MaxFiles() / 4)
	forRequests := 2 * min(int64(c.MaxRequests), files)
	limits.Connections = cmp.Or(c.MaxConnections, int(min(max(memory/4/cost, forRequests), files)))
	return limits
}

// sideLimits returns the limits of RedirectAddress and of MetricsAddress. Each has its own, so that a flood elsewhere fails no probe.
func (c *ServerConfig) sideLimits() shares.PublicConfig {
	main := c.mainLimits()
	return shares.PublicConfig{Connections: max(main.Connections/16, 16), HeaderBytes: main.HeaderBytes, Memory: main.Memory / 8}
}
