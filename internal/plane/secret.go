package plane

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"go.uber.org/zap"

	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/internal/certs/clustersecret"
	"github.com/keelson-dev/keelson/internal/conn/shares"
	"github.com/keelson-dev/keelson/internal/plane/adminapi"
	"github.com/keelson-dev/keelson/internal/plane/backup"
	"github.com/keelson-dev/keelson/internal/plane/membership"
	"github.com/keelson-dev/keelson/internal/rungroup"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
	"github.com/keelson-dev/keelson/store"
)

const (
	// credentialUserPrefix and the ID of a credential are the user of an agent that enrolls with it.
	credentialUserPrefix = "system:agent-credential:"

	// maxSecretConnections bounds the connections on which the secret is proved. Each carries one short request.
	maxSecretConnections = 256

	// A replica compares its secret and its cluster with the others' at the first of these intervals, or the second while they differ.
	comparisonInterval   = time.Minute
	disagreementInterval = 5 * time.Second
)

// addresses returns the hosts and ports of Servers, which checkJoin has validated.
func (j *JoinConfig) addresses() (all []string) {
	for _, server := range j.Servers {
		if u, err := url.Parse(server); err == nil {
			all = append(all, net.JoinHostPort(strings.ToLower(u.Hostname()), cmp.Or(u.Port(), "443")))
		}
	}
	return all
}

// checkSecret reports the configuration errors of a control plane that starts from a secret.
func (j *JoinConfig) checkSecret() error {
	if _, err := clustersecret.Parse(j.Secret); err != nil {
		return fmt.Errorf("Secret: %w", err)
	}
	addresses := j.addresses()
	switch {
	case len(addresses) == 0 || len(addresses) > store.MaxMembers:
		return fmt.Errorf("Servers has %d URLs: with Secret, want that of each member including this one, up to %d",
			len(addresses), store.MaxMembers)
	case j.Name != "":
		return errors.New("Name is set, but a member with Secret names itself, since it needs a new name for each disk: unset it")
	case j.Address != "" && !slices.Contains(addresses, j.Address):
		return fmt.Errorf("Address: %q, want one of %q, which Servers lists", j.Address, addresses)
	case (j.CAHash == "") != (j.Token == ""):
		return errors.New("with Secret, CAHash and Token only let a removed member back: set both or neither")
	}
	for i, address := range addresses {
		if isWildcardAddress(address) || slices.Index(addresses, address) != i {
			return fmt.Errorf("Servers[%d]: %q: with Secret, want each member once, at an address that the others can reach", i, j.Servers[i])
		}
	}
	return nil
}

// startReplica is loadMembership for a control plane with Join.Secret. state is nil if DataDir has none.
func (c *Core) startReplica(ctx context.Context, state *membership.State) (err error) {
	if err := c.checkGrowth(); err != nil {
		return err
	}
	accepted := state != nil && state.CA != ""
	if err := c.checkStoreIsKept(state); err != nil {
		return err
	}

	j := &c.cfg.Join
	_, notRestoring := os.Lstat(filepath.Join(c.Dir, backup.RestoringDir))
	hasStore := backup.HoldsCluster(c.Dir) || notRestoring == nil
	if hasStore && state != nil && !accepted {
		return fmt.Errorf("%s has both a store and the %s of an unfinished join: remove that file", c.Dir, membership.File)
	}

	replica := membership.NewReplica(membership.ReplicaConfig{
		Secrets: c.secrets, Servers: j.addresses(), Address: j.Address, Dial: j.Dial, Dir: c.Dir, Logger: c.log.Named("members"),
		Join: c.joinAt,
	}, state, hasStore)
	c.replica.Store(replica)
	if err := c.serveSecret(ctx); err != nil {
		return err
	}

	var former string
	if accepted { // any other state may be a copy of another replica's
		former = state.Address
	}
	if j.Address, err = replica.Locate(ctx, former); err != nil {
		return err
	}
	if !accepted {
		c.member, err = replica.Settle(ctx, state)
		return err
	}
	return c.resumeMembership(ctx, state)
}

// checkStoreIsKept rejects the directory of a voter that has lost its store alone. It must neither vote again, nor found a cluster.
func (c *Core) checkStoreIsKept(state *membership.State) error {
	hasVoted := state != nil && !state.Joining && !state.Founding
	if entries, _ := os.ReadDir(filepath.Join(c.Dir, backup.StoreDir)); hasVoted && len(entries) == 0 {
		return fmt.Errorf("%w: %s belongs to the member %q, but its directory %s is missing or empty: mount it, or empty DataDir to "+
			"return as a new member", store.ErrCorrupt, c.Dir, state.Name, backup.StoreDir)
	}
	return nil
}

