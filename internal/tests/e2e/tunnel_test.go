package e2e_test

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/url"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson"
	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/internal/conn/memnet"
	"github.com/keelson-dev/keelson/internal/conn/spdyclient"
	"github.com/keelson-dev/keelson/runtime/runtimetest"
)

func TestNodeWithoutAnInboundPort(t *testing.T) {
	t.Run("through another member", func(t *testing.T) {
		clusters, stops := startMembers(t, func(string) keelson.Config { return keelson.Config{Listen: "127.0.0.1:0"} })
		for _, stop := range stops {
			defer stop()
		}
		requireTunnel(t, clusters["a"], clusters["b"])
	})
	t.Run("with Config.Listener", func(t *testing.T) {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		require.NoError(t, err)
		cluster := start(t, keelson.Config{Listener: l})
		requireTunnel(t, cluster, cluster)
	})
}

// requireTunnel joins a node that has no socket to one member, and uses logs, exec and port-forward through via.
func requireTunnel(t *testing.T, member, via *keelson.Cluster) {
	cfg := joinable(t, member, "hidden")
	server, err := url.Parse(member.URL())
	require.NoError(t, err)
	cfg.Node.Kubelet.Address, cfg.Listener = "127.0.0.2", memnet.Listen("127.0.0.2:"+server.Port()) // a port that is ours
	cfg.Node.Runtime = runtimetest.New(runtimetest.Config{
		Behave: func(runtimetest.Process) runtimetest.Behavior { return runtimetest.Behavior{Stdout: "hello\n"} },
		Forward: func(_ context.Context, _ string, port int32, stream io.ReadWriteCloser) error {
			fmt.Fprint(stream, "port ", port)
			return stream.Close()
		},
	})
	defer joined(t, cfg)()
	api := httptest.NewServer(via.HandlerFor(authn.System("admin")))
	defer api.Close()
	require.Eventually(t, func() bool {
		resp, err := api.Client().Get(api.URL + "/api/v1/nodes/hidden/proxy/healthz")
		return err == nil && resp.Body.Close() == nil && resp.StatusCode == http.StatusOK
	}, time.Minute, 50*time.Millisecond)
	runsPod(t, via, "hidden", "web")

	req, err := http.NewRequestWithContext(t.Context(), http.MethodPost, api.URL+"/api/v1/namespaces/default/pods/web/portforward", nil)
	require.NoError(t, err)
	var got bytes.Buffer
	header := http.Header{"Port": {"80"}, "Requestid": {"0"}}
	streams := []spdyclient.Stream{{Type: "error", Header: header}, {Type: "data", Header: header, To: &got}}
	require.NoError(t, spdyclient.Join(api.Client(), req, "portforward.k8s.io", streams...))
	require.Equal(t, "port 80", got.String())
}
