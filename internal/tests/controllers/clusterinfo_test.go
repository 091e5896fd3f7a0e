package controllers_test

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller/clusterinfo"
	"github.com/keelson-dev/keelson/controller/controllertest"
)

// TestClusterInfoSignatures signs with a token for an hour. The expected signature comes from ComputeDetachedSignature of
// k8s.io/cluster-bootstrap v0.37.1, with which kubeadm join compares it.
func TestClusterInfoSignatures(t *testing.T) {
	const want = "eyJhbGciOiJIUzI1NiIsImtpZCI6ImFiY2RlZiJ9..vgZt63Bm8_mtlugIzl_xRKw3sQmlhdvxa45BKttae8Q"
	synctest.Test(t, func(t *testing.T) {
		cp := controllertest.New(t)
		require.NoError(t, clusterinfo.New(cp.Manager))
		cp.Start()
		token := func(id, more string) {
			cp.Apply(fmt.Sprintf("apiVersion: v1\nkind: Secret\nmetadata: {name: bootstrap-token-%s, namespace: kube-system}\ntype: bootstrap.kubernetes.io/token\n"+
				"stringData: {token-id: %s, token-secret: 0123456789abcdef, %s}", id, id, more))
		}
		token("abcdef", `usage-bootstrap-signing: "true", expiration: `+time.Now().Add(time.Hour).Format(time.RFC3339))
		token("endles", `usage-bootstrap-signing: "true"`)
		token("silent", `usage-bootstrap-authentication: "true"`)
		cp.Apply("apiVersion: v1\nkind: Namespace\nmetadata: {name: kube-public}\n---\napiVersion: v1\nkind: ConfigMap\nmetadata: {name: cluster-info, namespace: kube-public}\ndata: {kubeconfig: the cluster, jws-kubeconfig-gone00: old, more: kept}")
		cp.Idle()
		data := func() map[string]string {
			return controllertest.Get(cp, kind.ConfigMap, "kube-public", "cluster-info").Data
		}
		require.Equal(t, want, data()["jws-kubeconfig-abcdef"])
		require.Len(t, data(), 4)
		require.Contains(t, data(), "jws-kubeconfig-endles")

		time.Sleep(time.Hour)
		cp.Idle()
		require.Len(t, data(), 3)
		require.NotContains(t, data(), "jws-kubeconfig-abcdef")
		require.Equal(t, "kept", data()["more"])
	})
}
