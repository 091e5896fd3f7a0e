package apiserver_test

import (
	"context"
	"io"
	"net/http"
	"runtime/debug"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"k8s.io/apimachinery/pkg/types"

	"github.com/keelson-dev/keelson/apiserver"
	"github.com/keelson-dev/keelson/apiserver/admission"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
)

// Each large write here exceeds its user's share, and takes a second. So the time shows how many have run at once.
func TestHandlersAreChargedToTheirCallers(t *testing.T) {
	large := `{"spec":[` + listOf(50_000, "0") + `]}`
	synctest.Test(t, func(t *testing.T) {
		var local client.Client
		patch := func(name, data string) *client.Request {
			return &client.Request{
				Verb: client.Patch, Kind: blobs.Kind(), Namespace: "default", Name: name, DryRun: true,
				PatchType: types.MergePatchType, PatchData: []byte(data),
			}
		}
		act := func(ctx context.Context, call kind.Call) (_ io.ReadCloser, err error) {
			switch call.Query.Get("do") {
			case "pass":
				_, err = local.Do(ctx, patch("a", string(call.Body)))
			case "twice":
				if _, err = local.Do(ctx, patch("a", large)); err == nil {
					_, err = local.Do(ctx, patch("b", large))
				}
			case "transact":
				_, err = local.(client.Transactor).Transact(ctx, patch("a", large), patch("b", large))
			case "wait":
				time.Sleep(30 * time.Second)
			}
			return nil, err
		}
		memory := debug.SetMemoryLimit(256 << 20)
		s, local := start(t, func(cfg *apiserver.Config) {
			cfg.Kinds = append(cfg.Kinds, blobs.With(kind.Strategy{Handlers: map[string]kind.Handler{"act": {Get: act, Post: act}}}).Kind())
			cfg.AllowAnonymous, cfg.DetectMutation = true, false
			cfg.Admission = append(cfg.Admission, admission.Plugin{Name: "slow", Validate: func(context.Context, *admission.Request) error {
				time.Sleep(time.Second)
				return nil
			}})
		})
		debug.SetMemoryLimit(memory)
		for _, name := range []string{"a", "b"} {
			require.Equal(t, http.StatusCreated, sendBody(s, "POST", blobsPath, "json", blobOf(name, "[]")).Code)
		}
		for _, c := range []struct {
			method, action, body string
			seconds              int
		}{
			{"POST", "pass", `{"spec":[1]}`, 1}, {"POST", "pass", large, 2}, {"POST", "twice", large, 4}, {"GET", "twice", "", 4},
			{"POST", "transact", large, 2}, {"POST", "wait", large, 32}, {"POST", "wait", "[not JSON", 30},
		} {
			began := time.Now()
			var callers sync.WaitGroup
			for range 2 {
				callers.Go(func() {
					w := sendBody(s, c.method, blobsPath+"/a/act?do="+c.action, "json", c.body)
					assert.Equal(t, http.StatusOK, w.Code, "%s: %s", c.action, w.Body)
				})
			}
			callers.Wait()
			assert.Equal(t, c.seconds, int(time.Since(began).Seconds()), "%s %s with %d bytes", c.method, c.action, len(c.body))
		}

		costly := `{"spec":[` + listOf(1_000_000, "{}") + `]}`
		handled := sendBody(s, "POST", blobsPath+"/a/act?do=pass", "json", costly)
		require.Equal(t, http.StatusBadRequest, handled.Code)
		require.Equal(t, sendBody(s, "PATCH", blobsPath+"/a", "merge-patch+json", costly).Body.String(), handled.Body.String())
	})
}
