package csi

import (
	"context"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/container-storage-interface/spec/lib/go/csi"
	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"

	"github.com/keelson-dev/keelson"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/compat/cluster"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/kubelet/csi/csitest"
	"github.com/keelson-dev/keelson/runtime/process"
)

const driver = "disks.example.com"

const wanted = "want a directory with the programs and manifests of github.com/kubernetes-csi that compat/csi/doc.go lists"

var controllerSidecars = []string{"csi-provisioner", "csi-attacher", "csi-resizer", "csi-snapshotter"}

const classes = `
{apiVersion: storage.k8s.io/v1, kind: CSIDriver, metadata: {name: ` + driver + `}, spec: {attachRequired: true}}
---
apiVersion: storage.k8s.io/v1
kind: StorageClass
metadata: {name: disks}
provisioner: ` + driver + `
volumeBindingMode: WaitForFirstConsumer
allowVolumeExpansion: true
`

const original = `
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: original}
spec: {storageClassName: disks, accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}
---
apiVersion: v1
kind: Pod
metadata: {name: writer}
spec:
  containers: [{name: c, image: i, command: [sh, -c, "echo kept > /data/file; exec sleep 1000"], volumeMounts: [{name: data, mountPath: /data}],
    readinessProbe: {periodSeconds: 1, exec: {command: [test, -s, /data/file]}}}]
  volumes: [{name: data, persistentVolumeClaim: {claimName: original}}]
`

const reader = `
apiVersion: v1
kind: Pod
metadata: {name: reader}
spec:
  containers: [{name: c, image: i, command: [sleep, "1000"], volumeMounts: [{name: data, mountPath: /data}],
    readinessProbe: {periodSeconds: 1, exec: {command: [grep, -x, kept, /data/file]}}}]
  volumes: [{name: data, persistentVolumeClaim: {claimName: restored}}]
`

// sidecar runs a binary of the CSI project with the service account and the permissions that the project gives it.
const sidecar = `
apiVersion: v1
kind: Pod
metadata: {name: %[1]s}
spec: {serviceAccountName: %[2]s, containers: [{name: c, image: "registry.k8s.io/sig-storage/%[1]s", args: [%[3]s]}]}
`

