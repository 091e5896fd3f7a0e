package plane

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net/http"
	"path/filepath"
	"strings"
	"time"

	"go.uber.org/zap"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/authz"
	"github.com/keelson-dev/keelson/apiserver/wire"
	"github.com/keelson-dev/keelson/internal/plane/clusterpki"
	"github.com/keelson-dev/keelson/internal/plane/membership"
	"github.com/keelson-dev/keelson/internal/rungroup"
	"github.com/keelson-dev/keelson/store"
)

const (
	// quorumPatience is how long a starting member waits for quorum before it serves a waitingAPI.
	quorumPatience = 500 * time.Millisecond
	// waitingDrain is how long the requests of a waitingAPI may delay the start.
	waitingDrain = 100 * time.Millisecond
)

const quorumAdvice = "if the other members are permanently lost, stop this one and call Recover; " +
	"if the cluster was restored or recovered without it, empty its DataDir and join again"

// awaitQuorum waits until a member can read from its store, and serves a waitingAPI meanwhile.
func (c *Core) awaitQuorum(ctx context.Context) error {
	if c.Store.Name() == "" || !c.cfg.serves() {
		return nil
	}
	brief, cancel := context.WithTimeout(ctx, quorumPatience)
	_, err := c.Store.Revision(brief)
	cancel()
	if err == nil || ctx.Err() != nil {
		return err
	}
	g := rungroup.New(ctx)
	if err := c.serveWaiting(ctx, g); err != nil {
		return errors.Join(err, g.Stop())
	}
	c.log.Info("waiting for quorum: "+quorumAdvice, zap.String("member", c.Store.Name()))
	rungroup.Retry(g.Context(), func() bool {
		_, err = c.Store.Revision(g.Context())
		return !errors.Is(err, store.ErrNotLeader) && !errors.Is(err, store.ErrUnknownOutcome)
	})
	if failed := g.Stop(); failed != nil {
		return failed
	}
	return err
}

// serveWaiting opens the API's port, and serves a waitingAPI on it until g stops.
func (c *Core) serveWaiting(ctx context.Context, g *rungroup.Group) error {
	cfg := clusterpki.Config{
		Logger: c.log.Named("pki"), Hosts: clusterpki.ServerHosts(c.cfg.Listen, c.cfg.Hosts), Lifetime: c.cfg.CertificateLifetime,
	}
	if c.Dir != "" {
		cfg.Dir = filepath.Join(c.Dir, "pki")
	}
	serving, certificates, err := clusterpki.OpenSaved(cfg)
	if err != nil {
		return fmt.Errorf("CA: %w", err)
	}
	api, err := c.newWaitingAPI(certificates)
	if err != nil {
		return err
	}
	if err := c.openListener(ctx); err != nil {
		return err
	}
	if c.splitter == nil { // only a Splitter can pass the port on to the next server
		c.splitter = membership.Split(c.listener)
	}
	server := &http.Server{
		Handler: api, TLSConfig: serving, ErrorLog: zap.NewStdLog(c.log.Named("https")),
		ReadHeaderTimeout: 10 * time.Second, IdleTimeout: 10 * time.Second, MaxHeaderBytes: 1 << 18,
	}
	listener := c.newBudget().Serve(server, c.splitter.Interim())
	g.Go("HTTPS", func(ctx context.Context) error {
		return rungroup.Serve(ctx, server, tls.NewListener(listener, serving), waitingDrain)
	})
	return nil
}

// waitingAPI is the API of a member that has had no quorum since it started. Its store may be far behind what it has acknowledged, so it
// serves no objects, and knows neither RBAC nor ServiceAccounts. Any client gets /livez; administrators also get /version, /metrics,
// discovery and the members. Everything else gets 503.
type waitingAPI struct {
	front       *wire.Handler
	users       authn.Authenticator // nil if no user can be authenticated
	members     string              // the path of the members resource
	unavailable *apierrors.StatusError
}

// newWaitingAPI takes the authenticator of client certificates, or nil if there is none.
func (c *Core) newWaitingAPI(certificates authn.Authenticator) (*waitingAPI, error) {
	members, err := membership.Delegate(c.Store, c.removeMember)
	if err != nil {
		return nil, err
	}
	a := &waitingAPI{members: "/apis/" + members.String() + "/" + members.Resources[0].Name}
	a.unavailable = apierrors.NewServiceUnavailable(fmt.Sprintf(
		"member %q has no quorum, and is waiting for it to start: retry, or use another control plane; %s", c.Store.Name(), quorumAdvice))
	a.unavailable.ErrStatus.Details = &metav1.StatusDetails{RetryAfterSeconds: 1}
	if certificates != nil && c.cfg.APIServer == nil { // Config.APIServer may replace the authenticator and the authorizer
		a.users = authn.Union(append([]authn.Authenticator{certificates, authn.Tokens(c.cfg.Tokens)}, c.cfg.Authenticators...)...)
	}
	a.front, err = wire.New(wire.Config{
		Kinds: c.Kinds, Client: c.ClientFor, Authenticator: a.users, Authorizer: authz.Masters(),
		Audit: c.audit, ExtraMetrics: c.extraMetrics(), FormBytes: -1, Logger: c.log.Named("api"),
	})
	if err != nil {
		return nil, err
	}
	a.front.SetDelegates([]wire.Delegate{members})
	return a, nil
}

func (a *waitingAPI) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	read := r.Method == http.MethodGet || r.Method == http.MethodHead
	switch {
	case read && below(r.URL.Path, "/livez"): // a store that stops ends the wait
		_, _ = w.Write([]byte("ok")) // fails only if the client is gone
	case read && a.offers(r.URL.Path) && a.canDecide(r):
		a.front.ServeHTTP(w, r)
	default:
		w.Header().Set("Retry-After", "1")
		w.Header().Set("Connection", "close") // so that a client behind a load balancer reaches another member next
		clusterpki.WriteJSON(w, a.unavailable)
	}
}

func (a *waitingAPI) offers(path string) bool {
	depth := strings.Count(strings.TrimSuffix(path, "/"), "/")
	discovery := (below(path, "/api") && depth <= 2) || (below(path, "/apis") && depth <= 3)
	return discovery || path == "/metrics" || path == "/version" || below(path, a.members)
}

// canDecide reports whether a request can be served or rejected without the store. A 401 or 403 would be wrong for other requests.
func (a *waitingAPI) canDecide(r *http.Request) bool {
	if a.users == nil {
		return false
	}
	user, ok, err := a.users.Authenticate(r)
	if err == nil && ok {
		return user.In(authn.GroupMasters)
	}
	_, token := authn.BearerToken(r)
	return !token
}

// below reports whether a path is parent, or under it.
func below(path, parent string) bool { return strings.HasPrefix(path+"/", parent+"/") }
