package e2e_test

import (
	"context"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	storagev1 "k8s.io/api/storage/v1"

	"github.com/keelson-dev/keelson"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller/volumedriver"
	"github.com/keelson-dev/keelson/kubelet/csi"
	"github.com/keelson-dev/keelson/kubelet/csi/csitest"
	"github.com/keelson-dev/keelson/runtime/cri"
	"github.com/keelson-dev/keelson/runtime/runtimetest"
)

// withDisks configures a cluster with a storage driver in the same process.
func withDisks(disks *csitest.Storage) keelson.Config {
	return keelson.Config{
		Nodes: []keelson.NodeConfig{{Name: "rack-1", Runtime: runtimetest.New(runtimetest.Config{})}},
		CSIDrivers: []keelson.CSIDriver{{
			Config: volumedriver.Config{Name: csitest.Name, Controller: disks},
			Node:   func(name string) csi.Driver { return csitest.Driver{Storage: disks, Node: disks.Node(name, nil)} },
		}},
	}
}

// TestStorageDriver creates a claim and a pod that mounts its volume, and removes them again.
func TestStorageDriver(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disks := csitest.New(csitest.Config{Dir: t.TempDir(), Links: true})
		cluster := start(t, withDisks(disks))
		ctx, c := t.Context(), cluster.Client()
		_, err := client.Apply(ctx, c, cluster.Kinds(), []byte(`
{apiVersion: storage.k8s.io/v1, kind: StorageClass, metadata: {name: disks}, provisioner: `+csitest.Name+`, volumeBindingMode: WaitForFirstConsumer}
---
{apiVersion: v1, kind: PersistentVolumeClaim, metadata: {name: data}, spec: {storageClassName: disks, accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}}
---
{apiVersion: v1, kind: Pod, metadata: {name: web}, spec: {containers: [{name: c, image: i, volumeMounts: [{name: v, mountPath: /data}]}], volumes: [{name: v, persistentVolumeClaim: {claimName: data}}]}}`))
		require.NoError(t, err)
		<-time.After(time.Minute)
		pod, err := client.For(c, kind.Pod).Get(ctx, "default", "web")
		require.NoError(t, err)
		require.Equal(t, corev1.PodRunning, pod.Status.Phase)
		require.Len(t, disks.Volumes(), 1)
		require.Equal(t, []string{"rack-1"}, disks.Attached(disks.Volumes()[0]))

		require.NoError(t, client.For(c, kind.Pod).Delete(ctx, "default", "web"))
		require.NoError(t, client.For(c, kind.PersistentVolumeClaim).Delete(ctx, "default", "data"))
		<-time.After(time.Minute)
		require.Empty(t, disks.Volumes())
		require.Empty(t, disks.Torn())
		left, err := client.For(c, kind.VolumeAttachment).List(ctx)
		require.NoError(t, err)
		require.Equal(t, []*storagev1.VolumeAttachment{}, append([]*storagev1.VolumeAttachment{}, left.Items...))
	})
}

func TestStorageDriversAreChecked(t *testing.T) {
	disks := csitest.New(csitest.Config{})
	twice := keelson.CSIDriver{Config: volumedriver.Config{Name: csitest.Name, Controller: disks}}
	for want, drivers := range map[string][]keelson.CSIDriver{
		"CSIDrivers[0]: volumedriver: Config.Name":                 {{Config: volumedriver.Config{Controller: disks}}},
		`CSIDrivers[1]: name "csitest.example.com" is given twice`: {twice, twice},
	} {
		_, err := keelson.New(keelson.Config{CSIDrivers: drivers})
		require.ErrorContains(t, err, want)
	}
}

// TestStorageDriverOnContainerd lets a container that runs as another user write to a volume that is really mounted. See
// TestPodsOnContainerd.
func TestStorageDriverOnContainerd(t *testing.T) {
	endpoint := runtimeEndpoint(t)
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	containers, err := cri.Dial(ctx, endpoint, cri.Config{SharedMachine: true})
	require.NoError(t, err)
	defer func() { require.NoError(t, containers.Close(context.Background())) }()
	disks := csitest.New(csitest.Config{Dir: t.TempDir()})
	config := withDisks(disks)
	config.Nodes[0].Runtime, config.Nodes[0].Kubelet.CgroupDriver, config.StopPods = containers, "cgroupfs", true
	cluster, stop := startStoppable(t, config)
	defer stop()
	_, err = client.Apply(ctx, cluster.Client(), cluster.Kinds(), []byte(`
{apiVersion: storage.k8s.io/v1, kind: StorageClass, metadata: {name: disks}, provisioner: `+csitest.Name+`, parameters: {csi.storage.k8s.io/fstype: ext4}}
---
{apiVersion: v1, kind: PersistentVolumeClaim, metadata: {name: data, namespace: default}, spec: {storageClassName: disks, accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}}
---
apiVersion: v1
kind: Pod
metadata: {name: writer, namespace: default}
spec:
  restartPolicy: Never
  securityContext: {runAsUser: 1000, fsGroup: 2000}
  volumes: [{name: data, persistentVolumeClaim: {claimName: data}}]
  containers:
  - name: main
    image: example.com/busybox:1
    command: [sh, -c, "(echo kept > /data/file; cp /data/file /part/; stat -c '%g' /data/file /part/file) > /dev/termination-log 2>&1"]
    volumeMounts: [{name: data, mountPath: /data}, {name: data, mountPath: /part, subPath: a/b}]
`))
	require.NoError(t, err)
	var last *corev1.Pod
	require.Eventually(t, func() bool {
		last, err = client.For(cluster.Client(), kind.Pod).Get(ctx, "default", "writer")
		require.NoError(t, err)
		return last.Status.Phase == corev1.PodSucceeded || last.Status.Phase == corev1.PodFailed
	}, time.Minute, 100*time.Millisecond)
	require.Equal(t, "2000\n2000\n", last.Status.ContainerStatuses[0].State.Terminated.Message)
	text, err := os.ReadFile(filepath.Join(disks.Data(disks.Volumes()[0]), "a/b/file"))
	require.NoError(t, err)
	require.Equal(t, "kept\n", string(text))
	require.Eventually(t, func() bool { return len(disks.Attached(disks.Volumes()[0])) == 0 }, time.Minute, 100*time.Millisecond, "the pod has ended")
	require.Empty(t, disks.Torn())
}
