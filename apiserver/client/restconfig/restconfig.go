package restconfig

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"time"

	utilnet "k8s.io/apimachinery/pkg/util/net"
	"k8s.io/client-go/rest"

	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/client/https"
	"github.com/keelson-dev/keelson/internal/conn/memnet"
)

// Server is an API server in this process: a *keelson.Cluster or an *apiserver.Server.
type Server interface {
	HandlerFor(user authn.User) http.Handler
}

// For returns a configuration whose requests reach s through memory, as user; authn.System("name") is an administrator.
// The requests are authorized and audited like any others, and are not rate limited by the client. When ctx is canceled, all connections
// are closed.
//
// Package remotecommand and port forwarding of client-go do not work with it, because they ignore Config.Dial. Use
// client.Streamer instead.
func For(ctx context.Context, s Server, user authn.User) *rest.Config {
	listener := memnet.Listen("keelson")
	server := &http.Server{
		Handler: s.HandlerFor(user), ReadHeaderTimeout: time.Minute,
		MaxHeaderValueCount: http.DefaultMaxHeaderBytes, // impersonation takes a field for each group
	}
	go func() { _ = server.Serve(listener) }() // it returns when the server is closed
	context.AfterFunc(ctx, func() { _ = errors.Join(server.Close(), listener.Close()) })
	// Nothing can listen on port 0, so a client that ignores Dial fails without reaching anything.
	return &rest.Config{Host: "http://127.0.0.1:0", Dial: listener.DialContext, QPS: -1}
}

// Client returns a client with the server, credentials, TLS settings, proxy and impersonation of cfg. Deadlines come from
// each request's context instead of cfg.Timeout, and the client does not limit its rate.
func Client(cfg *rest.Config) (*https.Client, error) {
	if cfg == nil || cfg.Host == "" {
		return nil, errors.New("restconfig: a configuration with a Host is required")
	}
	server, _, err := rest.DefaultServerUrlFor(cfg)
	if err != nil {
		return nil, fmt.Errorf("restconfig: %w", err)
	}
	var t transport
	if t.requests, err = rest.TransportFor(cfg); err != nil {
		return nil, fmt.Errorf("restconfig: %w", err)
	}
	http1 := rest.CopyConfig(cfg)
	http1.NextProtos = []string{"http/1.1"}
	if t.upgrades, err = rest.TransportFor(http1); err != nil {
		return nil, fmt.Errorf("restconfig: %w", err)
	}
	return https.New(https.Config{Server: server.String(), Transport: t, UserAgent: cfg.UserAgent, JSON: cfg.ContentType == "application/json"})
}

// transport sends the requests that upgrade their connection, such as exec, over HTTP/1.1.
type transport struct{ requests, upgrades http.RoundTripper }

func (t transport) RoundTrip(r *http.Request) (*http.Response, error) {
	if r.Header.Get("Upgrade") != "" {
		return t.upgrades.RoundTrip(r)
	}
	return t.requests.RoundTrip(r)
}

func (t transport) CloseIdleConnections() {
	utilnet.CloseIdleConnectionsFor(t.requests)
	utilnet.CloseIdleConnectionsFor(t.upgrades)
}
