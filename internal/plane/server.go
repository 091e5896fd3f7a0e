package plane

import (
	"cmp"
	"context"
	"crypto/tls"
	"net/http"
	"time"

	"go.uber.org/zap"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver"
	"github.com/keelson-dev/keelson/apiserver/admission"
	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/authz"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/apiserver/wire"
	"github.com/keelson-dev/keelson/internal/host/hostnet"
	"github.com/keelson-dev/keelson/internal/kubernetes/admissionchain"
	"github.com/keelson-dev/keelson/internal/private"
	"github.com/keelson-dev/keelson/internal/rungroup"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
)

// ServerConfig returns the API server's configuration, which the caller may adjust. plugins returns the caller's built-in admission
// plugins, in any order.
func (c *Core) ServerConfig(plugins func(self client.Client) []admission.Plugin) apiserver.Config {
	var who *access
	accessFor := func(self client.Client) *access { // Config.APIServer may replace either of its users
		if who == nil {
			who = c.newAccess(self)
		}
		return who
	}
	cfg := apiserver.Config{
		Audit: c.audit, Kinds: c.Kinds.All(), Logger: c.log.Named("api"), EventTTL: c.cfg.EventTTL,
		Metrics: c.cfg.Metrics, ExtraMetrics: c.extraMetrics(), TracerProvider: c.cfg.TracerProvider,
		AuthenticatorFrom: c.joinAuthenticator,
		AuthorizerFrom:    func(self client.Client) authz.Authorizer { return accessFor(self).authorizer },
		AdmissionFrom: func(self client.Client) []admission.Plugin {
			builtin := append(plugins(self), accessFor(self).guards...)
			c.extendQuotas(builtin)
			if c.narrowed {
				builtin = append(builtin, c.protectUnserved())
			}
			return admissionchain.New(builtin, c.cfg.Admission)
		},
	}
	if c.Credentials != nil {
		cfg.Gate, cfg.Checks = c.Gate, append(c.startupChecks(), c.componentChecks()...)
		cfg.Authenticator = c.authenticator()
	}
	return cfg
}

// NewServer creates the API server, after Config.APIServer has adjusted cfg.
func (c *Core) NewServer(cfg apiserver.Config) (err error) {
	if c.cfg.APIServer != nil {
		c.cfg.APIServer(&cfg)
	}
	if len(c.cfg.Agents) > 0 {
		c.configureForAgents(&cfg)
	}
	private.Of(&cfg).PublishesKinds = true
	c.eventTTL = cfg.EventTTL
	if c.Server, err = apiserver.New(c.Store, cfg); err != nil {
		return err
	}
	c.enrollments = c.newEnrollments()
	if len(c.cfg.Agents) > 0 {
		c.agents.Connect(c.Store, c.As("apiserver"), c.Tunnels, c.Credentials, c.storageUsage)
		c.agents.SetQuorum(c.Server.Quorum)
		c.agents.AllowClaims(c.Server.Client)
		c.agents.AllowTokens(c.AccountKeys, c.Credentials)
	}
	c.newServices()
	if c.Store.Name() != "" {
		return c.serveMembers()
	}
	return nil
}

// configureForAgents adds what agents and gateways need of the API server. The server calls none of these hooks before it runs.
func (c *Core) configureForAgents(cfg *apiserver.Config) {
	for _, pool := range c.cfg.Agents {
		cfg.MachineKinds = append(cfg.MachineKinds, pool.Kind)
	}
	c.limitStaleAccess(cfg)

	hidden := private.Of(cfg)
	hidden.VerifyUnit = c.agents.VerifyCaller
	hidden.IndexedLabel = agent.SetLabel // a gateway lists and watches the units of each set by itself
	hidden.CachedDials = true
	hidden.StretchBookmarks = c.agents.Stretch
	hidden.OnDelete = c.agents.NewDeletionLog(c.log).Record
	hidden.WithDeletion = c.agents.Enrollment.End
	hidden.Unadmitted = []string{ // the protocol of agents, which must not depend on a webhook
		agentapi.HeartbeatSubresource, agentapi.DataSubresource, agentapi.RunsSubresource, agentapi.SavedLogSubresource,
		agentapi.TokensSubresource,
	}
	hidden.Relayed = func(ctx context.Context) bool { return agentapi.ClaimOf(ctx) != "" }
	hidden.Intercept = c.interceptReport
}

