package https

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"mime"
	"net"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"sync"
	"time"

	authenticationv1 "k8s.io/api/authentication/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/client/stream"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/collection/syncmap"
	"github.com/keelson-dev/keelson/internal/private"
)

const (
	mediaJSON     = "application/json"
	mediaProtobuf = "application/vnd.kubernetes.protobuf"

	maxAnswer     = 256 << 20 // bytes of one answer
	maxRetryAfter = time.Minute
	maxRetries    = 10
	defaultAgent  = "keelson"

	// A node or agent is lost 30 s after a heartbeat was due. With these, it has replaced a dropped connection by then.
	pingAfter   = 12 * time.Second // of silence on an HTTP/2 connection
	pingTimeout = 15 * time.Second
)

// Config says where the server is and how to be somebody there. Server is required.
type Config struct {
	Server string // URL, such as https://127.0.0.1:6443

	// Servers are the URLs of further control planes of the same cluster, which differ from Server in their hosts alone. When the one that is
	// connected to fails, by not responding or with 503, the client moves to the next one: reads are sent again, watches end with 503 so
	// that their callers resume them, and writes in flight are canceled after five seconds.
	Servers []string

	CAData     []byte // PEM of the authorities that the server's certificate may chain to; empty: the system's
	ServerName string // name that the server's certificate must have; empty: the host of Server
	CertData   []byte // PEM of a client certificate; empty: none
	KeyData    []byte // PEM of its key
	Token      string // bearer token; empty: none

	// Impersonate is the user that requests act as, like kubectl's --as flags. The zero value means the user of the credentials.
	Impersonate authenticationv1.UserInfo

	// Certificate answers a client certificate that changes over time, instead of CertData: it is asked with each request, and another one than
	// before makes new connections. Nil means none.
	Certificate func() (*tls.Certificate, error)

	// RootCAs returns CAs that change over time, instead of CAData. It is called for each new connection. Nil means CAData.
	RootCAs func() *x509.CertPool

	Insecure bool // do not check the server's certificate: for tests, and for who checks what it says by other means

	// Dial opens connections; nil means the net package's dialer. In one process give it a memory listener's.
	Dial func(ctx context.Context, network, address string) (net.Conn, error)

	// Transport sends the requests, in place of the client's own transport. It is then responsible for connections and TLS, so Servers,
	// Dial and the certificate fields must be empty. Package restconfig uses it.
	Transport http.RoundTripper

	// Observe is called concurrently for each attempt at a request, with the time until the response began, for metrics. The
	// code is 0 if there was no response. It may be nil.
	Observe func(method, host string, code int, took time.Duration)

	DisableCompression bool // do not ask for compressed responses, which saves CPU time on a fast network

	UserAgent string // empty: keelson
	JSON      bool   // use JSON for built-in kinds too, for servers without protobuf

	privateConfig
}

// privateConfig is for nodes and agents, whose clocks may be wrong and whose links may be metered. Any function may be nil.
type privateConfig = private.Fields[struct {
	// VerifyConnection is as in tls.Config. With Insecure, it replaces the verification of the server's certificate.
	// Hidden: it tolerates a machine's wrong clock, which any node or agent gets by joining. For other TLS rules, use Config.Transport.
	VerifyConnection func(tls.ConnectionState) error

	// ObserveDate is called concurrently with the server's time, from the Date header of responses.
	// Hidden: it supplies the time for VerifyConnection. A Config.Transport sees the same header.
	ObserveDate func(time.Time)

	// Pings replaces pingAfter and pingTimeout. It is called with each request, and a changed result causes new connections.
	// Hidden: an agent sets it through agent.Config.PingInterval. A Config.Transport has its own pings.
	Pings func() (after, timeout time.Duration)

	// Kubeconfig is the file from which the Config has its credentials and CAs, if the client is to follow their changes.
	// Hidden: it must be the file that the other fields came from. FromKubeconfig ensures that.
	Kubeconfig string
}]

// Client is a client.Client, client.Streamer, client.Transactor, client.Historian and client.Explainer over HTTPS.
type Client struct {
	cfg      Config
	base     *url.URL // Server, whichever is connected to
	servers  servers
	stream   *http.Client // HTTP/1.1, for connections that are upgraded
	upgrades *http.Transport

	handshakes syncmap.Map // *handshakes by address

	hedged  syncmap.Map   // for each dial of dialHedged, its CancelFunc by the context that ends with the wait for it
	hedging chan struct{} // has a value while hedge dials

	monitors monitors

	tokenFile  *tokenFile      // takes precedence over Config.Token and kubeconfig; may be nil
	kubeconfig *kubeconfigFile // may be nil

	mu        sync.Mutex // guards what follows
	http      *http.Client
	transport *http.Transport
	shown     *tls.Certificate // on the transport's connections, if Config.Certificate is set
}

