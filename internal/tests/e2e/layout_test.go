package e2e_test

import (
	"fmt"
	"net"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"github.com/keelson-dev/keelson"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/conn/memnet"
	"github.com/keelson-dev/keelson/internal/node/volumemount"
	"github.com/keelson-dev/keelson/internal/tests/testenv"
	"github.com/keelson-dev/keelson/kubelet"
	"github.com/keelson-dev/keelson/runtime/runtimetest"
)

// standardBelow turns on the standard layout with machine in the place of the root directory.
func standardBelow(t *testing.T, machine string, c *kubelet.Config) {
	c.StandardLayout = true
	c.Root, c.PodLogsDir, c.LogLinks = machine+"/var/lib/kubelet", machine+"/var/log/pods", machine+"/var/log/containers"
	t.Cleanup(func() { require.NoError(t, volumemount.Unmount(machine)) })
}

func podWithVolumes(name string) string {
	return fmt.Sprintf(`
{apiVersion: v1, kind: PersistentVolumeClaim, metadata: {name: %[1]s, namespace: default}, spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Mi}}}}
---
apiVersion: v1
kind: Pod
metadata: {name: %[1]s, namespace: default}
spec:
  containers: [{name: c, image: any, volumeMounts: [{name: scratch, mountPath: /scratch}, {name: data, mountPath: /data}]}]
  volumes: [{name: scratch, emptyDir: {}}, {name: data, persistentVolumeClaim: {claimName: %[1]s}}]`, name)
}

func oneMatch(t *testing.T, pattern string) string {
	t.Helper()
	found, err := filepath.Glob(pattern)
	require.NoError(t, err)
	require.Len(t, found, 1, pattern)
	return found[0]
}

func TestNodeKeepsItsLayout(t *testing.T) {
	testenv.Long(t)
	for name, standard := range map[string]bool{"standard": true, "private": false} {
		t.Run(name, func(t *testing.T) {
			machine, nodeDir := t.TempDir(), t.TempDir()
			synctest.Test(t, func(t *testing.T) {
				cluster, join := joinInMemory(t, "", nodeDir)
				rt := join.Node.Runtime.(*runtimetest.Runtime)
				run := func(ask bool) func() {
					cfg := join
					cfg.Listener = memnet.Listen("10.0.0.2:10250")
					standardBelow(t, machine, &cfg.Node.Kubelet)
					cfg.Node.Kubelet.StandardLayout = ask
					if !standard {
						cfg.Node.Kubelet.PodLogsDir = ""
					}
					return joined(t, cfg)
				}
				startPod := func(name string) *corev1.Pod {
					applyManifest(t, cluster, podWithVolumes(name))
					pod := waitPod(t.Context(), t, cluster.Client(), name, anyPod)
					claim, err := client.For(cluster.Client(), kind.PersistentVolumeClaim).Get(t.Context(), "default", name)
					require.NoError(t, err)
					require.NoError(t, os.WriteFile(mounted(t, rt, pod, "/data")+"/rows", nil, 0o600))
					uid, root, logs := string(pod.UID), nodeDir+"/nodes/rack-1/kubelet", nodeDir+"/nodes/rack-1/kubelet/logs"
					scratch := root + "/pods/" + uid + "/volumes/scratch"
					if standard {
						root, logs = machine+"/var/lib/kubelet", machine+"/var/log/pods"
						scratch = root + "/pods/" + uid + "/volumes/kubernetes.io~empty-dir/scratch"
						oneMatch(t, root+"/pods/"+uid+"/volumes/*/"+claim.Spec.VolumeName+"/mount/rows") // as Velero looks for it
						oneMatch(t, root+"/pods/"+uid+"/volumes/kubernetes.io~projected/kube-api-access-*/token")
					}
					require.Equal(t, scratch, mounted(t, rt, pod, "/scratch"))
					require.DirExists(t, root+"/plugins_registry")
					to, err := os.Readlink(oneMatch(t, machine+"/var/log/containers/"+name+"_default_c-*.log"))
					require.NoError(t, err)
					require.Equal(t, logs+"/default_"+name+"_"+uid+"/c/0.log", to)
					require.FileExists(t, to)
					return pod
				}
				stop := run(standard)
				defer func() { stop() }()
				first := startPod("first")
				data := mounted(t, rt, first, "/data")
				stop()

				stop = run(!standard)
				startPod("second")
				time.Sleep(time.Minute)
				require.Equal(t, data, mounted(t, rt, first, "/data"), "the same container runs")
				require.NoError(t, client.For(cluster.Client(), kind.Pod).Delete(t.Context(), "default", "first"))
				time.Sleep(time.Minute)
				require.FileExists(t, data+"/rows")
				oneMatch(t, machine+"/var/log/containers/*")
				oneMatch(t, filepath.Dir(filepath.Dir(data))+"/pods/*")
			})
		})
	}
}