// awaitNoOtherCluster keeps a replica that is a cluster by itself from serving beside the cluster of the others. A member of a larger
// cluster does not ask first, since a peer that hangs would delay each of its starts.
func (c *Core) awaitNoOtherCluster(ctx context.Context) {
	replica := c.replica.Load()
	if replica == nil {
		return
	}
	if status, err := c.Store.Status(ctx); err == nil && len(status.Members) <= 1 {
		_ = replica.AwaitNoOtherCluster(ctx, c.Store.Position().ClusterID) // it fails only when ctx ends
	}
}

// compareReplicas reports whether this replica differs from the others in its cluster or its secret, until ctx ends.
func (c *Core) compareReplicas(ctx context.Context) error {
	for {
		agreement := c.replica.Load().Compare(ctx, c.Store.Position().ClusterID)
		if ctx.Err() != nil {
			return nil
		}
		c.Failures.Report(adminapi.MisdialProblem, agreement.ClusterError())
		c.Failures.Report("secret", agreement.SecretError())

		pause := comparisonInterval
		if agreement.ClusterError() != nil || agreement.SecretError() != nil {
			pause = disagreementInterval
		}
		if !rungroup.Sleep(ctx, pause) {
			return nil
		}
	}
}

// serveSecret serves the connections on which the secret is proved, until the control plane stops.
func (c *Core) serveSecret(ctx context.Context) error {
	if err := c.openListener(ctx); err != nil {
		return err
	}
	errorLog, err := zap.NewStdLogAt(c.log.Named("members"), zap.DebugLevel) // the client reports a failed handshake
	if err != nil {
		return err
	}

	server := &http.Server{
		Handler: http.HandlerFunc(c.serveSecretRequest), ErrorLog: errorLog,
		ReadTimeout: 10 * time.Second, IdleTimeout: time.Second, MaxHeaderBytes: 8 << 10,
	}
	connections := min(maxSecretConnections, max(c.maxConnections()/4, 2*store.MaxMembers))
	budget := shares.New(shares.Config{Memory: minSharedMemory, Connections: connections, Logger: c.log.Named("limits")})
	listener := tls.NewListener(budget.Serve(server, c.splitter.Secret()), c.secrets.ServerTLS())
	c.newGroup(ctx).Go("secret", func(ctx context.Context) error { return rungroup.Serve(ctx, server, listener, waitingDrain) })
	return nil
}

// serveSecretRequest gives any client the cluster's CAs, which are public. Everything else is for members.
func (c *Core) serveSecretRequest(w http.ResponseWriter, r *http.Request) {
	member := c.secrets.IsMember(r.TLS)
	switch {
	case !member && (r.Method != http.MethodGet || len(r.TLS.PeerCertificates) > 0):
		http.Error(w, "only a member may ask this", http.StatusForbidden)
	case member && r.URL.Path == membership.ReportPath:
		c.replica.Load().ServeHTTP(w, r)
	case !rungroup.IsClosed(c.ready):
		http.Error(w, "it is not ready yet", http.StatusServiceUnavailable)
	case c.Failures.Of(adminapi.MisdialProblem) != nil: // agents and replicas then try the next address
		http.Error(w, "it is not in the cluster of the other listed members", http.StatusServiceUnavailable)
	case member && r.URL.Path == membership.Path:
		membership.ServeJoin(w, r, c.admitReplica, c.log.Named("members"))
	case member || !c.Credentials.ServeTrust(w, r):
		http.NotFound(w, r)
	}
}

// admitReplica adds a control plane that has proved the secret, in the place of any voter that was at its address.
func (c *Core) admitReplica(ctx context.Context, req membership.Request) (membership.Response, error) {
	if err := c.replica.Load().Confirm(ctx, req); err != nil {
		return membership.Response{}, err
	}
	return c.addMember(ctx, req, func() error {
		replaced, err := membership.Vacate(ctx, c.Store, req)
		if replaced != "" {
			c.log.Warn("removed a member that has lost its data", zap.String("member", replaced), zap.String("successor", req.Name))
		}
		return err
	})
}

// credentialAuthenticator treats the agents' credential like a token without limits, for every kind of agents.
func (c *Core) credentialAuthenticator() authn.Authenticator {
	return authn.TokenFunc(func(_ context.Context, token string) (authn.User, bool, error) {
		id, ok := c.secrets.Authenticate(token)
		if !ok {
			return authn.User{}, false, nil
		}
		user := authn.User{Name: credentialUserPrefix + id, Groups: []string{authn.GroupBootstrappers}}
		for _, pool := range c.cfg.Agents {
			user.Groups = append(user.Groups, agentapi.TokenGroup(pool.Kind.String()))
		}
		return authn.Authenticated(user), true, nil
	})
}
