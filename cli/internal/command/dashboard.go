package command

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"slices"
	"strconv"
	"sync"
	"time"

	"go.uber.org/zap"

	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/authz"
	"github.com/keelson-dev/keelson/dashboard"
	"github.com/keelson-dev/keelson/internal/certs/logintoken"
	"github.com/keelson-dev/keelson/internal/files"
	"github.com/keelson-dev/keelson/internal/plane/adminapi"
	"github.com/keelson-dev/keelson/internal/wording"
)

const dashboardUser = "keelson:dashboard"

// forDashboard is the argument of "token create" for a token with which its caller logs in.
const forDashboard = "dashboard"

// isDashboard reports whether a word refers to the dashboard. In an application that has agents of that name, it still refers to those.
func (p *Program) isDashboard(word string) bool {
	_, err := findKind(p.agentKinds(), word)
	return word == forDashboard && err != nil
}

// createDashboardToken prints a token for the caller's client certificate.
func (r *remote) createDashboardToken(ctx context.Context, valid time.Duration) error {
	if len(r.config.CertData) == 0 {
		return errors.New(`your credentials have no client certificate: log in with your bearer token, or use a kubeconfig from ` +
			`"kubeconfig create"`)
	}
	if as := r.config.Impersonate.Username; as != "" {
		return fmt.Errorf(`your kubeconfig impersonates %q, but the token would have the permissions of its certificate: `+
			`use a kubeconfig from "kubeconfig create"`, as)
	}
	if err := r.call(ctx, http.MethodGet, "/api", nil, nil); err != nil { // a revoked certificate would otherwise fail only at the login
		return err
	}

	token, expires, err := logintoken.New(r.config.CertData, r.config.KeyData, r.namespace, valid)
	if err != nil {
		return fmt.Errorf("sign a token with your client certificate: %w", err)
	}
	result := struct {
		Token   string    `json:"token"`
		Expires time.Time `json:"expires"`
	}{Token: token, Expires: expires}
	return printResult(r.cmd, result, func(w io.Writer) { fmt.Fprintln(w, token) })
}

// fromDashboard is a key in the context of the dashboard's requests.
type fromDashboard struct{}

// addDashboardUser adds a user who may read every object, and returns its token, which lasts until the program stops. Only the
// dashboard accepts the token: the API server would show its holder the values of Secrets, among them the credentials of other users.
func (s *server) addDashboardUser() string {
	cfg, token := s.Config, rand.Text()
	tokens := authn.Tokens(map[string]authn.User{token: {Name: dashboardUser}})
	cfg.Authenticators = append(cfg.Authenticators, authn.Func(func(r *http.Request) (authn.User, bool, error) {
		if r.Context().Value(fromDashboard{}) == nil {
			return authn.User{}, false, nil
		}
		return tokens.Authenticate(r)
	}))
	cfg.Authorizers = append(cfg.Authorizers, dashboardAuthorizer{})
	return token
}

// dashboardAuthorizer grants the permissions of dashboardUser.
type dashboardAuthorizer struct{}

// Authorize implements authz.Authorizer.
func (dashboardAuthorizer) Authorize(_ context.Context, a authz.Attributes) (authz.Decision, error) {
	reads := slices.Contains([]string{"get", "list", "watch", "explain"}, a.Verb) && a.Resource != "" &&
		slices.Contains([]string{"", "log", "history"}, a.Subresource) // a GET of exec or proxy is not a read
	seesCluster := a.Verb == "get" && a.Path == adminapi.StatusPath // for the problems that concern no object
	return authz.Decision{Allowed: a.User.Name == dashboardUser && (reads || seesCluster)}, nil
}

// Rules implements authz.RuleLister, so that the rules of other users remain complete. Their sidebar has only the kinds that those name.
func (dashboardAuthorizer) Rules(_ context.Context, user authn.User, _ string) (authz.Rules, error) {
	return authz.Rules{Incomplete: user.Name == dashboardUser}, nil
}

// serveDashboard serves the dashboard until stop is called, and prints its URL and how to log in.
func (s *server) serveDashboard(plane Plane, token string) (stop func(), err error) {
	if s.Dashboard.User != nil {
		return nil, errors.New("App.Dashboard.User is set, but viewers log in with a token: to use your login, mount it in your own server")
	}
	ui, err := dashboard.NewWithConfig(plane, s.Dashboard)
	if err != nil {
		return nil, err
	}
	listener, err := net.Listen("tcp", s.dashboard)
	if err != nil {
		return nil, err
	}
	const pattern = "keelson-dashboard-token-"
	file, err := os.CreateTemp("", pattern)               // not printed, since the output may go to a log
	if dir := s.Config.DataDir; err != nil && dir != "" { // a container may have no other place to write
		if err = files.MkdirAll(dir, 0o700); err == nil {
			file, err = os.CreateTemp(dir, pattern)
		}
	}
	if err != nil {
		return nil, errors.Join(err, listener.Close())
	}
	_, err = fmt.Fprintln(file, token)
	if err = errors.Join(err, file.Close()); err != nil {
		return nil, errors.Join(err, listener.Close(), os.Remove(file.Name()))
	}
	server := &http.Server{
		Handler: ui, ReadHeaderTimeout: 10 * time.Second, IdleTimeout: time.Minute,
		BaseContext: func(net.Listener) context.Context {
			return context.WithValue(wording.WithFlags(context.Background()), fromDashboard{}, true)
		},
	}
	log := s.Config.Logger
	var serving sync.WaitGroup
	serving.Go(func() {
		if err := server.Serve(listener); !errors.Is(err, http.ErrServerClosed) {
			log.Error("the dashboard has stopped", zap.Error(err))
		}
	})
	bound := listener.Addr().(*net.TCPAddr)
	host := bound.IP.String()
	if bound.IP.IsUnspecified() {
		host = "localhost"
	}
	address := net.JoinHostPort(host, strconv.Itoa(bound.Port))
	fmt.Fprintf(s.notes(), "the dashboard is at http://%s/\n  log in with the read-only token in %s\n", address, file.Name())
	fmt.Fprintln(s.notes(), `  users who have a kubeconfig get their own with "token create dashboard"`)
	if !bound.IP.IsLoopback() {
		log.Warn("--dashboard has no TLS, so tokens cross the network unencrypted: prefer 127.0.0.1 and an SSH tunnel")
	}
	return func() {
		_ = server.Close()
		serving.Wait()
		_ = os.Remove(file.Name()) // the token is no longer valid
	}, nil
}