func TestOneStandardLayoutPerMachine(t *testing.T) {
	testenv.Long(t)
	machine := t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		cluster, first := joinInMemory(t, "", t.TempDir())
		standardBelow(t, machine, &first.Node.Kubelet)
		first.Node.Kubelet.StandardLayout, first.Node.PreferStandardLayout = false, true
		first.Listener = memnet.Listen("10.0.0.2:10250")
		defer joined(t, first)()
		synctest.Wait()

		first.Node.Kubelet.StandardLayout, first.Node.PreferStandardLayout = true, false
		second := first
		second.DataDir, second.Node.Name, second.Listener = t.TempDir(), "rack-2", memnet.Listen("10.0.0.2:10251")
		_, err := keelson.Join(t.Context(), second)
		require.ErrorContains(t, err, "/var/lib/kubelet belongs to node rack-1; only one kubelet on a machine can have the standard layout")
		second.Node.Kubelet.StandardLayout, second.Node.PreferStandardLayout, second.Node.Kubelet.PodLogsDir = false, true, ""
		becomesReady(t, cluster, second)
		require.DirExists(t, second.DataDir+"/nodes/rack-2/kubelet")

		_, namesake := joinInMemory(t, "", t.TempDir())
		namesake.Node.Kubelet, namesake.Listener = first.Node.Kubelet, memnet.Listen("10.0.0.2:10253")
		_, err = keelson.Join(t.Context(), namesake)
		require.ErrorContains(t, err, "another kubelet is running")

		foreign := t.TempDir()
		require.NoError(t, os.MkdirAll(foreign+"/var/lib/kubelet/pods/uid", 0o700))
		third := first
		third.DataDir, third.Node.Name, third.Listener = t.TempDir(), "rack-3", memnet.Listen("10.0.0.2:10252")
		standardBelow(t, foreign, &third.Node.Kubelet)
		_, err = keelson.Join(t.Context(), third)
		require.ErrorContains(t, err, "holds the pods of another kubelet")
	})
}

func TestStandardPortIsTaken(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	defer func() { require.NoError(t, l.Close()) }()
	cluster := start(t, keelson.Config{Listen: "127.0.0.1:0"})
	cfg := keelson.NodeConfig{Name: "n", Runtime: talkative(), Kubelet: kubelet.Config{Port: int32(l.Addr().(*net.TCPAddr).Port)}}
	standardBelow(t, t.TempDir(), &cfg.Kubelet)
	_, err = cluster.NewNode(t.Context(), cfg)
	require.ErrorContains(t, err, "only one kubelet on a machine can have the standard layout")
	cfg.Kubelet.StandardLayout, cfg.PreferStandardLayout = false, true
	node, err := cluster.NewNode(t.Context(), cfg)
	require.NoError(t, err)
	require.NoError(t, node.Close())
	require.NoDirExists(t, cfg.Kubelet.Root)
}
