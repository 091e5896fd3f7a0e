package kubelet_test

import (
	"context"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	spec "github.com/container-storage-interface/spec/lib/go/csi"
	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"

	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller/controllertest"
	"github.com/keelson-dev/keelson/kubelet/csi"
	"github.com/keelson-dev/keelson/kubelet/csi/csitest"
	"github.com/keelson-dev/keelson/runtime/runtimetest"
)

const onN1 = `nodeAffinity: {required: {nodeSelectorTerms: [{matchExpressions: [{key: kubernetes.io/hostname, operator: In, values: [n1]}]}]}}`

func registeredNode(t *testing.T, c runtimetest.Config) *node {
	n := newNode(t, runtimetest.New(c))
	controllertest.WaitFor(n.cp, kind.Node, "", "n1", func(*corev1.Node) bool { return true })
	return n
}

// warned reports whether a pod has a warning event that contains text.
func (n *node) warned(pod, text string) bool {
	return slices.ContainsFunc(controllertest.List(n.cp, kind.Event, "default"), func(e *corev1.Event) bool {
		return e.InvolvedObject.Name == pod && e.Type == corev1.EventTypeWarning && strings.Contains(e.Message, text)
	})
}

// expandClaim does what an administrator does after enlarging a local volume, and waits for the kubelet.
func (n *node) expandClaim(name, size string) {
	controllertest.Mutate(n.cp, kind.PersistentVolume, "", name, func(v *corev1.PersistentVolume) {
		v.Spec.Capacity[corev1.ResourceStorage] = resource.MustParse(size)
	})
	controllertest.MutateStatus(n.cp, kind.PersistentVolumeClaim, "default", name, func(c *corev1.PersistentVolumeClaim) {
		c.Status.AllocatedResourceStatuses = map[corev1.ResourceName]corev1.ClaimResourceStatus{corev1.ResourceStorage: corev1.PersistentVolumeClaimNodeResizePending}
	})
	time.Sleep(time.Minute + time.Second)
}

func TestMissingVolumeIsNotRecreated(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := registeredNode(t, runtimetest.Config{})
		n.claimed("data", `csi: {driver: local.keelson.dev, volumeHandle: pvc-1, volumeAttributes: {node: n1}}`)
		n.run(using("first", "data", ""))
		n.wait("first", ready)
		controllertest.Delete(n.cp, kind.Pod, "default", "first")
		controllertest.WaitGone(n.cp, kind.Pod, "default", "first")
		n.stop()
		require.NoError(t, os.Rename(n.root+"/localvolumes", n.root+"/unmounted"))
		n.start()
		n.run(using("second", "data", ""))
		time.Sleep(10 * time.Second)
		require.True(t, n.warned("second", "localvolumes/pvc-1 is missing"))
		require.Empty(t, n.processes("second"))

		require.NoError(t, os.Rename(n.root+"/unmounted", n.root+"/localvolumes"))
		n.wait("second", ready)
	})
}

func TestLocalVolumeExpands(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := registeredNode(t, runtimetest.Config{})
		n.claimed("data", `local: {path: `+t.TempDir()+`}, `+onN1)
		n.run(using("web", "data", ""))
		n.wait("web", ready)
		n.expandClaim("data", "2Gi")
		st := controllertest.Get(n.cp, kind.PersistentVolumeClaim, "default", "data").Status
		require.Equal(t, "2Gi", st.Capacity.Storage().String())
		require.Empty(t, st.AllocatedResourceStatuses)
	})
}

func TestVolumeFieldsWithoutEffectWarn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := registeredNode(t, runtimetest.Config{})
		n.claimed("options", `mountOptions: [noexec], local: {path: `+t.TempDir()+`}, `+onN1)
		n.claimed("nfs", `nfs: {server: 127.0.0.1, path: /}`)
		n.claimed("block", `volumeMode: Block, local: {path: `+t.TempDir()+`}, `+onN1)
		cases := map[string]struct{ volume, mount, want string }{
			"options":     {"persistentVolumeClaim: {claimName: options}", "", "mountOptions"},
			"nfs-claim":   {"persistentVolumeClaim: {claimName: nfs}", "", "not supported"},
			"block":       {"persistentVolumeClaim: {claimName: block}", "", "not a block device"},
			"nfs":         {"nfs: {server: 127.0.0.1, path: /}", "", "use a CSI driver"},
			"memory":      {"emptyDir: {medium: Memory}", "", "not in memory"},
			"size":        {"emptyDir: {sizeLimit: 1Mi}", "", "sizeLimit"},
			"propagation": {"emptyDir: {}", ", mountPropagation: HostToContainer", "mountPropagation"},
			"recursive":   {"emptyDir: {}", ", readOnly: true, recursiveReadOnly: Enabled", "recursiveReadOnly"},
		}
		for name, c := range cases {
			n.run(podOf(name, "containers: [{name: main, image: app, command: [serve], volumeMounts: [{name: v, mountPath: /v"+c.mount+"}]}]\nvolumes: [{name: v, "+c.volume+"}]"))
		}
		time.Sleep(10 * time.Second)
		for name, c := range cases {
			require.True(t, n.warned(name, c.want), name)
		}
	})
}

