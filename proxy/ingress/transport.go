package ingress

import (
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/keelson-dev/keelson/internal/conn/forwarding"
)

// errNoEndpoints is the sentinel for a Service that has nobody to answer.
var errNoEndpoints = errors.New("the service has no endpoints")

// dialTimeout bounds one attempt to reach an endpoint: the next one may answer.
const dialTimeout = 5 * time.Second

// newTransport carries requests to endpoints: over HTTP/1.1, or with TLS over what the endpoint prefers; with h2c over
// HTTP/2 without TLS and without asking first.
func newTransport(h2c bool) *http.Transport {
	t := http.DefaultTransport.(*http.Transport).Clone()
	t.Proxy = nil
	t.DisableCompression = true // the client says what it takes, and gets what was sent
	t.DialContext = (&net.Dialer{Timeout: dialTimeout, KeepAlive: 30 * time.Second}).DialContext
	t.MaxIdleConnsPerHost = 32
	// Endpoints have certificates of their own, if only for their Service's name: nobody could say which to trust.
	t.TLSClientConfig = &tls.Config{InsecureSkipVerify: true, MinVersion: tls.VersionTLS12} //nolint:gosec // see above
	if h2c {
		t.Protocols = new(http.Protocols)
		t.Protocols.SetUnencryptedHTTP2(true)
	}
	return t
}

// speech is how the endpoints of a port want to be spoken to. The zero speech is HTTP.
type speech struct{ tls, http2 bool }

// speechOf reads the appProtocol of a Service's port (KEP-3726).
func speechOf(appProtocol *string) speech {
	if appProtocol == nil {
		return speech{}
	}
	switch strings.ToLower(*appProtocol) {
	case "https", "kubernetes.io/wss":
		return speech{tls: true}
	case "kubernetes.io/h2c":
		return speech{http2: true}
	}
	return speech{}
}

// isGRPC reports whether a request is one of gRPC, which exists over HTTP/2 only; gRPC-Web is not.
func isGRPC(h http.Header) bool {
	rest, ok := strings.CutPrefix(h.Get("Content-Type"), "application/grpc")
	return ok && (rest == "" || rest[0] == '+' || rest[0] == ';')
}

// pool is the endpoints of one backend, used in turn.
type pool struct {
	addrs  []netip.AddrPort
	speech speech
	mu     sync.Mutex
	next   int
}

func (p *pool) same(o *pool) bool { return p.speech == o.speech && slices.Equal(p.addrs, o.addrs) }

// order is each endpoint once, beginning with the one whose turn it is.
func (p *pool) order() []netip.AddrPort {
	n := len(p.addrs)
	if n == 0 {
		return nil
	}
	p.mu.Lock()
	start := p.next % n
	p.next = (start + 1) % n
	p.mu.Unlock()
	out := make([]netip.AddrPort, 0, n)
	return append(append(out, p.addrs[start:]...), p.addrs[:start]...)
}

type poolKey struct{}

// balancer sends a request to an endpoint of the pool in its context, and to the next when one can't be dialed.
type balancer struct{ to, h2c http.RoundTripper }

func (b balancer) RoundTrip(req *http.Request) (*http.Response, error) {
	p, _ := req.Context().Value(poolKey{}).(*pool)
	if p == nil {
		return nil, errNoEndpoints
	}
	to, scheme := b.to, "http"
	switch {
	case p.speech.tls:
		scheme = "https"
	case p.speech.http2 || isGRPC(req.Header):
		to = b.h2c
	}
	ctx, cancel := context.WithCancel(req.Context()) // ends with the request, if not before
	body := answer{cancel: cancel}
	err := errNoEndpoints
	for _, addr := range p.order() {
		try := req.Clone(ctx)
		try.URL.Scheme, try.URL.Host = scheme, addr.String()
		if req.Body != nil {
			try.Body = io.NopCloser(req.Body) // a failed dial closes the body, which the next try needs
		}
		if try.Body != nil && forwarding.ExpectsContinue(try) {
			try.Body = forwarding.KeepEarlyResponse(ctx, try.Body)
		}
		var resp *http.Response
		if resp, err = to.RoundTrip(try); err == nil {
			if resp.ProtoMajor == 2 {
				body.ReadCloser = resp.Body
				resp.Body = body
			}
			return resp, nil
		}
		var op *net.OpError
		if !errors.As(err, &op) || op.Op != "dial" || req.Context().Err() != nil {
			return nil, err
		}
	}
	return nil, err
}

// answer is the body of an answer over HTTP/2. Closing it waits for the request's body to be sent, which a client may leave
// open for as long as it waits for the end of the answer: so the request ends first.
type answer struct {
	io.ReadCloser
	cancel context.CancelFunc
}

func (a answer) Close() error {
	a.cancel()
	return a.ReadCloser.Close()
}

func withPool(ctx context.Context, p *pool) context.Context {
	return context.WithValue(ctx, poolKey{}, p)
}
