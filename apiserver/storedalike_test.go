package apiserver_test

import (
	"context"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/apiserver"
	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/apiserver/wire"
	"github.com/keelson-dev/keelson/store"
)

func TestResponseHasTheDefaultsThatTheStoredJSONLacks(t *testing.T) {
	type spec struct {
		Args []string `json:"args,omitempty"`
	}
	type script = kind.Object[spec, struct{}]
	scripts := kind.Must(kind.Describe[*script](kind.Kind{
		Group: "example.com", Version: "v1", Name: "Script", New: func() kind.Instance { return &script{} },
	})).With(kind.Strategy{
		Alike: func(kind.Instance) bool { return true },
		Default: func(obj kind.Instance) {
			if s := &obj.(*script).Spec; s.Args == nil {
				s.Args = []string{"run"}
			}
		},
	})
	st, err := store.Open(t.Context(), store.Config{})
	require.NoError(t, err)
	defer func() { require.NoError(t, st.Close()) }()
	server, err := apiserver.New(st, apiserver.Config{Kinds: []*kind.Kind{scripts.Kind()}})
	require.NoError(t, err)
	ctx, cancel := context.WithCancel(t.Context())
	var running sync.WaitGroup
	defer running.Wait()
	defer cancel()
	running.Go(func() { _ = server.Run(ctx) })
	require.NoError(t, server.Ready(ctx))
	admin := authn.Func(func(*http.Request) (authn.User, bool, error) {
		return authn.User{Name: "admin", Groups: []string{authn.GroupMasters, authn.GroupAuthenticated}}, true, nil
	})
	h, err := wire.New(wire.Config{Kinds: server.Kinds(), Client: server.Client, Authenticator: admin})
	require.NoError(t, err)
	send := func(method, path, body string) string {
		r, w := httptest.NewRequest(method, path, strings.NewReader(body)), httptest.NewRecorder()
		r.Header.Set("Content-Type", "application/json")
		h.ServeHTTP(w, r)
		return w.Body.String()
	}

	const path, body = "/apis/example.com/v1/scripts", `{"metadata":{"name":"a"},"spec":{"args":[]}}`
	require.Contains(t, send(http.MethodPost, path, body), `"spec":{"args":["run"]}`)
	require.Contains(t, send(http.MethodGet, path+"/a", ""), `"spec":{"args":["run"]}`)
}
