package controlplane

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/http"
	"path/filepath"
	"slices"
	"time"

	"go.uber.org/zap"

	"github.com/keelson-dev/keelson/apiserver"
	"github.com/keelson-dev/keelson/apiserver/admission"
	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/authn/bootstrap"
	"github.com/keelson-dev/keelson/apiserver/authz"
	"github.com/keelson-dev/keelson/apiserver/authz/guard"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/flow"
	"github.com/keelson-dev/keelson/internal/cluster/clusterpki"
	"github.com/keelson-dev/keelson/internal/cluster/systemobjects"
	"github.com/keelson-dev/keelson/internal/hostnet"
	"github.com/keelson-dev/keelson/internal/rungroup"
)

// listen loads the certificates and opens the listener of the HTTPS API.
func (c *ControlPlane) listen(ctx context.Context) error {
	cfg := clusterpki.Config{
		Store: c.plane.Store, Member: c.plane.Store.Name() != "", Logger: c.log.Named("pki"), Hosts: clusterpki.ServerHosts(c.cfg.Listen, c.cfg.Hosts),
		Lifetime: c.cfg.CertificateLifetime, Metrics: c.plane.Metrics, Failures: c.plane.Failures,
	}
	if m := c.cfg.Member; m != nil {
		cfg.MemberTLS = m.TLS
	}
	if cidr := c.ext.ServiceCIDRs().Primary; cidr.IsValid() {
		cfg.Hosts = append(cfg.Hosts, systemobjects.ServiceIP(cidr).String())
	}
	if c.cfg.DataDir != "" {
		cfg.Dir = filepath.Join(c.plane.Dir, "pki")
	}
	var err error
	if c.plane.Credentials, err = clusterpki.Open(ctx, cfg); err != nil {
		return fmt.Errorf("certificate authority: %w", err)
	}
	c.plane.Gate = flow.New(flow.Config{Seats: c.cfg.MaxRequests, Logger: c.log.Named("flow")})
	if err := c.openListener(ctx); err != nil {
		return err
	}
	if c.plane.Listener = c.listener; c.splitter != nil {
		c.plane.Listener = c.splitter.API()
	}
	return nil
}

func (c *ControlPlane) closeListener() error {
	if err := c.plane.Listener.Close(); !errors.Is(err, net.ErrClosed) {
		return err
	}
	return nil
}

// drainTime is how long requests in flight may take when the control plane stops.
const drainTime = 10 * time.Second

func (c *ControlPlane) serveHTTPS(ctx context.Context) error {
	listener := flow.NewListener(c.plane.Listener, cmp.Or(c.cfg.MaxConnections, hostnet.MaxFiles()/2))
	server := &http.Server{
		ConnState:         listener.ConnState,
		Handler:           c.withCertificates(c.handler()),
		TLSConfig:         c.plane.Credentials.ServerTLS(),
		ReadHeaderTimeout: 10 * time.Second,
		IdleTimeout:       2 * time.Minute,
		MaxHeaderBytes:    1 << 18,

		DisableGeneralOptionsHandler: true, // the API authorizes "OPTIONS *" like everything else
		ErrorLog:                     zap.NewStdLog(c.log.Named("https")),
	}
	server.RegisterOnShutdown(c.plane.Server.Drain)
	if err := c.ext.ConfigureHTTP(server); err != nil {
		return err
	}
	return rungroup.Serve(ctx, server, tls.NewListener(listener, server.TLSConfig), drainTime)
}

func (c *ControlPlane) serverConfig() apiserver.Config {
	var who *access
	accessFor := func(self client.Client) *access { // the extension may replace either of its users
		if who == nil {
			who = c.newAccess(self)
		}
		return who
	}
	cfg := apiserver.Config{
		Audit: c.audit, Kinds: c.plane.Kinds.All(), Logger: c.log.Named("api"),
		Metrics: c.cfg.Metrics, ExtraMetrics: c.gatherer, TracerProvider: c.cfg.TracerProvider,
		AuthenticatorFrom: bootstrap.Tokens,
		AuthorizerFrom:    func(self client.Client) authz.Authorizer { return accessFor(self).authorizer },
		AdmissionFrom: func(self client.Client) []admission.Plugin {
			first, policies, last := c.ext.Admission(self)
			if c.narrowed {
				first = append(first, c.protectUnserved())
			}
			// Permissions are checked, and quotas charged, for the object as all other plugins have left it.
			return slices.Concat(first, c.cfg.Admission, policies, accessFor(self).guards, last)
		},
	}
	if c.plane.Credentials != nil {
		cfg.Gate, cfg.Checks = c.plane.Gate, c.startupChecks()
		cfg.Authenticator = c.authenticator()
	}
	c.ext.ConfigureServer(&cfg)
	if c.cfg.APIServer != nil {
		c.cfg.APIServer(&cfg)
	}
	c.users = cfg.Authenticator
	return cfg
}

// access is who may do what: the authorizers, and the admission plugins that check what an authorizer cannot see.
type access struct {
	authorizer authz.Authorizer
	guards     []admission.Plugin
}

// newAccess asks the application's authorizers first, then those of nodes and agents, then RBAC.
func (c *ControlPlane) newAccess(self client.Client) *access {
	nodes, agents := c.plane.Serves("nodes"), len(c.cfg.Agents) > 0
	authorizers := append([]authz.Authorizer{denyRevoked{c.plane.Credentials}, authz.Masters()}, c.cfg.Authorizers...)
	if nodes {
		authorizers = append(authorizers, authz.NewNodes(self))
	}
	if agents {
		authorizers = append(authorizers, c.agents)
	}
	rbac := authz.NewRBAC(self)
	a := &access{authorizer: authz.Union(append(authorizers, rbac)...)}
	a.guards = append(a.guards, guard.Escalation(rbac, a.authorizer))
	if nodes {
		a.guards = append(a.guards, guard.NodeRestriction(self, a.authorizer))
	}
	if agents {
		a.guards = append(a.guards, c.agents.Admission())
	}
	a.guards = append(a.guards, guard.Signers(a.authorizer))
	return a
}

// URL returns the address of the HTTPS API once the control plane is ready, or "" if it does not listen.
func (c *ControlPlane) URL() string {
	select {
	case <-c.ready:
	default:
		return ""
	}
	if c.plane.Listener == nil {
		return ""
	}
	return "https://" + hostnet.Dialable(c.plane.Listener.Addr())
}

// ServeHTTP serves the HTTPS API from the application's own HTTP server. The control plane still needs Listen or Listener,
// and authenticates users in the same way. A request waits until it is ready.
func (c *ControlPlane) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if _, err := c.credentials(r.Context()); err != nil {
		http.Error(w, err.Error(), http.StatusServiceUnavailable)
		return
	}
	c.withCertificates(c.plane.Server).ServeHTTP(w, r)
}

// HandlerFor serves the API as user, without checking credentials and without Config.Listen. It is for callers in this
// process, such as package restconfig. A request waits until the control plane is ready.
func (c *ControlPlane) HandlerFor(user authn.User) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if err := c.Ready(r.Context()); err != nil {
			http.Error(w, err.Error(), http.StatusServiceUnavailable)
			return
		}
		c.plane.Server.HandlerFor(user).ServeHTTP(w, r)
	})
}
