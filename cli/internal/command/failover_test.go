package command

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/apiserver/client/https"
	"github.com/keelson-dev/keelson/internal/conn/memnet"
	"github.com/keelson-dev/keelson/internal/node/nodebootstrap"
)

func serveMembers(w http.ResponseWriter, _ *http.Request) {
	w.Header().Set("Content-Type", "application/json")
	w.Header().Set("Connection", "close")
	w.Header().Set("Warning", `299 - "v1 Endpoints is deprecated"`)
	fmt.Fprint(w, `{"apiVersion": "v1", "kind": "Endpoints", "metadata": {"resourceVersion": "1"},
		"subsets": [{"addresses": [{"ip": "192.0.2.1"}, {"ip": "192.0.2.2"}], "ports": [{"port": 443}]}]}`)
}

func TestACommandDiscoversMembersUnlessItHasALoadBalancer(t *testing.T) {
	for first, moves := range map[string]bool{"192.0.2.1:443": true, "balancer:443": false} {
		synctest.Test(t, func(t *testing.T) {
			listener := memnet.Listen("members:443")
			server := &httptest.Server{Listener: listener, Config: &http.Server{Handler: http.HandlerFunc(serveMembers)}}
			server.StartTLS()
			defer server.Close()
			var down atomic.Bool
			dial := func(ctx context.Context, network, address string) (net.Conn, error) {
				if address == first && down.Load() {
					return nil, errors.New("it is down")
				}
				return listener.DialContext(ctx, network, "members:443")
			}
			cfg := https.Config{Server: "https://" + first, Insecure: true, Dial: dial}
			c, err := https.New(cfg)
			require.NoError(t, err)
			// The user has not asked for the Endpoints, and gets no warning about them.
			go (&remote{client: &warningClient{Client: c, note: t.Errorf}, config: cfg}).followMembers(t.Context())
			time.Sleep(5 * time.Second)
			down.Store(true)
			_, err = nodebootstrap.Servers(t.Context(), c)
			require.Equal(t, moves, err == nil, "%v", err)
		})
	}
}
