package wire_test

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"runtime/debug"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/wire"
)

// smallHandler returns a handler of a process that may use 512 MiB. The header Authorization names the user.
func smallHandler(t *testing.T, f *fake) *wire.Handler {
	defer debug.SetMemoryLimit(debug.SetMemoryLimit(512 << 20))
	return handler(t, f, func(c *wire.Config) {
		c.Authenticator = authn.Func(func(r *http.Request) (authn.User, bool, error) {
			if name := r.Header.Get("Authorization"); name != "" {
				return authn.Authenticated(authn.User{Name: name}), true, nil
			}
			return admin, true, nil
		})
	})
}

func configMapOf(bytes int) string {
	return `{"metadata":{"name":"a"},"data":{"a":"` + strings.Repeat("x", bytes) + `"}}`
}

func TestSlowUploadsTakeOnlyTheirShare(t *testing.T) {
	const path = "/api/v1/namespaces/a/configmaps"
	synctest.Test(t, func(t *testing.T) {
		h := smallHandler(t, &fake{})
		stalled, end := io.Pipe()
		var wg sync.WaitGroup
		var rejected atomic.Int64
		for i := range 50 {
			wg.Go(func() {
				r := httptest.NewRequest(http.MethodPost, path, stalled)
				r.ContentLength = 3 << 20
				r.Header.Set("Authorization", authn.ServiceAccount("tenant", fmt.Sprint("account-", i)))
				w := httptest.NewRecorder()
				if h.ServeHTTP(w, r); w.Code == http.StatusTooManyRequests && w.Header().Get("Retry-After") != "" {
					rejected.Add(1)
				}
			})
		}
		synctest.Wait()
		begun := time.Now()
		for user, size := range map[string]int{"": 1 << 20, "ann": 1 << 20, authn.ServiceAccount("tenant", "heartbeat"): 100} {
			require.Equal(t, http.StatusCreated, ask(h, http.MethodPost, path, configMapOf(size), "Authorization: "+user).Code, user)
		}
		require.Zero(t, time.Since(begun))
		time.Sleep(16 * time.Second)
		require.EqualValues(t, 48, rejected.Load(), "two bodies fit into a quarter of 32 MiB")
		require.NoError(t, end.Close())
		wg.Wait()
	})
}

func TestCostlyBodiesTakeTurns(t *testing.T) {
	body := `{"metadata":{"name":"a"},"spec":{"containers":[` + strings.Repeat("{},", 4000) + `{}]}}`
	synctest.Test(t, func(t *testing.T) {
		var now, overlaps atomic.Int64
		h := smallHandler(t, &fake{do: func(_ context.Context, r *client.Request) (*client.Response, error) {
			overlaps.Add(now.Add(1) - 1)
			time.Sleep(time.Second)
			now.Add(-1)
			return &client.Response{Object: pod("a", r.Object.GetName())}, nil
		}})
		var wg sync.WaitGroup
		codes := make([]int, 10)
		for i := range codes {
			wg.Go(func() {
				codes[i] = ask(h, http.MethodPost, "/api/v1/namespaces/a/pods", body, "Authorization: joe").Code
			})
		}
		wg.Wait()
		require.Zero(t, overlaps.Load(), "each costs more than a user's share")
		for _, code := range codes {
			require.Equal(t, http.StatusCreated, code)
		}
	})
}

func TestBodiesOfUnknownLength(t *testing.T) {
	for size, want := range map[int]int{10: 201, 5000: 201, 100_000: 201, 3 << 20: 413} {
		r := httptest.NewRequest(http.MethodPost, "/api/v1/namespaces/a/configmaps", io.MultiReader(strings.NewReader(configMapOf(size))))
		w := httptest.NewRecorder()
		smallHandler(t, &fake{}).ServeHTTP(w, r)
		require.Equal(t, want, w.Code, size)
	}
}
