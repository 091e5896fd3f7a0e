package kubelet_test

import (
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller/controllertest"
	"github.com/keelson-dev/keelson/runtime/runtimetest"
)

func TestVolumesAreRefreshedIndependently(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNode(t, runtimetest.New(runtimetest.Config{}))
		n.cp.Apply("{apiVersion: v1, kind: ConfigMap, metadata: {name: gone}, data: {k: last}}")
		n.cp.Apply("{apiVersion: v1, kind: ConfigMap, metadata: {name: later}, data: {k: old}}")
		pod := n.run(podOf("web", "volumes: [{name: gone, configMap: {name: gone}}, {name: later, configMap: {name: later}}]\n"+serving))
		n.wait("web", ready)
		read := func(volume string) string {
			data, err := os.ReadFile(filepath.Join(n.root, "pods", string(pod.UID), "volumes", volume, "k"))
			require.NoError(t, err)
			return string(data)
		}
		controllertest.Delete(n.cp, kind.ConfigMap, "default", "gone")
		<-time.After(10 * time.Minute)
		controllertest.Mutate(n.cp, kind.ConfigMap, "default", "later", func(c *corev1.ConfigMap) { c.Data["k"] = "new" })
		<-time.After(5 * time.Second)
		require.Equal(t, "new", read("later"))
		require.Equal(t, "last", read("gone"))
		require.Contains(t, said(n), `volume "gone"`)
	})
}

func TestChangeDuringVolumeSetupIsNotLost(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNode(t, runtimetest.New(runtimetest.Config{}))
		n.cp.Apply("{apiVersion: v1, kind: ServiceAccount, metadata: {name: web}}")
		n.cp.Apply("{apiVersion: v1, kind: ConfigMap, metadata: {name: config}, data: {k: old}}")
		n.cp.Faults.Inject(controllertest.Fault{Verb: client.Create, Subresource: "token", Delay: 4 * time.Second})
		pod := n.run(podOf("web", `serviceAccountName: web
volumes: [{name: config, configMap: {name: config}}, {name: slow, projected: {sources: [{serviceAccountToken: {path: token}}]}}]
`+serving))
		read := func() string {
			data, err := os.ReadFile(filepath.Join(n.root, "pods", string(pod.UID), "volumes", "config", "k"))
			require.NoError(t, err)
			return string(data)
		}
		<-time.After(2 * time.Second)
		require.Equal(t, "old", read())
		require.Empty(t, n.processes("web"), "the pod still waits for its token")
		controllertest.Mutate(n.cp, kind.ConfigMap, "default", "config", func(c *corev1.ConfigMap) { c.Data["k"] = "new" })
		<-time.After(time.Minute)
		require.Equal(t, "new", read())
	})
}
