package plane

import (
	"context"
	"errors"
	"net/http"
	"time"

	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/wire"
	"github.com/keelson-dev/keelson/internal/plane/adminapi"
	"github.com/keelson-dev/keelson/internal/plane/adminserver"
	"github.com/keelson-dev/keelson/internal/plane/diagnosis"
	"github.com/keelson-dev/keelson/internal/plane/gatewayregistry"
	"github.com/keelson-dev/keelson/internal/plane/membership"
	"github.com/keelson-dev/keelson/internal/plane/problems"
	"github.com/keelson-dev/keelson/internal/unit/gateways"
)

// newServices creates the types that serve administrators, gateways and the other members, once the API server exists. This file is all
// that they see of Core.
func (c *Core) newServices() {
	self := c.As("apiserver")
	leads := func() bool {
		t := c.term.Load()
		return t != nil && c.leads(t)
	}
	c.peers = &membership.Link{Name: c.Store.Name, Leads: leads, Client: self, Tunnels: c.Tunnels}
	c.keys = &keyRotator{Store: c.Store, Dir: c.Dir, Keys: c.cfg.Keys, Logger: c.log}

	c.gateways = gatewayregistry.New(c.peers, gatewayregistry.Config{
		Agents: c.cfg.Agents, Client: self, Credentials: c.Credentials, Evidence: &c.agents.Evidence,
		Authorize: c.Server.Authorize, Ready: c.ready,
		Monitor: func() *gateways.Monitor { return c.term.Load().gateways },
	})

	c.diagnosis = diagnosis.New(c.peers, diagnosis.Config{
		Store: c.Store, Client: self, Credentials: c.Credentials, Pools: c.agents, Enrollments: c.enrollments, Gateways: c.gateways,
		Logger: c.log.Named("problems"), Metrics: c.Metrics,
		Served: c.Server.Kinds, Judged: c.judgedKinds, Quorum: c.Server.Quorum,
		Health: c.failing, Backups: c.backups.status.Load,
		OnDemand: c.Transient != nil, Alerts: c.alerts, Replicated: c.replicated,
		OwnHealth: func() error { return errors.Join(c.misdials.health(), c.Failures.Err()) },
		Keeper:    func() *problems.Keeper { return c.term.Load().problems },
		HasUnits:  len(c.cfg.Agents) > 0 || c.cfg.Scheduler.Workload.Units != nil,
	})

	c.admin = adminserver.New(c.peers, c.adminConfig(self))
}

// adminConfig gives each group of routes what it needs. Credentials may be nil, but then the routes that use it are not served.
func (c *Core) adminConfig(self client.Client) adminserver.Config {
	ready := func(ctx context.Context, https bool) error {
		if !https {
			return c.Ready(ctx)
		}
		_, err := c.credentials(ctx)
		return err
	}
	return adminserver.Config{
		Authorize: c.Server.Authorize, Logger: c.log, Ready: ready,

		Status: adminserver.Status{
			Store: c.Store, Pools: c.agents, Gateways: c.gateways, Members: c.Members, Storage: c.storageStatus, Backups: c.backupStatus,
			CARotation: c.Credentials.Rotation, OwnReport: c.diagnosis.OwnReport,
		},
		Problems: adminserver.Problems{Diagnosis: c.diagnosis, Client: self, Served: c.Server.Kinds},
		Units: adminserver.Units{
			Explainer: c, Agents: c.cfg.Agents, Workload: c.cfg.Scheduler.Workload, Pools: c.agents, Gateways: c.gateways,
			Client: self, ClientFor: c.ClientFor, Served: c.Server.Kinds,
			Scheduler: c.schedulerOf, Machines: c.machines, MemberURLs: c.memberURLs,
		},
		Gateways: adminserver.Gateways{Registry: c.gateways},
		Joining:  adminserver.Joining{Admitter: c, Agents: c.cfg.Agents, NodeToken: c.nodeToken, Servers: c.Servers, CAHash: c.CAHash},
		Certificates: adminserver.Certificates{
			Authority: c, Lifetime: c.cfg.CertificateLifetime, Servers: c.Servers, HasLeader: c.Store.HasLeader,
		},
		Members: adminserver.Members{
			Store: c.Store, List: c.Members, RevokeTokens: c.RevokeMemberTokens, CheckGrowth: c.checkGrowth,
			Servers: c.Servers, CAHash: c.Credentials.Hash,
		},
		Storage: adminserver.Storage{Backup: c.Backup, SaveBackup: c.SaveBackup, Schedule: c.backups.schedule, Keys: c.keys},
	}
}

// AdmitNodes lets administrators get node tokens, which newToken creates. Call it before NewServer.
func (c *Core) AdmitNodes(newToken func(ctx context.Context, valid time.Duration) (string, error)) {
	c.nodeToken = newToken
}

// interceptReport takes the report of a gateway in this process. The API server may get this hook before c.gateways is set.
func (c *Core) interceptReport(ctx context.Context, user authn.User, req *client.Request) (handled bool, _ error) {
	return c.gateways.Intercept(ctx, user, req)
}

// withCertificates adds the trusted CAs, revocation and the routes of package adminapi to the API.
func (c *Core) withCertificates(api http.Handler) http.Handler {
	cr := c.Credentials
	api = cr.EndRevoked(api)
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch path := r.URL.Path; {
		case path == adminapi.RevokePath || path == adminapi.CAPath: // users who revoke themselves or retire their own CA need the response
			routed := wire.WithRoute(r, c.admin.Serve)
			routed.Body = cr.GuardBody(r)
			c.Server.ServeHTTP(w, routed)
		case c.admin.Serves(path):
			cr.EndRevoked(c.Server).ServeHTTP(w, wire.WithRoute(r, c.admin.Serve))
		case !cr.ServeTrust(w, r):
			api.ServeHTTP(w, r)
		}
	})
}
