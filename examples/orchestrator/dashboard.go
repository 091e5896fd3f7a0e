package main

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"slices"
	"strconv"
	"time"

	"github.com/keelson-dev/keelson"
	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/authz"
	"github.com/keelson-dev/keelson/dashboard"
)

const dashboardUser = "keelson:dashboard"

// fromDashboard is a key in the context of the dashboard's requests.
type fromDashboard struct{}

// addDashboardUser adds a user who may read every object, and returns its token, which lasts until the program stops. Only the
// dashboard accepts the token: the API server would show its holder the values of Secrets, among them the credentials of other users.
func addDashboardUser(cfg *keelson.Config) string {
	token := rand.Text()
	tokens := authn.Tokens(map[string]authn.User{token: {Name: dashboardUser}})
	cfg.Authenticators = append(cfg.Authenticators, authn.Func(func(r *http.Request) (authn.User, bool, error) {
		if r.Context().Value(fromDashboard{}) == nil {
			return authn.User{}, false, nil
		}
		return tokens.Authenticate(r)
	}))
	cfg.Authorizers = append(cfg.Authorizers, authz.Func(func(_ context.Context, a authz.Attributes) (authz.Decision, error) {
		reads := slices.Contains([]string{"get", "list", "watch", "explain"}, a.Verb) && a.Resource != "" &&
			slices.Contains([]string{"", "log", "history"}, a.Subresource) // a GET of exec or proxy is not a read
		return authz.Decision{Allowed: a.User.Name == dashboardUser && reads}, nil
	}))
	return token
}

// serveDashboard serves the dashboard until stop is called, and prints its URL and how to log in.
func serveDashboard(cluster *keelson.Cluster, address, token string) (stop func(), err error) {
	listener, err := net.Listen("tcp", address)
	if err != nil {
		return nil, err
	}
	file, err := os.CreateTemp("", "keelson-dashboard-token-") // not printed, since the output may go to a log
	if err != nil {
		return nil, errors.Join(err, listener.Close())
	}
	_, err = fmt.Fprintln(file, token)
	if err = errors.Join(err, file.Close()); err != nil {
		return nil, errors.Join(err, listener.Close(), os.Remove(file.Name()))
	}
	server := &http.Server{
		Handler: dashboard.New(cluster), ReadHeaderTimeout: 10 * time.Second, IdleTimeout: time.Minute,
		BaseContext: func(net.Listener) context.Context {
			return context.WithValue(context.Background(), fromDashboard{}, true)
		},
	}
	go func() {
		if err := server.Serve(listener); !errors.Is(err, http.ErrServerClosed) {
			fmt.Fprintln(os.Stderr, "orchestrator: --dashboard:", err)
		}
	}()
	bound := listener.Addr().(*net.TCPAddr)
	host := bound.IP.String()
	if bound.IP.IsUnspecified() {
		host = "localhost"
	}
	fmt.Printf("the dashboard is at http://%s/\n  log in with the read-only token in %s\n", net.JoinHostPort(host, strconv.Itoa(bound.Port)), file.Name())
	if !bound.IP.IsLoopback() {
		fmt.Fprintln(os.Stderr, "orchestrator: --dashboard has no TLS, so tokens cross the network unencrypted: prefer 127.0.0.1 and an SSH tunnel")
	}
	return func() {
		_ = server.Close()
		_ = os.Remove(file.Name()) // the token is no longer valid
	}, nil
}
