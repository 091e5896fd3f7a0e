package apiserver_test

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/apiserver"
	"github.com/keelson-dev/keelson/apiserver/admission"
	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/flow"
	"github.com/keelson-dev/keelson/apiserver/kind"
)

// TestOverload asks fifty times as much of a server as it can do, by writes that hang. Nodes and administrators are served all the
// while; of the rest each request gets an answer, 201, 429 or 504, and what was not acknowledged is not there.
func TestOverload(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const seats = 40
		s, c := start(t, func(cfg *apiserver.Config) {
			cfg.Gate = flow.New(flow.Config{Seats: seats})
			cfg.Authenticator = authn.Tokens(map[string]authn.User{
				"alice": {Name: "alice"}, "bob": {Name: "bob"}, "node": {Name: "system:node:a", Groups: []string{authn.GroupNodes}}, "root": {Name: "root", Groups: []string{authn.GroupMasters}},
			})
			cfg.Admission = []admission.Plugin{{Name: "slow", Validate: func(ctx context.Context, r *admission.Request) error {
				took := 10 * time.Second
				switch {
				case r.User.Name == "bob":
					took = 2 * time.Minute
				case r.User.Name != "alice":
					return nil
				}
				select {
				case <-time.After(took):
					return nil
				case <-ctx.Done():
					return ctx.Err()
				}
			}}}
		})
		do := func(token, method, path, body string) *httptest.ResponseRecorder {
			r := httptest.NewRequest(method, path, strings.NewReader(body)).WithContext(t.Context())
			if token != "" {
				r.Header.Set("Authorization", "Bearer "+token)
			}
			r.Header.Set("Content-Type", "application/json")
			w := httptest.NewRecorder()
			s.ServeHTTP(w, r)
			return w
		}
		const maps = "/api/v1/namespaces/default/configmaps"
		create := func(token, name string) *httptest.ResponseRecorder {
			return do(token, http.MethodPost, maps, fmt.Sprintf(`{"apiVersion":"v1","kind":"ConfigMap","metadata":{"name":%q}}`, name))
		}
		codes := map[int]int{}
		created := map[string]bool{}
		var mu sync.Mutex
		var wg sync.WaitGroup
		for i := range 50 * seats {
			wg.Go(func() {
				token := []string{"alice", "bob"}[i%2]
				name := fmt.Sprint(token, i)
				w := create(token, name)
				mu.Lock()
				defer mu.Unlock()
				if codes[w.Code]++; w.Code == http.StatusTooManyRequests && w.Header().Get("Retry-After") == "" {
					t.Errorf("a refusal does not say when to come back: %s", w.Body)
				}
				created[name] = w.Code == http.StatusCreated
			})
		}
		for i := range 20 {
			begun := time.Now()
			require.Equal(t, http.StatusOK, do("node", http.MethodGet, maps, "").Code)
			require.Equal(t, http.StatusCreated, create("root", fmt.Sprint("root", i)).Code)
			require.Equal(t, http.StatusOK, do("", http.MethodGet, "/readyz", "").Code)
			require.Zero(t, time.Since(begun), "the system's own requests don't wait")
			time.Sleep(time.Second)
		}
		wg.Wait()
		require.Positive(t, codes[http.StatusCreated])
		require.Positive(t, codes[http.StatusGatewayTimeout], "bob's requests take too long")
		require.Greater(t, codes[http.StatusTooManyRequests], 30*seats)
		require.Equal(t, 50*seats, codes[http.StatusCreated]+codes[http.StatusGatewayTimeout]+codes[http.StatusTooManyRequests], "%v", codes)
		for _, code := range []int{http.StatusTooManyRequests, http.StatusGatewayTimeout} {
			series := fmt.Sprintf(`apiserver_request_terminations_total{code="%d",.*resource="configmaps".*} %d\n`, code, codes[code])
			require.Regexp(t, series, do("root", http.MethodGet, "/metrics", "").Body.String())
		}
		page, err := client.For(c, kind.ConfigMap).List(t.Context(), client.InNamespace("default"))
		require.NoError(t, err)
		there := 0
		for _, m := range page.Items {
			if !strings.HasPrefix(m.Name, "root") {
				require.True(t, created[m.Name], m.Name)
				there++
			}
		}
		require.Equal(t, codes[http.StatusCreated], there)
		require.Equal(t, http.StatusBadRequest, do("root", http.MethodGet, maps+"?timeout=soon", "").Code)
		require.Equal(t, http.StatusOK, do("root", http.MethodGet, maps+"?timeout=20s", "").Code)
	})
}
