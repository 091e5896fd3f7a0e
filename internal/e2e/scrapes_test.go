package e2e_test

import (
	"io"
	"net"
	"net/http"
	"strconv"
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"github.com/keelson-dev/keelson"
	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/runtime/runtimetest"
)

// TestMetricsOfNodes reads them as Prometheus does: from the node itself, with a token.
func TestMetricsOfNodes(t *testing.T) {
	cluster := start(t, keelson.Config{
		Listen: "127.0.0.1:0", Tokens: map[string]authn.User{"reader": {Name: "prometheus"}, "other": {Name: "other"}},
		Nodes: []keelson.NodeConfig{{Name: "n", Runtime: runtimetest.New(runtimetest.Config{})}},
	})
	cfg, err := cluster.Kubeconfig(t.Context())
	require.NoError(t, err)
	_, err = client.Apply(t.Context(), cluster.Client(), cluster.Kinds(), []byte(`
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {name: prometheus}
rules: [{apiGroups: [""], resources: [nodes/metrics], verbs: [get]}]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: {name: prometheus}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: prometheus}
subjects: [{apiGroup: rbac.authorization.k8s.io, kind: User, name: prometheus}]
`))
	require.NoError(t, err)
	defer joined(t, joinable(t, cluster, "j"))()
	for _, name := range []string{"n", "j"} {
		t.Run(name, func(t *testing.T) { scrape(t, cluster, cfg.CAData, name) })
	}
}

func scrape(t *testing.T, cluster *keelson.Cluster, ca []byte, name string) {
	w, err := client.For(cluster.Client(), kind.Node).Watch(t.Context(), client.FromRevision(0))
	require.NoError(t, err)
	defer w.Close()
	var at string
	for at == "" {
		e, err := w.Next(t.Context())
		require.NoError(t, err)
		if n, ok := e.Object.(*corev1.Node); ok && n.Name == name && n.Status.DaemonEndpoints.KubeletEndpoint.Port != 0 {
			at = "https://" + net.JoinHostPort(n.Status.Addresses[0].Address, strconv.Itoa(int(n.Status.DaemonEndpoints.KubeletEndpoint.Port)))
		}
	}
	hc := trusting(t, ca)
	hc.Transport.(*http.Transport).TLSClientConfig.ServerName = name
	for _, tc := range []struct {
		path, token string
		code        int
		body        string
	}{
		{"/metrics/resource", "reader", http.StatusOK, "node_cpu_usage_seconds_total"},
		{"/metrics/cadvisor", "reader", http.StatusOK, "machine_memory_bytes"},
		{"/metrics", "reader", http.StatusOK, `kubelet_node_name{node="` + name + `"} 1`},
		{"/stats/summary", "reader", http.StatusForbidden, "may not get nodes/stats of node " + name},
		{"/metrics/resource", "other", http.StatusForbidden, "may not get nodes/metrics of node " + name},
		{"/metrics/resource", "wrong", http.StatusForbidden, "does not know the token"},
		{"/metrics/resource", "", http.StatusForbidden, "only the API server"},
		{"/pods", "reader", http.StatusForbidden, "only the API server"},
		{"/exec/default/web/main?command=id&output=1", "reader", http.StatusForbidden, "only the API server"},
	} {
		r, err := http.NewRequestWithContext(t.Context(), http.MethodGet, at+tc.path, nil)
		require.NoError(t, err)
		if tc.token != "" {
			r.Header.Set("Authorization", "Bearer "+tc.token)
		}
		answer, err := hc.Do(r)
		require.NoError(t, err)
		body, err := io.ReadAll(answer.Body)
		require.NoError(t, err)
		require.NoError(t, answer.Body.Close())
		require.Equal(t, tc.code, answer.StatusCode, "%s %s: %s", tc.path, tc.token, body)
		require.Contains(t, string(body), tc.body)
	}
}
