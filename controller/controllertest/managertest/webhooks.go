package managertest

import (
	"context"
	"crypto/tls"
	"errors"
	"net"
	"net/http"
	"sync/atomic"
	"time"

	"github.com/keelson-dev/keelson/apiserver"
	"github.com/keelson-dev/keelson/apiserver/admission"
	"github.com/keelson-dev/keelson/apiserver/authn/pki"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/controller/controllertest/internal/explore"
	"github.com/keelson-dev/keelson/internal/conn/memnet"
)

// webhookHost is the name under which the API server finds the test's webhooks.
const webhookHost = "webhooks.test"

// certificateLifetime outlasts the time that any test skips.
const certificateLifetime = 100 * 365 * 24 * time.Hour

// webhooks serves handlers in memory, with a certificate because the API server requires one.
type webhooks struct {
	listener  *memnet.Listener
	server    *http.Server
	authority []byte // the PEM certificate of the issuing CA

	environment atomic.Pointer[environment] // set by Suite.Attach
	expires     atomic.Pointer[time.Time]   // when the certificate that the environment has last served does
}

func newWebhooks(handler http.Handler) (*webhooks, error) {
	ca, err := pki.NewCA("webhooks", certificateLifetime)
	if err != nil {
		return nil, err
	}
	pair, err := ca.Issue(pki.Request{Hosts: []string{webhookHost}, Validity: certificateLifetime})
	if err != nil {
		return nil, err
	}
	cert, err := pair.TLS()
	if err != nil {
		return nil, err
	}
	return &webhooks{
		listener: memnet.Listen(webhookHost), authority: ca.CertPEM(),
		server: &http.Server{Handler: handler, ReadHeaderTimeout: time.Minute, TLSConfig: &tls.Config{Certificates: []tls.Certificate{cert}, MinVersion: tls.VersionTLS13}},
	}, nil
}

// now returns the time at which the API server checks the certificates of webhooks. It stops before envtest's expires, after a week.
func (w *webhooks) now() time.Time {
	if expires := w.expires.Load(); expires != nil && expires.Before(time.Now()) {
		return *expires
	}
	return time.Now()
}

// dial connects to the test's webhooks in memory, and to other addresses over the network.
func (w *webhooks) dial(ctx context.Context, network, address string) (net.Conn, error) {
	if host, _, err := net.SplitHostPort(address); err == nil && host == webhookHost {
		return w.listener.Dial(ctx)
	}
	if env := w.environment.Load(); env != nil && address == env.webhookAddress() {
		return env.dialWebhooks(ctx, network, address)
	}
	return (&net.Dialer{}).DialContext(ctx, network, address)
}

func (w *webhooks) serve(ctx context.Context) error {
	defer context.AfterFunc(ctx, func() { _ = w.server.Close() })()
	if err := w.server.ServeTLS(w.listener, "", ""); !errors.Is(err, http.ErrServerClosed) {
		return err
	}
	return nil
}

// allowSkippingWebhooks lets an exploration store objects that predate the webhooks.
func allowSkippingWebhooks(cfg *apiserver.Config) {
	type check = func(context.Context, *admission.Request) error
	skippable := func(f check) check {
		return func(ctx context.Context, r *admission.Request) error {
			if f == nil || explore.SkipsWebhooks(r.User) {
				return nil
			}
			return f(ctx, r)
		}
	}
	inner := cfg.AdmissionFrom
	cfg.AdmissionFrom = func(self client.Client) []admission.Plugin {
		plugins := inner(self)
		for i, p := range plugins {
			if p.Name == "AdmissionWebhooks" {
				plugins[i].Mutate, plugins[i].Validate = skippable(p.Mutate), skippable(p.Validate)
			}
		}
		return plugins
	}
}
