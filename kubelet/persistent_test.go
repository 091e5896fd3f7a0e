package kubelet_test

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller/controllertest"
	"github.com/keelson-dev/keelson/runtime/runtimetest"
)

// claimed creates a claim that is bound to a volume.
func (n *node) claimed(name, source string) {
	objects := n.cp.Apply(fmt.Sprintf(`
{apiVersion: v1, kind: PersistentVolumeClaim, metadata: {name: %[1]s}, spec: {volumeName: %[1]s, accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}}
---
{apiVersion: v1, kind: PersistentVolume, metadata: {name: %[1]s}, spec: {capacity: {storage: 1Gi}, accessModes: [ReadWriteOnce], claimRef: {namespace: default, name: %[1]s}, %[2]s}}`, name, source))
	controllertest.Mutate(n.cp, kind.PersistentVolume, "", name, func(v *corev1.PersistentVolume) { v.Spec.ClaimRef.UID = objects[0].GetUID() })
	controllertest.MutateStatus(n.cp, kind.PersistentVolumeClaim, "default", name, func(c *corev1.PersistentVolumeClaim) { c.Status.Phase = corev1.ClaimBound })
}

func using(pod, claim, mount string) string {
	return podOf(pod, fmt.Sprintf(`containers: [{name: main, image: app, command: [serve], volumeMounts: [{name: v, mountPath: /v%s}]}]
volumes: [{name: v, persistentVolumeClaim: {claimName: %s}}]`, mount, claim))
}

// mount returns the mount of a pod's container at /v.
func (n *node) mount(pod string) *runtimeapi.Mount {
	st, err := n.rt.ContainerStatus(n.cp.Context(), n.processes(pod)["main"], false)
	require.NoError(n.t, err)
	i := slices.IndexFunc(st.Status.Mounts, func(m *runtimeapi.Mount) bool { return m.ContainerPath == "/v" })
	require.GreaterOrEqual(n.t, i, 0, "%v", st.Status.Mounts)
	return st.Status.Mounts[i]
}

func TestPersistentVolumes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNode(t, runtimetest.New(runtimetest.Config{}))
		controllertest.WaitFor(n.cp, kind.Node, "", "n1", func(*corev1.Node) bool { return true })
		disk := t.TempDir()
		n.claimed("host", `hostPath: {path: `+disk+`/made, type: DirectoryOrCreate}`)
		n.claimed("local", `local: {path: `+disk+`}, nodeAffinity: {required: {nodeSelectorTerms: [{matchExpressions: [{key: kubernetes.io/hostname, operator: In, values: [n1]}]}]}}`)
		n.claimed("ours", `csi: {driver: local.keelson.dev, volumeHandle: pvc-1, volumeAttributes: {node: n1}}`)
		n.run(using("a", "host", ""))
		n.run(using("b", "local", ", subPath: x/y"))
		n.run(using("c", "ours", ", subPath: x"))
		for pod, want := range map[string]string{"a": disk + "/made", "b": disk + "/x/y", "c": n.root + "/localvolumes/pvc-1/x"} {
			n.wait(pod, ready)
			want, err := filepath.EvalSymlinks(want)
			require.NoError(t, err)
			got, err := filepath.EvalSymlinks(n.mount(pod).HostPath)
			require.NoError(t, err)
			require.Equal(t, want, got)
		}

		// The data stays as long as a pod uses it, and until its removal is requested.
		remove := func(name string) int {
			w := httptest.NewRecorder()
			n.k.Handler().ServeHTTP(w, httptest.NewRequest(http.MethodDelete, "/localVolumes/"+name, nil))
			return w.Code
		}
		require.Equal(t, http.StatusConflict, remove("pvc-1"))
		require.NoError(t, client.For(n.cp.Client, kind.Pod).Delete(t.Context(), "default", "c"))
		controllertest.WaitGone(n.cp, kind.Pod, "default", "c")
		synctest.Wait()
		require.DirExists(t, n.root+"/localvolumes/pvc-1/x")
		require.Equal(t, http.StatusBadRequest, remove("..%2flogs"))
		require.Equal(t, http.StatusOK, remove("pvc-1"))
		require.NoDirExists(t, n.root+"/localvolumes/pvc-1")
		require.Equal(t, http.StatusOK, remove("pvc-1"), "again, as after a lost reply")
	})
}

func TestVolumesThatCantBeMounted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNode(t, runtimetest.New(runtimetest.Config{}))
		controllertest.WaitFor(n.cp, kind.Node, "", "n1", func(*corev1.Node) bool { return true })
		cases := map[string]struct{ source, why string }{
			"theirs":    {`csi: {driver: ebs.csi.aws.com, volumeHandle: vol-1}`, "CSI driver ebs.csi.aws.com is not registered on this node"},
			"elsewhere": {`csi: {driver: local.keelson.dev, volumeHandle: pvc-1, volumeAttributes: {node: n2}}`, `its data are on node "n2"`},
			"escape":    {`csi: {driver: local.keelson.dev, volumeHandle: ../logs, volumeAttributes: {node: n1}}`, "want a name, not a path"},
			"block":     {`volumeMode: Block, hostPath: {path: /dev/sdb}`, "only CSI drivers give block devices to containers"},
			"affinity":  {`hostPath: {path: /d}, nodeAffinity: {required: {nodeSelectorTerms: [{matchExpressions: [{key: zone, operator: Exists}]}]}}`, "its node affinity does not match"},
			"absent":    {`hostPath: {path: /none/such, type: Directory}`, "no such file"},
		}
		for name, tc := range cases {
			n.claimed(name, tc.source)
			n.run(using(name, name, ""))
		}
		n.cp.Apply(`{apiVersion: v1, kind: PersistentVolumeClaim, metadata: {name: waits}, spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}}`)
		n.run(using("waits", "waits", ""))
		cases["waits"] = struct{ source, why string }{why: "not bound to a volume"}
		<-time.After(10 * time.Second)
		told := map[string]string{}
		for _, e := range controllertest.List(n.cp, kind.Event, "default") {
			if e.Reason == "FailedMount" {
				told[e.InvolvedObject.Name] += e.Message
			}
		}
		for name, tc := range cases {
			require.Contains(t, told[name], tc.why, name)
		}
	})
}
