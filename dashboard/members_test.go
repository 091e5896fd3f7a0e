package dashboard_test

import (
	"context"
	"net"
	"net/http"
	"net/http/httputil"
	"net/url"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson"
	"github.com/keelson-dev/keelson/controlplane"
	"github.com/keelson-dev/keelson/dashboard"
	"github.com/keelson-dev/keelson/internal/conn/memnet"
)

func TestMembersAndLossOfQuorum(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var listeners sync.Map
		dial := func(ctx context.Context, network, address string) (net.Conn, error) {
			l, _ := listeners.Load(address)
			return l.(*memnet.Listener).DialContext(ctx, network, address)
		}
		member := func(address, dir string, join controlplane.JoinConfig) (cluster *keelson.Cluster, stop func()) {
			l := memnet.Listen(address)
			listeners.Store(address, l)
			join.Dial, join.Address = dial, address
			cluster, err := keelson.New(keelson.Config{DataDir: dir, Listener: l, Join: join, Tokens: tokens(), Without: keelson.Controllers})
			require.NoError(t, err)
			return cluster, run(t, cluster)
		}
		a, _ := member("127.0.0.1:6443", t.TempDir(), controlplane.JoinConfig{})
		hash, err := a.CAHash(t.Context())
		require.NoError(t, err)
		token, err := a.MemberToken(t.Context(), time.Hour)
		require.NoError(t, err)
		dir := t.TempDir()
		_, stop := member("127.0.0.2:6443", dir, controlplane.JoinConfig{Servers: []string{"https://127.0.0.1:6443"}, CAHash: hash, Token: token, Name: "second"})
		f := &fixture{Cluster: a, t: t}
		ui := dashboard.New(a)
		ann, account := logIn(t, ui, "admin-token"), logIn(t, ui, f.accountToken("viewer"))
		require.Contains(t, ann.text("?"), "member-1 Leader 127.0.0.1:6443 Ready second Voter 127.0.0.2:6443 Ready")
		require.Contains(t, ann.text("?kind=members.keelson.dev&object=second"), "Voter true")

		stop()
		advance(30 * time.Second)
		require.Regexp(t, `^Overview 1 failure The API server is unavailable .* NoQuorum .* second Voter \S+ NotReady it does not respond`,
			ann.text("?"))
		require.Contains(t, ann.source("?kind=pods", http.StatusServiceUnavailable), "The API server is unavailable")
		require.NotContains(t, account.send(get("?")).Body.String(), "Log in")

		member("127.0.0.2:6443", dir, controlplane.JoinConfig{})
		advance(10 * time.Second)
		require.Contains(t, ann.text("?"), "Overview Healthy")
		account.source("?", http.StatusOK)
	})
}

func TestReverseProxy(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := start(t, keelson.Config{Without: keelson.Controllers})
		l := memnet.Listen("api")
		server := &http.Server{Handler: f}
		go func() { _ = server.Serve(l) }()
		proxy := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: "api"})
		proxy.Transport = &http.Transport{DialContext: l.DialContext}
		proxy.ErrorHandler = func(w http.ResponseWriter, _ *http.Request, _ error) { w.WriteHeader(http.StatusBadGateway) }
		ann := logIn(t, dashboard.New(proxy), "admin-token")
		require.Contains(t, ann.text("?kind=namespaces&object=default"), "Status Active")
		require.NoError(t, server.Close())
		require.Contains(t, ann.source("?", http.StatusServiceUnavailable), "The API server is unavailable")
	})
}
