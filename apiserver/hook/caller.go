package hook

import (
	"bytes"
	"context"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"mime"
	"net"
	"net/http"
	"net/url"
	"path"
	"strconv"
	"strings"
	"sync"
	"time"

	registration "k8s.io/api/admissionregistration/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/runtime/schema"

	"github.com/keelson-dev/keelson/internal/private"
	"github.com/keelson-dev/keelson/internal/telemetry/tracing"
)

const (
	maxIdentities = 200 // pairs of server name and authorities whose connections are kept
	maxIdle       = 16  // connections to one address that wait for another call
	idleTime      = 90 * time.Second
	maxHeader     = 64 << 10
	maxQuoted     = 2048 // bytes of an answer that is an error
)

// Config says how webhooks are reached. The zero value reaches them by URL, and Services by name.
type Config struct {
	// Resolve answers the address, host:port, of a Service's port. Nil means NAME.NAMESPACE.svc, for who runs where such names resolve.
	Resolve func(ctx context.Context, namespace, name string, port int32) (string, error)
	// Dial opens connections. Nil means the net package's.
	Dial func(ctx context.Context, network, address string) (net.Conn, error)
}

// Target is where a webhook is: at a URL, or behind a Service.
type Target struct {
	URL     string
	Service *Service
	CA      []byte // PEM certificates of the authorities that the server's may come from; empty means the system's
}

// Service names a port of a Service and a path there. The server's certificate must be valid for NAME.NAMESPACE.svc.
type Service struct {
	Namespace, Name, Path string
	Port                  int32 // 0 means 443
}

// TargetOf is where a configuration says that a webhook is. Those of other groups have the same form.
func TargetOf(c *registration.WebhookClientConfig) Target {
	t := Target{CA: c.CABundle}
	if c.URL != nil {
		t.URL = *c.URL
	}
	if s := c.Service; s != nil {
		t.Service = &Service{Namespace: s.Namespace, Name: s.Name}
		if s.Path != nil {
			t.Service.Path = *s.Path
		}
		if s.Port != nil {
			t.Service.Port = *s.Port
		}
	}
	return t
}

// Caller calls webhooks. It is safe for concurrent use.
type Caller struct {
	cfg Config

	mu         sync.Mutex
	transports map[identity]*http.Transport

	privateCaller
}

type privateCaller = private.Fields[struct {
	// Time is as in tls.Config. Set it before the first call.
	// Hidden: only the test kits need it, whose virtual clock is not that of the certificates.
	Time func() time.Time
}]

// identity is who a server must prove to be. Connections are shared by those who ask for the same.
type identity struct {
	server      string
	authorities [sha256.Size]byte
}

// New makes a caller.
func New(cfg Config) *Caller {
	if cfg.Dial == nil {
		cfg.Dial = (&net.Dialer{KeepAlive: 30 * time.Second}).DialContext
	}
	return &Caller{cfg: cfg, transports: make(map[identity]*http.Transport)}
}

// Close ends the connections that are kept. Calls that are under way go on.
func (c *Caller) Close() {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, t := range c.transports {
		t.CloseIdleConnections()
	}
	clear(c.transports)
}

// Post sends JSON and answers the body that comes back, of at most limit bytes. The time that ctx leaves is told to the webhook, as its
// parameter timeout. An answer that is no success is an error with an API status. Post retries after a 429 or 5xx with a Retry-After
// header, and follows redirects within the same server.
func (c *Caller) Post(ctx context.Context, t Target, body []byte, limit int) ([]byte, error) {
	u, err := t.url()
	if err != nil {
		return nil, err
	}
	if deadline, ok := ctx.Deadline(); ok {
		if left := time.Until(deadline); left > 0 {
			u.RawQuery = "timeout=" + strconv.Itoa(int((left+time.Second-1)/time.Second)) + "s"
		}
	}
	data, err := retryBusy(ctx, func() ([]byte, error) { return c.post(ctx, t, u, body, limit) })
	if wrong := (*url.Error)(nil); errors.As(err, &wrong) { // which names the address that was dialed
		return nil, &url.Error{Op: wrong.Op, URL: u.String(), Err: wrong.Err}
	}
	return data, err
}