func TestTerminatingPodGetsNewTokens(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := registeredNode(t, runtimetest.Config{Behave: func(runtimetest.Process) runtimetest.Behavior { return runtimetest.Behavior{IgnoreTerm: true} }})
		n.cp.Apply(`{apiVersion: v1, kind: ServiceAccount, metadata: {name: drainer}}`)
		n.run(podOf("web", `terminationGracePeriodSeconds: 3600
serviceAccountName: drainer
containers: [{name: main, image: app, command: [serve], volumeMounts: [{name: v, mountPath: /v}]}]
volumes: [{name: v, projected: {sources: [{serviceAccountToken: {path: token, expirationSeconds: 600}}]}}]`))
		n.wait("web", ready)
		controllertest.Delete(n.cp, kind.Pod, "default", "web")
		tokens := map[string]bool{}
		for range 4 {
			token, err := os.ReadFile(n.mount("web").HostPath + "/token")
			require.NoError(t, err)
			tokens[string(token)] = true
			time.Sleep(590 * time.Second)
		}
		require.Len(t, tokens, 4)
	})
}

// limitedDriver reports a volume limit that changes.
type limitedDriver struct {
	csitest.Driver
	limit *atomic.Int64
}

func (d limitedDriver) NodeGetInfo(context.Context, *spec.NodeGetInfoRequest) (*spec.NodeGetInfoResponse, error) {
	return &spec.NodeGetInfoResponse{NodeId: "disk-1", MaxVolumesPerNode: d.limit.Load()}, nil
}

func TestVolumeLimitIsRefreshed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := registeredNode(t, runtimetest.Config{})
		n.stop()
		storage := csitest.New(csitest.Config{Dir: t.TempDir()})
		d := limitedDriver{csitest.Driver{Storage: storage, Node: storage.Node("disk-1", nil)}, new(atomic.Int64)}
		d.limit.Store(8)
		n.csi = map[string]csi.Driver{csitest.Name: d}
		n.start()
		after := func(wait time.Duration, limit int64) int32 {
			synctest.Wait()
			d.limit.Store(limit)
			time.Sleep(wait)
			return *controllertest.Get(n.cp, kind.CSINode, "", "n1").Spec.Drivers[0].Allocatable.Count
		}
		require.EqualValues(t, 8, after(5*time.Minute, 7), "without a period the driver is asked once")
		n.cp.Apply(`{apiVersion: storage.k8s.io/v1, kind: CSIDriver, metadata: {name: ` + csitest.Name + `}, spec: {nodeAllocatableUpdatePeriodSeconds: 10}}`)
		require.EqualValues(t, 6, after(2*time.Minute, 6))
		require.EqualValues(t, 5, after(25*time.Second, 5))
	})
}

func TestOnlyDockersLogLinksAreFollowed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := registeredNode(t, runtimetest.Config{})
		pod := n.run(podOf("web", serving))
		n.wait("web", ready)
		log, docker := filepath.Join(n.root, "logs", "default_web_"+string(pod.UID), "main", "0.log"), t.TempDir()
		for name, followed := range map[string]bool{n.processes("web")["main"] + "-json.log": true, "another-json.log": false} {
			file := filepath.Join(docker, name)
			require.NoError(t, os.WriteFile(file, []byte(`{"log":"hello\n","stream":"stdout","time":"2026-01-02T03:04:05Z"}`+"\n"), 0o600))
			require.NoError(t, os.RemoveAll(log))
			require.NoError(t, os.Symlink(file, log))
			w := httptest.NewRecorder()
			n.k.Handler().ServeHTTP(w, httptest.NewRequest(http.MethodGet, "/containerLogs/default/web/main", nil))
			require.Equal(t, followed, w.Body.String() == "hello\n", "%s: %s", name, w.Body)
		}
	})
}
