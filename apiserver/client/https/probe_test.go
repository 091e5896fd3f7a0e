package https_test

import (
	"fmt"
	"net/http"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/client/https"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/conn/memnet"
	"github.com/keelson-dev/keelson/internal/conn/urgent"
	"github.com/keelson-dev/keelson/internal/rungroup"
)

// stalls is how long each host responds to nothing.
type stalls map[string]time.Duration

// client returns a client of the hosts a, b and c, and the number of its probes.
func (s stalls) client(t *testing.T) (*https.Client, *atomic.Int64) {
	began, probes := time.Now(), new(atomic.Int64)
	server := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/livez" {
			probes.Add(1)
		}
		rungroup.Sleep(r.Context(), s[r.Host]-time.Since(began))
		w.Header().Set("Content-Type", "application/json")
		_, _ = fmt.Fprint(w, `{"apiVersion": "v1", "kind": "Node"}`)
	})}
	listener := memnet.Listen("server")
	go func() { _ = server.Serve(listener) }()
	t.Cleanup(func() { _ = server.Close() })
	c, err := https.New(https.Config{Server: "http://a:80", Servers: []string{"http://b:80", "http://c:80"}, Dial: listener.DialContext})
	require.NoError(t, err)
	return c, probes
}

func TestUrgentRequestsMoveOnlyToAServerThatResponds(t *testing.T) {
	for name, c := range map[string]struct {
		stalls    stalls
		ordinary  bool
		server    string
		takes     time.Duration
		maxProbes int64
	}{
		"none stalls":          {server: "a"},
		"a short stall":        {stalls: stalls{"a:80": 5 * time.Second}, server: "a", takes: 5 * time.Second, maxProbes: 1},
		"two are frozen":       {stalls: stalls{"a:80": time.Hour, "b:80": time.Hour}, server: "c", takes: 6 * time.Second, maxProbes: 3},
		"no request is urgent": {stalls: stalls{"a:80": time.Minute}, ordinary: true, server: "a", takes: time.Minute},
		"the only live one stalls": {
			stalls: stalls{"a:80": 7 * time.Second, "b:80": time.Hour, "c:80": time.Hour}, server: "a", takes: 7 * time.Second, maxProbes: 3,
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				remote, probes := c.stalls.client(t)
				ctx, began, results := t.Context(), time.Now(), make(chan error, 20)
				if !c.ordinary {
					ctx = urgent.Mark(ctx)
				}
				for range cap(results) {
					go func() {
						_, err := client.For(remote, kind.Node).Get(ctx, "", "any")
						results <- err
					}()
				}
				for range cap(results) {
					require.NoError(t, <-results)
				}
				require.Equal(t, c.takes, time.Since(began))
				time.Sleep(time.Minute)
				require.Equal(t, "http://"+c.server+":80", remote.Server())
				require.LessOrEqual(t, probes.Load(), c.maxProbes, "requests share probes, which end with them")
			})
		})
	}
}
