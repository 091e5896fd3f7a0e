package e2e_test

import (
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson"
	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controlplane"
)

// The two kinds of token share their key, and here also their audience.
func TestUnitTokensAndServiceAccountTokensDoNotMix(t *testing.T) {
	type unit = kind.Object[struct{}, agent.UnitStatus]
	units := kind.Must(kind.Define[struct{}, agent.UnitStatus]("example.com/v1", "Unit"))
	hosts := kind.Must(kind.Define[struct{}, struct{}]("example.com/v1", "Host")).ClusterScoped()
	needs := func(*unit) agent.Needs { return agent.Needs{Tokens: []string{"files"}} }
	cfg := keelson.Config{
		Listen: "127.0.0.1:0", Self: &controlplane.Self{}, Kinds: []*kind.Kind{units.Kind(), hosts.Kind()},
		Agents: []controlplane.Agents{{Kind: hosts.Kind(), Runs: []agent.AnyUnits{agent.Units[*unit]{Kind: units, Needs: needs}}}},
	}
	cfg.ServiceAccounts.Audiences = []string{"files"}
	cluster, ctx, tokens := start(t, cfg), t.Context(), make(chan string, 1)
	runner := agent.Runner[*unit]{Kind: units, Run: func(ctx context.Context, task *agent.Task[*unit]) error {
		token, err := task.Token("files")
		tokens <- token
		<-ctx.Done()
		return err
	}}
	hash, err := cluster.CAHash(ctx)
	require.NoError(t, err)
	joinToken, err := cluster.AgentToken(ctx, hosts.Kind(), time.Hour)
	require.NoError(t, err)
	host := hosts.New()
	host.Name = "a"
	a, err := agent.Join(ctx, agent.Config{
		Servers: []string{cluster.URL()}, CAHash: hash, Token: joinToken, DataDir: t.TempDir(), MinFreeBytes: -1,
		Kind: hosts.Kind(), Object: host, Runners: []agent.AnyRunner{runner},
	})
	require.NoError(t, err)
	running, stop := context.WithCancel(ctx)
	stopped := make(chan error)
	go func() { stopped <- errors.Join(a.Run(running), a.Close()) }()
	defer func() {
		stop()
		require.NoError(t, <-stopped)
	}()

	post := func(path, body string) (status map[string]any) {
		r, w := httptest.NewRequest(http.MethodPost, path, strings.NewReader(body)), httptest.NewRecorder()
		r.Header.Set("Content-Type", "application/json")
		cluster.HandlerFor(authn.System("admin")).ServeHTTP(w, r)
		require.Equal(t, http.StatusCreated, w.Code, w.Body.String())
		var created struct{ Status map[string]any }
		require.NoError(t, json.Unmarshal(w.Body.Bytes(), &created))
		return created.Status
	}
	u := units.New()
	u.Namespace, u.Name = "default", "u"
	_, err = client.For(cluster.Client(), units).Create(ctx, u)
	require.NoError(t, err)
	post("/api/v1/namespaces/default/serviceaccounts", `{"metadata": {"name": "u"}}`)
	ofAccount := post("/api/v1/namespaces/default/serviceaccounts/u/token", `{"spec": {}}`)["token"].(string)
	for token, isUnit := range map[string]bool{<-tokens: true, ofAccount: false} {
		r, w := httptest.NewRequest(http.MethodGet, "/apis", nil), httptest.NewRecorder()
		r.Header.Set("Authorization", "Bearer "+token)
		_, err := cfg.Self.AuthenticateUnit(r, "files")
		require.Equal(t, isUnit, err == nil, "%v", err)
		cluster.ServeHTTP(w, r)
		require.Equal(t, isUnit, w.Code == http.StatusUnauthorized)
		review := post("/apis/authentication.k8s.io/v1/tokenreviews", `{"spec": {"token": "`+token+`"}}`)
		require.Equal(t, isUnit, review["authenticated"] != true)
	}
}
