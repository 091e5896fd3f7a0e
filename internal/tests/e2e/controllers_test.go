package e2e_test

import (
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

	"github.com/keelson-dev/keelson"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/runtime/runtimetest"
)

// TestStatefulSetKeepsItsData follows the life cycle of a StatefulSet with a volume: its pod returns to the node that has its data, and the
// data is deleted with the claim.
func TestStatefulSetKeepsItsData(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		runtimes := map[string]*runtimetest.Runtime{"node-a": talkative(), "node-b": talkative()}
		cluster := start(t, keelson.Config{Nodes: []keelson.NodeConfig{{Name: "node-a", Runtime: runtimes["node-a"]}, {Name: "node-b", Runtime: runtimes["node-b"]}}})
		c := cluster.Client()
		_, err := client.Apply(t.Context(), c, cluster.Kinds(), []byte(`
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: db}
spec:
  selector: {matchLabels: {app: db}}
  template:
    metadata: {labels: {app: db}}
    spec: {containers: [{name: db, image: db, volumeMounts: [{name: data, mountPath: /data}]}]}
  volumeClaimTemplates: [{metadata: {name: data}, spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}}]`))
		require.NoError(t, err)
		waitReady(t, c, "db-0")

		pods, claims, volumes := client.For(c, kind.Pod), client.For(c, kind.PersistentVolumeClaim), client.For(c, kind.PersistentVolume)
		first, err := pods.Get(t.Context(), "default", "db-0")
		require.NoError(t, err)
		dir := mounted(t, runtimes[first.Spec.NodeName], first, "/data")
		require.NoError(t, os.WriteFile(filepath.Join(dir, "row"), []byte("1"), 0o600))
		claim, err := claims.Get(t.Context(), "default", "data-db-0")
		require.NoError(t, err)
		require.Equal(t, corev1.ClaimBound, claim.Status.Phase)
		require.Equal(t, "standard", *claim.Spec.StorageClassName)

		// Only the other node is schedulable now, but the pod still waits for its data.
		cordon := func(yes bool) {
			_, err := client.For(c, kind.Node).Mutate(t.Context(), "", first.Spec.NodeName, func(n *corev1.Node) error { n.Spec.Unschedulable = yes; return nil })
			require.NoError(t, err)
			synctest.Wait() // until the scheduler has seen that
		}
		cordon(true)
		require.NoError(t, pods.Delete(t.Context(), "default", "db-0"))
		<-time.After(time.Minute)
		waits, err := pods.Get(t.Context(), "default", "db-0")
		require.NoError(t, err)
		require.Empty(t, waits.Spec.NodeName)
		cordon(false)
		waitReady(t, c, "db-0")
		second, err := pods.Get(t.Context(), "default", "db-0")
		require.NoError(t, err)
		require.NotEqual(t, first.UID, second.UID)
		require.Equal(t, first.Spec.NodeName, second.Spec.NodeName)
		require.Equal(t, dir, mounted(t, runtimes[second.Spec.NodeName], second, "/data"))
		require.FileExists(t, filepath.Join(dir, "row"))

		require.NoError(t, client.For(c, kind.StatefulSet).Delete(t.Context(), "default", "db"))
		require.NoError(t, claims.Delete(t.Context(), "default", "data-db-0"))
		<-time.After(time.Minute)
		_, err = volumes.Get(t.Context(), "", claim.Spec.VolumeName)
		require.True(t, apierrors.IsNotFound(err), "%v", err)
		require.NoDirExists(t, dir)
	})
}

// mounted returns the node's directory that a pod's container has mounted at a path.
func mounted(t *testing.T, rt *runtimetest.Runtime, pod *corev1.Pod, at string) string {
	containers, err := rt.ListContainers(t.Context(), &runtimeapi.ContainerFilter{LabelSelector: map[string]string{"io.kubernetes.pod.uid": string(pod.UID)}})
	require.NoError(t, err)
	require.Len(t, containers, 1)
	st, err := rt.ContainerStatus(t.Context(), containers[0].Id, false)
	require.NoError(t, err)
	for _, m := range st.Status.Mounts {
		if m.ContainerPath == at {
			return m.HostPath
		}
	}
	require.Fail(t, "nothing is mounted there", at)
	return ""
}

// TestExplainObject asks why a Deployment has no running pods.
func TestExplainObject(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := start(t, keelson.Config{})
		made, err := client.Apply(t.Context(), cluster.Client(), cluster.Kinds(), []byte(`
apiVersion: apps/v1
kind: Deployment
metadata: {name: web}
spec:
  selector: {matchLabels: {app: web}}
  template: {metadata: {labels: {app: web}}, spec: {containers: [{name: web, image: web}]}}`))
		require.NoError(t, err)
		<-time.After(10 * time.Second)
		why, err := cluster.ExplainObject(t.Context(), made[0])
		require.NoError(t, err)
		require.Len(t, why, 2, "%s", why)
		require.Equal(t, "deployment: 0 of 1 pods are available", why[0].Controller+": "+why[0].Message)
		require.Regexp(t, `^replicaset default/web-\w+ at .*: 1 of 1 pods not ready; web-\w+-\w+ has no node: Unschedulable: .*node`, why[1].String())

		pods, err := client.For(cluster.Client(), kind.Pod).List(t.Context(), client.InNamespace("default"))
		require.NoError(t, err)
		why, err = cluster.ExplainObject(t.Context(), pods.Items[0])
		require.NoError(t, err)
		require.Regexp(t, `^scheduler default/web-\w+-\w+: has no node: Unschedulable: .*node`, why.String())
	})
}