func (c *Caller) post(ctx context.Context, t Target, u *url.URL, body []byte, limit int) ([]byte, error) {
	transport, err := c.transport(u.Hostname(), t.CA)
	if err != nil {
		return nil, err
	}
	to := *u
	if s := t.Service; s != nil && c.cfg.Resolve != nil {
		if to.Host, err = c.cfg.Resolve(ctx, s.Namespace, s.Name, s.port()); err != nil {
			if apierrors.IsNotFound(err) {
				err = fmt.Errorf("service %q not found", s.Name)
			}
			return nil, &url.Error{Op: "Post", URL: u.String(), Err: err}
		}
	}
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, to.String(), bytes.NewReader(body))
	if err != nil {
		return nil, err
	}
	req.Host = u.Host
	tracing.Inject(ctx, req.Header)
	req.Header.Set("Content-Type", "application/json")
	req.Header.Set("Accept", "application/json")
	req.Header.Set("User-Agent", "kube-apiserver-admission")
	req.Header["Idempotency-Key"] = nil // not sent: it lets the transport try again when a kept connection turns out to be closed
	resp, err := (&http.Client{Transport: transport, CheckRedirect: followWithin(u, &to)}).Do(req)
	if err != nil {
		return nil, err
	}
	defer func() { _ = resp.Body.Close() }()
	data, err := io.ReadAll(io.LimitReader(resp.Body, int64(limit)+1))
	switch {
	case err != nil:
		return nil, &url.Error{Op: "Post", URL: u.String(), Err: err}
	case resp.StatusCode < 200 || resp.StatusCode > 206:
		text := strings.TrimSpace(strings.ToValidUTF8(string(data[:min(len(data), maxQuoted)]), "?"))
		failure := apierrors.NewGenericServerResponse(resp.StatusCode, http.MethodPost, schema.GroupResource{}, "", text, 0, true)
		return nil, withRetryAfter(failure, resp)
	case len(data) > limit:
		return nil, fmt.Errorf("the webhook's answer has more than %d bytes", limit)
	}
	if contentType := resp.Header.Get("Content-Type"); contentType != "" {
		if _, _, err := mime.ParseMediaType(contentType); err != nil {
			return nil, apierrors.NewInternalError(err)
		}
	}
	return data, nil
}

func (s *Service) port() int32 {
	if s.Port == 0 {
		return 443
	}
	return s.Port
}

// url is where the webhook says that it is.
func (t Target) url() (*url.URL, error) {
	if s := t.Service; s != nil {
		return &url.URL{Scheme: "https", Host: net.JoinHostPort(s.Name+"."+s.Namespace+".svc", strconv.Itoa(int(s.port()))), Path: path.Join("/", s.Path)}, nil
	}
	if t.URL == "" {
		return nil, errors.New("webhook configuration must have either service or URL")
	}
	u, err := url.Parse(t.URL)
	if err != nil {
		return nil, fmt.Errorf("Unparsable URL: %w", err) // as upstream says it
	}
	if u.Scheme != "https" || u.Host == "" {
		return nil, fmt.Errorf("the URL is %q, must be https://HOST/PATH", t.URL)
	}
	return &url.URL{Scheme: u.Scheme, Host: u.Host, Path: path.Join("/", u.Path)}, nil
}

// transport gives the connections to servers that prove to be one and the same.
func (c *Caller) transport(server string, authorities []byte) (*http.Transport, error) {
	id := identity{server, sha256.Sum256(authorities)}
	c.mu.Lock()
	defer c.mu.Unlock()
	if t := c.transports[id]; t != nil {
		return t, nil
	}
	cfg := &tls.Config{MinVersion: tls.VersionTLS12, ServerName: server, Time: private.Of(c).Time}
	if len(authorities) > 0 {
		cfg.RootCAs = x509.NewCertPool()
		if !cfg.RootCAs.AppendCertsFromPEM(authorities) {
			return nil, errors.New("unable to load root certificates: unable to parse bytes as PEM block")
		}
	}
	if len(c.transports) >= maxIdentities { // of webhooks that are gone, mostly: what is still used is made again
		for _, t := range c.transports {
			t.CloseIdleConnections()
		}
		clear(c.transports)
	}
	t := &http.Transport{
		// HTTP/1.1, so that calls that are made at once spread over the endpoints of a Service.
		TLSClientConfig: cfg, DialContext: c.cfg.Dial, DisableCompression: true, MaxIdleConnsPerHost: maxIdle, IdleConnTimeout: idleTime,
		MaxResponseHeaderBytes: maxHeader,
	}
	c.transports[id] = t
	return t, nil
}