var (
	_ client.Client     = (*Client)(nil)
	_ client.Streamer   = (*Client)(nil)
	_ client.Transactor = (*Client)(nil)
	_ client.Historian  = (*Client)(nil)
	_ client.Explainer  = (*Client)(nil)
)

// New checks the configuration. It does not connect.
func New(cfg Config) (*Client, error) {
	base, err := parseServer("Config.Server", cfg.Server, nil)
	if err != nil {
		return nil, err
	}
	if cfg.Transport != nil && (len(cfg.Servers)+len(cfg.CAData)+len(cfg.ServerName)+len(cfg.CertData)+len(cfg.KeyData) > 0 || cfg.Certificate != nil || cfg.RootCAs != nil || cfg.Insecure || cfg.Dial != nil) {
		return nil, errors.New("https: Config.Transport cannot be combined with Servers, Dial, Insecure, ServerName or certificates")
	}
	if cfg.Transport != nil && cfg.DisableCompression {
		return nil, errors.New("https: Config.Transport cannot be combined with DisableCompression: set it on the transport")
	}
	if cfg.Transport != nil && private.Of(&cfg).VerifyConnection != nil {
		return nil, errors.New("https: Config.Transport cannot be combined with VerifyConnection: set it on the transport")
	}
	if cfg.RootCAs != nil && len(cfg.CAData) > 0 {
		return nil, errors.New("https: Config.RootCAs cannot be combined with CAData")
	}
	if as := cfg.Impersonate; as.Username == "" && len(as.UID)+len(as.Groups)+len(as.Extra) > 0 {
		return nil, errors.New("https: Config.Impersonate: a UID, groups or extra values require a Username (as, in a kubeconfig)")
	}
	all := []*url.URL{base}
	for i, text := range cfg.Servers {
		u, err := parseServer(fmt.Sprintf("Config.Servers[%d]", i), text, base)
		if err != nil {
			return nil, err
		}
		all = append(all, u)
	}
	tlsConfig := &tls.Config{ServerName: cfg.ServerName, InsecureSkipVerify: cfg.Insecure, NextProtos: []string{"h2", "http/1.1"}}
	tlsConfig.VerifyConnection = private.Of(&cfg).VerifyConnection
	if len(cfg.CAData) > 0 {
		tlsConfig.RootCAs = x509.NewCertPool()
		if !tlsConfig.RootCAs.AppendCertsFromPEM(cfg.CAData) {
			return nil, errors.New("https: Config.CAData: no certificate in PEM found")
		}
	}
	if len(cfg.CertData) > 0 || len(cfg.KeyData) > 0 {
		pair, err := tls.X509KeyPair(cfg.CertData, cfg.KeyData)
		if err != nil {
			return nil, fmt.Errorf("https: Config.CertData and KeyData: %w", err)
		}
		tlsConfig.Certificates = []tls.Certificate{pair}
	}
	if cfg.Certificate != nil {
		tlsConfig.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return cfg.Certificate() }
	}
	if cfg.UserAgent == "" {
		cfg.UserAgent = defaultAgent
	}
	c := &Client{cfg: cfg, base: base, hedging: make(chan struct{}, 1), monitors: monitors{byAddress: map[string]*monitor{}}}
	c.servers.replace(all)
	if path := private.Of(&cfg).Kubeconfig; isRegularFile(path) {
		if c.kubeconfig, err = openKubeconfig(path); err != nil {
			return nil, err
		}
		c.kubeconfig.follow(&c.cfg, tlsConfig)
	}
	dial := func(secured *tls.Config) func(context.Context, string, string) (net.Conn, error) {
		return func(ctx context.Context, _, address string) (net.Conn, error) { return c.dial(ctx, address, secured) }
	}
	dialAny := func(secured *tls.Config) func(context.Context, string, string) (net.Conn, error) {
		return func(ctx context.Context, _, _ string) (net.Conn, error) { return c.dialHedged(ctx, secured) }
	}
	c.transport = &http.Transport{
		DialContext: dial(nil), DialTLSContext: dial(tlsConfig), ForceAttemptHTTP2: true, MaxIdleConnsPerHost: 32, IdleConnTimeout: 90 * time.Second,
		HTTP2: &http.HTTP2Config{SendPingTimeout: pingAfter, PingTimeout: pingTimeout},
	}
	c.transport.DisableCompression = cfg.DisableCompression
	c.http = over(c.transport)
	upgradable := tlsConfig.Clone()
	upgradable.NextProtos = []string{"http/1.1"}
	c.upgrades = &http.Transport{DialContext: dialAny(nil), DialTLSContext: dialAny(upgradable), DisableKeepAlives: true}
	c.upgrades.DisableCompression = cfg.DisableCompression
	c.stream = &http.Client{Transport: c.upgrades}
	if cfg.Transport != nil {
		c.http, c.stream = over(cfg.Transport), over(cfg.Transport)
	}
	return c, nil
}