// drainTime is how long requests in flight may take when the control plane stops.
const drainTime = 10 * time.Second

// ServeAPI runs the API server, the components that live as long as it does, and the HTTPS server. It waits until the caches are filled,
// and this binary has every version in which objects are stored.
func (c *Core) ServeAPI(ctx context.Context, components map[string]func(context.Context) error) error {
	api := c.newGroup(ctx)
	if c.audit != nil {
		api.Go("audit log", c.audit.Run)
	}
	api.Go("API server", c.Server.Run)
	if c.Credentials != nil {
		api.Go("certificates", c.Credentials.Run)
		api.Go("tunnels", c.Tunnels.Run)
	}
	if len(c.cfg.Agents) > 0 {
		api.Go("sessions of agents", func(ctx context.Context) error { return c.agents.Run(ctx, c.log) })
	}
	api.Go("expiry of learners", c.expireLearners)
	api.Go("watch of the quorum", c.diagnosis.Run)
	for name, run := range components {
		api.Go(name, run)
	}
	if c.Serves(kind.StorageVersionMigration.Kind().String()) {
		api.Go("migrations of other members", c.followMigrations)
	}
	if c.Listener != nil { // in a group of its own, so that it stops first and the API server finishes the requests in flight
		c.newGroup(ctx).Go("HTTPS", c.serveHTTPS)
	}
	if len(c.cfg.Agents) > 0 { // before the HTTPS server stops, which closes the tunnels
		c.Defer(func() error {
			draining, cancel := context.WithTimeout(api.Context(), drainTime)
			defer cancel()
			c.agents.DrainGateways(draining)
			return nil
		})
	}
	if err := c.Server.Ready(ctx); err != nil {
		return err
	}
	if err := c.startQuota(api); err != nil {
		return err
	}
	return c.awaitReadable(ctx, api)
}

func (c *Core) maxConnections() int { return cmp.Or(c.cfg.MaxConnections, hostnet.MaxFiles()/2) }

func (c *Core) serveHTTPS(ctx context.Context) error {
	if err := c.Metrics.Register(c.budget); err != nil {
		return err
	}
	defer c.Metrics.Unregister(c.budget)
	server := &http.Server{
		Handler:           c.withCertificates(c.withTunnels(c.handler())),
		TLSConfig:         c.Credentials.ServerTLS(),
		ReadHeaderTimeout: 10 * time.Second,
		IdleTimeout:       2 * time.Minute,

		MaxHeaderBytes:      1 << 18,
		MaxHeaderValueCount: 1 << 18, // only the bytes limit it, since impersonation takes a field for each group

		DisableGeneralOptionsHandler: true, // the API authorizes "OPTIONS *" like everything else
		ErrorLog:                     zap.NewStdLog(c.log.Named("https")),
	}
	server.RegisterOnShutdown(c.Server.Drain)
	c.misdials.watch(server, c.log)
	listener := c.budget.Serve(server, c.Listener)
	return rungroup.Serve(ctx, server, tls.NewListener(listener, server.TLSConfig), drainTime)
}

func (c *Core) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if _, err := c.credentials(r.Context()); err != nil {
		http.Error(w, err.Error(), http.StatusServiceUnavailable)
		return
	}
	c.budget.Handler(c.withCertificates(c.withTunnels(c.Server))).ServeHTTP(w, r)
}

func (c *Core) HandlerFor(user authn.User) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if err := c.Ready(r.Context()); err != nil {
			http.Error(w, err.Error(), http.StatusServiceUnavailable)
			return
		}
		if c.admin.Serves(r.URL.Path) {
			r = wire.WithRoute(r, c.admin.Serve)
		}
		api := c.Server.HandlerFor(user)
		if hostnet.FromSocket(r) { // clients in this process are not limited to a share
			api = c.budget.Handler(api)
		}
		api.ServeHTTP(w, r)
	})
}