// TestSidecars creates a claim, a snapshot of it and a larger copy, and then deletes them all. The CSI project's sidecars do all the work
// for the driver, as pods with the project's own manifests. The package comment explains how to run it.
func TestSidecars(t *testing.T) {
	snapshot, err := os.ReadFile("testdata/snapshot.yaml")
	require.NoError(t, err)
	page, err := os.ReadFile("../../docs/volumes.md")
	require.NoError(t, err)
	require.Contains(t, string(page), string(snapshot))
	made := os.Getenv("CSI_SIDECARS")
	if made == "" {
		t.Skip("no CSI_SIDECARS: " + wanted)
	}
	require.True(t, filepath.IsAbs(made), "CSI_SIDECARS=%s: want an absolute path", made)
	for _, program := range append([]string{"csi-node-driver-registrar", "snapshot-controller"}, controllerSidecars...) {
		_, err := exec.LookPath(filepath.Join(made, program))
		require.NoError(t, err, "CSI_SIDECARS: "+wanted)
	}
	manifests, err := os.ReadFile(filepath.Join(made, "manifests.yaml"))
	require.NoError(t, err, "CSI_SIDECARS: "+wanted)
	dir, err := os.MkdirTemp("", "csi") // a socket's path is short
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, os.RemoveAll(dir)) })
	images := process.ResolverFunc(func(_ context.Context, image string) (process.Image, error) {
		name, _, _ := strings.Cut(path.Base(image), ":")
		return process.Image{Entrypoint: []string{filepath.Join(made, name)}}, nil
	})
	c := sidecars{t, cluster.Start(t, keelson.Config{DataDir: dir, StopPods: true, Nodes: []keelson.NodeConfig{{Name: "n1", Images: images}}})}

	storage := csitest.New(csitest.Config{Name: driver, Dir: filepath.Join(dir, "disks"), Links: os.Getuid() != 0})
	socket := filepath.Join(dir, "csi.sock")
	l, err := net.Listen("unix", socket)
	require.NoError(t, err)
	t.Cleanup(csitest.Serve(l, storage, storage.Node("n1", map[string]string{"topology." + driver + "/node": "n1"})))

	c.apply(string(manifests))
	c.apply(classes)
	address := "--csi-address=" + socket
	c.apply(fmt.Sprintf(sidecar, "csi-node-driver-registrar", "default",
		address+", --kubelet-registration-path="+socket+", --plugin-registration-path="+filepath.Join(dir, "nodes/n1/kubelet/plugins_registry")))
	for _, program := range controllerSidecars {
		c.apply(fmt.Sprintf(sidecar, program, program, address))
	}

	c.apply(original)
	c.ready("writer")
	c.apply(string(snapshot))
	snapshots := client.For(c.Client(), kind.Must(kind.Dynamic(kind.Kind{Group: "snapshot.storage.k8s.io", Version: "v1", Name: "VolumeSnapshot", Namespaced: true})))
	c.until("the snapshot is ready", func() bool {
		s, err := snapshots.Get(t.Context(), "default", "monday")
		require.NoError(t, err)
		ready, _, err := unstructured.NestedBool(s.Object, "status", "readyToUse")
		require.NoError(t, err)
		return ready
	})
	c.apply(reader)
	c.ready("reader")

	claims, size := client.For(c.Client(), kind.PersistentVolumeClaim), resource.MustParse("2Gi")
	_, err = claims.Mutate(t.Context(), "default", "restored", func(claim *corev1.PersistentVolumeClaim) error {
		claim.Spec.Resources.Requests[corev1.ResourceStorage] = size
		return nil
	})
	require.NoError(t, err)
	c.until("the claim has grown", func() bool {
		claim, err := claims.Get(t.Context(), "default", "restored")
		require.NoError(t, err)
		return claim.Status.Capacity.Storage().Cmp(size) == 0
	})

	require.NoError(t, snapshots.Delete(t.Context(), "default", "monday"))
	for pod, claim := range map[string]string{"writer": "original", "reader": "restored"} {
		require.NoError(t, client.For(c.Client(), kind.Pod).Delete(t.Context(), "default", pod, client.GracePeriod(0)))
		require.NoError(t, claims.Delete(t.Context(), "default", claim))
	}
	c.until("all is gone", func() bool {
		volumes, err := client.For(c.Client(), kind.PersistentVolume).List(t.Context())
		require.NoError(t, err)
		attached, err := client.For(c.Client(), kind.VolumeAttachment).List(t.Context())
		require.NoError(t, err)
		left, err := storage.ListSnapshots(t.Context(), &csi.ListSnapshotsRequest{})
		require.NoError(t, err)
		return len(volumes.Items)+len(attached.Items)+len(left.Entries)+len(storage.Volumes()) == 0
	})
	require.Empty(t, storage.Torn())
}

// sidecars is a cluster with a driver and its sidecars.
type sidecars struct {
	*testing.T
	*cluster.Cluster
}

func (c sidecars) apply(manifest string) {
	c.Helper()
	_, err := client.Apply(c.Context(), c.Client(), c.Kinds(), []byte(manifest))
	require.NoError(c, err)
}

func (c sidecars) until(what string, done func() bool) {
	c.Helper()
	require.Eventually(c, done, 2*time.Minute, 100*time.Millisecond, what)
}

func (c sidecars) ready(pod string) {
	c.Helper()
	c.until(pod+" is ready", func() bool {
		p, err := client.For(c.Client(), kind.Pod).Get(c.Context(), "default", pod)
		require.NoError(c, err)
		_, ready := controller.PodReady(p)
		return ready
	})
}