func over(t http.RoundTripper) *http.Client {
	return &http.Client{Transport: t, CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }}
}

// connected gives what sends requests. When the certificate is another by now, that has new connections; the old ones end when nothing
// is under way on them.
func (c *Client) connected() (*http.Client, error) {
	if c.kubeconfig != nil {
		c.kubeconfig.refresh()
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if current := private.Of(&c.cfg).Pings; current != nil {
		if after, timeout := current(); after != c.transport.HTTP2.SendPingTimeout || timeout != c.transport.HTTP2.PingTimeout {
			c.renew()
			c.transport.HTTP2 = &http.HTTP2Config{SendPingTimeout: after, PingTimeout: timeout}
		}
	}
	if c.cfg.Certificate == nil {
		return c.http, nil
	}
	cert, err := c.cfg.Certificate()
	if err != nil {
		return nil, fmt.Errorf("https: Config.Certificate: %w", err)
	}
	if cert != c.shown {
		c.renew()
		c.shown = cert
	}
	return c.http, nil
}

// renew has new connections for what is sent from now on. The caller holds the lock.
func (c *Client) renew() {
	c.transport.CloseIdleConnections()
	c.transport = c.transport.Clone()
	c.http = over(c.transport)
}

// Close ends the connections that are idle. Requests and watches that are under way keep theirs.
func (c *Client) Close() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.http.CloseIdleConnections()
	c.upgrades.CloseIdleConnections()
	c.stopOvertaken()
	return nil
}

// Do carries a request.
func (c *Client) Do(ctx context.Context, req *client.Request) (*client.Response, error) {
	if req.Kind == nil {
		return nil, errors.New("https: the request names no kind")
	}
	if req.Call != nil {
		return c.call(ctx, req)
	}
	if err := c.readOriginal(ctx, req); err != nil {
		return nil, err
	}
	out, err := c.encode(req)
	if err != nil {
		return nil, err
	}
	return c.exchange(ctx, req, out)
}

// exchange sends the message of a request and decodes the response.
func (c *Client) exchange(ctx context.Context, req *client.Request, out *message) (*client.Response, error) {
	resp, err := c.send(ctx, out)
	if err != nil {
		return nil, err
	}
	body, err := readAnswer(req, resp)
	if err != nil {
		return nil, err
	}
	decoded, err := c.decode(ctx, req, resp, body)
	if err == nil && req.Verb == client.Get {
		private.Of(req).Original.Record(body, decoded.Object)
	}
	return decoded, err
}

func readAnswer(req *client.Request, resp *http.Response) ([]byte, error) {
	defer drain(resp.Body)
	body, err := io.ReadAll(io.LimitReader(resp.Body, maxAnswer+1))
	if err != nil {
		return nil, fmt.Errorf("%s %s: read answer: %w", req.Verb, req.Kind, err)
	}
	if len(body) > maxAnswer {
		return nil, fmt.Errorf("%s %s: the answer is longer than %d bytes; list with a limit", req.Verb, req.Kind, maxAnswer)
	}
	return body, nil
}

func (c *Client) identify(h http.Header) {
	h.Set("User-Agent", c.cfg.UserAgent)
	token := c.cfg.Token
	if c.kubeconfig != nil {
		c.kubeconfig.refresh() // an upgrade does not call connected
		token = c.kubeconfig.last.Load().Token
	}
	if c.tokenFile != nil {
		token = c.tokenFile.token()
	}
	if token != "" {
		h.Set("Authorization", "Bearer "+token)
	}
	impersonate(h, &c.cfg.Impersonate)
}

func retryAfter(resp *http.Response) time.Duration {
	n, err := strconv.Atoi(resp.Header.Get("Retry-After"))
	if err != nil || n < 1 {
		return 0
	}
	return min(time.Duration(n)*time.Second, maxRetryAfter)
}

// drain reads what little may be left of a body, so that the connection can be used again.
func drain(body io.ReadCloser) {
	_, _ = io.CopyN(io.Discard, body, 4<<10)
	_ = body.Close()
}

// failure reads the Status of an answer.
func failure(resp *http.Response) error {
	media, _, _ := mime.ParseMediaType(resp.Header.Get("Content-Type"))
	if media != mediaProtobuf {
		return stream.StatusError(resp)
	}
	body, err := io.ReadAll(io.LimitReader(resp.Body, 1<<20))
	if err != nil {
		return fmt.Errorf("https: %s: read answer: %w", resp.Status, err)
	}
	return statusProtobuf(body)
}

// url is the URL of a request's object or collection.
func (c *Client) url(req *client.Request) *url.URL {
	k := req.Kind
	segments := []string{"apis", k.Group, k.Version}
	if k.Group == "" {
		segments = []string{"api", k.Version}
	}
	if k.Namespaced && req.Namespace != "" {
		segments = append(segments, "namespaces", req.Namespace)
	}
	segments = append(segments, k.Plural)
	if named(req) {
		segments = append(segments, req.Name)
	}
	if req.Subresource != "" {
		segments = append(segments, req.Subresource)
	}
	return c.base.JoinPath(escaped(segments)...)
}

// named reports whether a request is for one object by name. A create names it in the object, unless it creates
// something below an object that there is.
func named(req *client.Request) bool {
	switch req.Verb {
	case client.List, client.Watch, client.DeleteCollection:
		return false
	case client.Create:
		return req.Subresource != ""
	}
	return true
}

// escaped are segments in which nothing can be taken for a part of a path.
func escaped(segments []string) []string {
	out := make([]string, len(segments))
	for i, s := range segments {
		if s = url.PathEscape(s); s == "." || s == ".." {
			s = strings.ReplaceAll(s, ".", "%2E")
		}
		out[i] = s
	}
	return out
}

// Logs reads a container's log.
func (c *Client) Logs(ctx context.Context, namespace, pod string, opts corev1.PodLogOptions) (io.ReadCloser, error) {
	u := c.url(&client.Request{Verb: client.Get, Kind: kind.Pod.Kind(), Namespace: namespace, Name: pod, Subresource: "log"})
	u.RawQuery = stream.LogQuery(opts).Encode()
	resp, err := c.send(ctx, &message{method: http.MethodGet, url: u, header: http.Header{"Accept": {"text/plain, " + mediaJSON + ", */*"}}, detached: true})
	if err != nil {
		return nil, err
	}
	return resp.Body, nil
}

// Exec runs a command in a container.
func (c *Client) Exec(ctx context.Context, namespace, pod string, opts corev1.PodExecOptions, streams client.Streams) error {
	if streams.Stdin == nil && streams.Stdout == nil && streams.Stderr == nil {
		streams.Stdout = io.Discard
	}
	u := c.url(&client.Request{Verb: client.Get, Kind: kind.Pod.Kind(), Namespace: namespace, Name: pod, Subresource: "exec"})
	u.RawQuery = stream.ExecQuery(opts, streams).Encode()
	header := http.Header{}
	c.identify(header)
	return stream.Exec(ctx, c.stream, u, header, streams)
}

// query are the parameters of a request.
func query(req *client.Request) (url.Values, error) {
	q := url.Values{}
	set := func(name, value string) {
		if value != "" {
			q.Set(name, value)
		}
	}
	switch req.Verb {
	case client.List, client.Watch, client.DeleteCollection:
		o := req.List
		set("labelSelector", o.LabelSelector)
		set("fieldSelector", o.FieldSelector)
		set("resourceVersion", o.ResourceVersion)
		set("resourceVersionMatch", string(o.ResourceVersionMatch))
		set("continue", o.Continue)
		if o.Limit > 0 {
			set("limit", strconv.FormatInt(o.Limit, 10))
		}
		if o.TimeoutSeconds != nil {
			set("timeoutSeconds", strconv.FormatInt(*o.TimeoutSeconds, 10))
		}
		if req.Verb == client.Watch {
			set("watch", "true")
			if o.AllowWatchBookmarks {
				set("allowWatchBookmarks", "true")
			}
			if o.SendInitialEvents != nil {
				set("sendInitialEvents", strconv.FormatBool(*o.SendInitialEvents))
			}
		}
	case client.Get:
		set("resourceVersion", req.List.ResourceVersion)
		set("resourceVersionMatch", string(req.List.ResourceVersionMatch))
	}
	switch req.Verb {
	case client.Create, client.Update, client.Patch, client.Delete, client.DeleteCollection:
		if req.DryRun {
			set("dryRun", metav1.DryRunAll)
		}
		set("fieldManager", req.FieldManager)
		if req.Verb == client.Patch && req.PatchType == types.ApplyPatchType {
			if req.FieldManager == "" {
				return nil, errors.New("https: an apply patch needs a FieldManager")
			}
			set("force", strconv.FormatBool(req.Force))
		}
		set("fieldValidation", req.FieldValidation)
	}
	return q, nil
}
