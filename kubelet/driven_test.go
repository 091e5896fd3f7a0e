package kubelet_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	spec "github.com/container-storage-interface/spec/lib/go/csi"
	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	storagev1 "k8s.io/api/storage/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller/controllertest"
	"github.com/keelson-dev/keelson/internal/kubernetes/persistent"
	"github.com/keelson-dev/keelson/kubelet/csi"
	"github.com/keelson-dev/keelson/kubelet/csi/csitest"
	"github.com/keelson-dev/keelson/runtime/runtimetest"
)

const zone = "topology.csitest.example.com/zone"

// driven is a node with a CSI driver, and an attacher for its volumes.
type driven struct {
	*node
	storage *csitest.Storage
	disk    *csitest.Node
	seen    int // calls of the driver
}

func newDriven(t *testing.T, c csitest.Config) *driven {
	return drive(newNode(t, runtimetest.New(runtimetest.Config{})), c)
}

func drive(n *node, c csitest.Config) *driven {
	n.stop()
	c.Dir = n.t.TempDir()
	d := &driven{node: n, storage: csitest.New(c)}
	d.disk = d.storage.Node("disk-1", map[string]string{zone: "a"})
	n.csi = map[string]csi.Driver{csitest.Name: csitest.Driver{Storage: d.storage, Node: d.disk}}
	n.start()
	controllertest.WaitFor(n.cp, kind.Node, "", "n1", func(*corev1.Node) bool { return true })
	n.t.Cleanup(func() { // a machine that goes down keeps nothing mounted
		n.stop()
		require.NoError(n.t, n.k.StopPods(context.Background()))
		require.Empty(n.t, d.disk.Published())
		require.Empty(n.t, d.disk.Staged())
	})
	return d
}

// volume creates a volume with a claim, and returns its ID.
func (d *driven) volume(name, more string) string {
	capability := &spec.VolumeCapability{AccessMode: &spec.VolumeCapability_AccessMode{Mode: spec.VolumeCapability_AccessMode_SINGLE_NODE_WRITER},
		AccessType: &spec.VolumeCapability_Mount{Mount: &spec.VolumeCapability_MountVolume{}}}
	if strings.Contains(more, "volumeMode: Block") {
		capability.AccessType = &spec.VolumeCapability_Block{Block: &spec.VolumeCapability_BlockVolume{}}
	}
	made, err := d.storage.CreateVolume(d.t.Context(), &spec.CreateVolumeRequest{Name: name, VolumeCapabilities: []*spec.VolumeCapability{capability}})
	require.NoError(d.t, err)
	d.claimed(name, fmt.Sprintf("csi: {driver: %s, volumeHandle: %s, fsType: ext4, volumeAttributes: {made: here}}%s", csitest.Name, made.Volume.VolumeId, more))
	return made.Volume.VolumeId
}

// attach attaches a volume, as the control plane does.
func (d *driven) attach(id, name string) {
	attached, err := d.storage.ControllerPublishVolume(d.t.Context(), &spec.ControllerPublishVolumeRequest{VolumeId: id, NodeId: "disk-1",
		VolumeCapability: &spec.VolumeCapability{AccessMode: &spec.VolumeCapability_AccessMode{Mode: spec.VolumeCapability_AccessMode_SINGLE_NODE_WRITER}}})
	require.NoError(d.t, err)
	object := persistent.AttachmentName(csitest.Name, id, "n1")
	d.cp.Apply(fmt.Sprintf(`{apiVersion: storage.k8s.io/v1, kind: VolumeAttachment, metadata: {name: %s}, spec: {attacher: %s, nodeName: n1, source: {persistentVolumeName: %s}}}`, object, csitest.Name, name))
	controllertest.MutateStatus(d.cp, kind.VolumeAttachment, "", object, func(a *storagev1.VolumeAttachment) {
		a.Status = storagev1.VolumeAttachmentStatus{Attached: true, AttachmentMetadata: attached.PublishContext}
	})
	controllertest.MutateStatus(d.cp, kind.Node, "", "n1", func(n *corev1.Node) {
		n.Status.VolumesAttached = append(n.Status.VolumesAttached, corev1.AttachedVolume{Name: persistent.AttachedName(csitest.Name, id)})
	})
}

// calls returns the calls to the Node service since the previous call.
func (d *driven) calls() []csitest.Call {
	var out []csitest.Call
	all := d.storage.Calls()
	for _, c := range all[d.seen:] {
		if strings.HasPrefix(c.Method, "Node") {
			out = append(out, c)
		}
	}
	d.seen = len(all)
	return out
}

func methods(calls []csitest.Call) []string {
	var out []string
	for _, c := range calls {
		out = append(out, c.Method)
	}
	return out
}

func (d *driven) inUse() []corev1.UniqueVolumeName {
	return controllertest.Get(d.cp, kind.Node, "", "n1").Status.VolumesInUse
}

func (d *driven) clean() {
	d.t.Helper()
	synctest.Wait()
	require.Empty(d.t, d.disk.Published())
	require.Empty(d.t, d.disk.Staged())
	require.Empty(d.t, d.inUse())
	require.Empty(d.t, d.storage.Torn())
}

func TestAClaimOfADriver(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := newDriven(t, csitest.Config{MaxVolumes: 7})
		has := controllertest.WaitFor(d.cp, kind.CSINode, "", "n1", func(c *storagev1.CSINode) bool { return len(c.Spec.Drivers) > 0 }).Spec.Drivers[0]
		require.Equal(t, storagev1.CSINodeDriver{Name: csitest.Name, NodeID: "disk-1", TopologyKeys: []string{zone}, Allocatable: &storagev1.VolumeNodeResources{Count: new(int32(7))}}, has)
		require.Equal(t, "a", controllertest.Get(d.cp, kind.Node, "", "n1").Labels[zone])

		id := d.volume("data", "")
		d.run(using("web", "data", ", subPath: x"))
		time.Sleep(10 * time.Second)
		require.Equal(t, []corev1.UniqueVolumeName{persistent.AttachedName(csitest.Name, id)}, d.inUse(), "before it is attached")
		require.Empty(t, d.calls())
		time.Sleep(2 * time.Minute)
		require.Contains(t, said(d.node), "volume data is not attached to the node: nothing attaches it")

		d.attach(id, "data")
		d.wait("web", ready)
		calls := d.calls()
		require.Equal(t, []string{"NodeStageVolume", "NodePublishVolume"}, methods(calls))
		publish := calls[1].Request.(*spec.NodePublishVolumeRequest)
		require.Equal(t, map[string]string{"made": "here"}, publish.VolumeContext)
		require.Equal(t, "ext4", publish.VolumeCapability.GetMount().FsType)
		require.Equal(t, spec.VolumeCapability_AccessMode_SINGLE_NODE_MULTI_WRITER, publish.VolumeCapability.AccessMode.Mode)
		require.DirExists(t, filepath.Join(d.storage.Data(id), "x"))

		require.NoError(t, os.WriteFile(filepath.Join(d.storage.Data(id), "x/file"), make([]byte, 1000), 0o600))
		asked := func(path string) string {
			w := httptest.NewRecorder()
			d.k.Handler().ServeHTTP(w, httptest.NewRequest(http.MethodGet, path, nil))
			return w.Body.String()
		}
		require.Contains(t, asked("/stats/summary"), `"usedBytes":1000,`)
		require.Contains(t, asked("/stats/summary"), `"name":"v","pvcRef":{"name":"data","namespace":"default"}`)
		require.Contains(t, asked("/metrics"), `kubelet_volume_stats_used_bytes{namespace="default",persistentvolumeclaim="data"} 1000`)

		controllertest.Delete(d.cp, kind.Pod, "default", "web")
		controllertest.WaitGone(d.cp, kind.Pod, "default", "web")
		require.Equal(t, []string{"NodeUnpublishVolume", "NodeUnstageVolume"}, methods(d.calls()))
		d.clean()
		require.DirExists(t, filepath.Join(d.storage.Data(id), "x"))
	})
}

// TestPodsThatEndGiveBackTheirVolumes covers a terminated pod whose object stays.
func TestPodsThatEndGiveBackTheirVolumes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := drive(newNode(t, runtimetest.New(runtimetest.Config{Behave: func(runtimetest.Process) runtimetest.Behavior {
			return runtimetest.Behavior{Exits: true, After: 5 * time.Second}
		}})), csitest.Config{})
		d.attach(d.volume("data", ""), "data")
		d.run(using("job", "data", "") + "  restartPolicy: Never\n")
		d.wait("job", func(p *corev1.Pod) bool { return p.Status.Phase == corev1.PodSucceeded })
		time.Sleep(time.Second)
		d.clean()
	})
}

func TestAnAgentEndsBetweenCalls(t *testing.T) {
	for at := range 4 {
		t.Run(fmt.Sprint(at), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				d := newDriven(t, csitest.Config{})
				d.attach(d.volume("data", ""), "data")
				reached, calls := make(chan struct{}), 0
				d.storage.SetFault(func(ctx context.Context, _ csitest.Call, done bool) error {
					if !done {
						return nil
					}
					if calls++; calls == at+1 {
						close(reached)
						<-ctx.Done() // the response is lost
						return errors.New("too late")
					}
					return nil
				})
				d.run(using("web", "data", ""))
				if at >= 2 {
					d.wait("web", ready)
					controllertest.Delete(d.cp, kind.Pod, "default", "web")
				}
				<-reached
				d.stop()
				d.storage.SetFault(nil)
				d.start()
				if at < 2 {
					d.wait("web", ready)
					require.Len(t, d.disk.Published(), 1)
					controllertest.Delete(d.cp, kind.Pod, "default", "web")
				}
				controllertest.WaitGone(d.cp, kind.Pod, "default", "web")
				time.Sleep(time.Minute)
				d.clean()
			})
		})
	}
}

func TestPodsOutliveTheirDriver(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := newDriven(t, csitest.Config{})
		d.attach(d.volume("data", ""), "data")
		d.run(using("web", "data", ""))
		d.wait("web", ready)
		d.stop()
		own := d.csi
		d.csi = nil
		d.start()
		time.Sleep(5 * time.Minute)
		require.NotContains(t, said(d.node), "csitest.example.com")
		require.True(t, ready(controllertest.Get(d.cp, kind.Pod, "default", "web")))

		controllertest.Delete(d.cp, kind.Pod, "default", "web")
		time.Sleep(time.Minute)
		require.Contains(t, said(d.node), "CSI driver csitest.example.com is not registered on this node")
		require.NotEmpty(t, d.inUse(), "it is still mounted")
		require.NotNil(t, controllertest.Get(d.cp, kind.Pod, "default", "web").DeletionTimestamp)
		d.stop()
		d.csi = own
		d.start()
		time.Sleep(time.Minute)
		d.clean()
	})
}

func TestADeletedPodStaysUntilItsVolumesAreReleased(t *testing.T) {
	for _, method := range []string{"NodeUnpublishVolume", "NodeUnstageVolume"} {
		synctest.Test(t, func(t *testing.T) {
			d := newDriven(t, csitest.Config{})
			d.attach(d.volume("data", ""), "data")
			d.run(using("web", "data", ""))
			d.wait("web", ready)
			d.storage.SetFault(func(_ context.Context, call csitest.Call, _ bool) error {
				if call.Method == method {
					return fmt.Errorf("%s: target is busy", method)
				}
				return nil
			})
			for range 2 { // The deletion of a namespace repeats the request.
				controllertest.Delete(d.cp, kind.Pod, "default", "web")
				time.Sleep(2 * time.Minute)
				require.NotNil(t, controllertest.Get(d.cp, kind.Pod, "default", "web").DeletionTimestamp)
				d.stop()
				d.start()
			}
			d.storage.SetFault(nil)
			controllertest.WaitGone(d.cp, kind.Pod, "default", "web")
			d.clean()
		})
	}
}

func TestPodsThatGoWithoutAnAgent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := newDriven(t, csitest.Config{})
		d.attach(d.volume("data", ""), "data")
		d.run(using("web", "data", ""))
		d.wait("web", ready)
		d.stop()
		sandboxes, err := d.rt.ListPodSandbox(t.Context(), nil)
		require.NoError(t, err)
		require.NoError(t, d.rt.StopPodSandbox(t.Context(), sandboxes[0].Id))
		require.NoError(t, d.rt.RemovePodSandbox(t.Context(), sandboxes[0].Id))
		controllertest.Delete(d.cp, kind.Pod, "default", "web", client.GracePeriod(0))
		d.start()
		time.Sleep(time.Minute)
		d.clean()
	})
}

// TestVolumesOfPods covers inline volumes, and the arguments that their driver receives.
func TestVolumesOfPods(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := newDriven(t, csitest.Config{})
		inline := func(name string) string {
			return podOf(name, `serviceAccountName: default
containers: [{name: main, image: app, command: [serve], volumeMounts: [{name: v, mountPath: /v}]}]
volumes: [{name: v, csi: {driver: csitest.example.com, volumeAttributes: {size: small}, nodePublishSecretRef: {name: key}}}]`)
		}
		d.run(inline("early"))
		require.Contains(t, said(d.node), `volume mode "Ephemeral" not supported by driver csitest.example.com`)
		d.cp.Apply(`
{apiVersion: v1, kind: Secret, metadata: {name: key}, stringData: {word: open}}
---
{apiVersion: v1, kind: ServiceAccount, metadata: {name: default}}
---
apiVersion: storage.k8s.io/v1
kind: CSIDriver
metadata: {name: csitest.example.com}
spec: {attachRequired: false, podInfoOnMount: true, volumeLifecycleModes: [Ephemeral], requiresRepublish: true, tokenRequests: [{audience: vault}]}`)
		pod := d.run(inline("web"))
		d.wait("web", ready)
		call := d.calls()[0].Request.(*spec.NodePublishVolumeRequest)
		require.Equal(t, map[string]string{"word": "open"}, call.Secrets)
		tokens := map[string]struct{ Token string }{}
		require.NoError(t, json.Unmarshal([]byte(call.VolumeContext["csi.storage.k8s.io/serviceAccount.tokens"]), &tokens))
		require.NotEmpty(t, tokens["vault"].Token)
		delete(call.VolumeContext, "csi.storage.k8s.io/serviceAccount.tokens")
		require.Equal(t, map[string]string{"size": "small", "csi.storage.k8s.io/pod.name": "web", "csi.storage.k8s.io/pod.namespace": "default",
			"csi.storage.k8s.io/pod.uid": string(pod.UID), "csi.storage.k8s.io/serviceAccount.name": "default", "csi.storage.k8s.io/ephemeral": "true"}, call.VolumeContext)
		require.Empty(t, d.inUse())
		time.Sleep(5 * time.Minute)
		again := methods(d.calls())
		require.GreaterOrEqual(t, len(again), 4, "requiresRepublish")
		require.NotContains(t, again, "NodeStageVolume")
		for _, name := range []string{"web", "early"} {
			controllertest.Delete(d.cp, kind.Pod, "default", name)
			controllertest.WaitGone(d.cp, kind.Pod, "default", name)
		}
		d.clean()
		require.Empty(t, d.storage.Volumes())
	})
}

func TestVolumesGrow(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := newDriven(t, csitest.Config{})
		id := d.volume("data", "")
		d.attach(id, "data")
		d.run(using("web", "data", ""))
		d.wait("web", ready)
		grow := func(size int64) {
			controllertest.Mutate(d.cp, kind.PersistentVolume, "", "data", func(v *corev1.PersistentVolume) {
				v.Spec.Capacity[corev1.ResourceStorage] = *resource.NewQuantity(size, resource.BinarySI)
			})
			controllertest.MutateStatus(d.cp, kind.PersistentVolumeClaim, "default", "data", func(c *corev1.PersistentVolumeClaim) {
				c.Status.Conditions = []corev1.PersistentVolumeClaimCondition{{Type: corev1.PersistentVolumeClaimFileSystemResizePending, Status: corev1.ConditionTrue}}
				c.Status.AllocatedResourceStatuses = map[corev1.ResourceName]corev1.ClaimResourceStatus{corev1.ResourceStorage: corev1.PersistentVolumeClaimNodeResizePending}
			})
		}
		_, err := d.storage.ControllerExpandVolume(t.Context(), &spec.ControllerExpandVolumeRequest{VolumeId: id, CapacityRange: &spec.CapacityRange{RequiredBytes: 2 << 30}})
		require.NoError(t, err)
		grow(2 << 30)
		time.Sleep(time.Minute)
		c := controllertest.WaitFor(d.cp, kind.PersistentVolumeClaim, "default", "data", func(c *corev1.PersistentVolumeClaim) bool { return len(c.Status.Conditions) == 0 })
		require.Equal(t, "2Gi", c.Status.Capacity.Storage().String())
		require.Empty(t, c.Status.AllocatedResourceStatuses)

		grow(4 << 30) // larger than the volume
		time.Sleep(time.Minute)
		c = controllertest.WaitFor(d.cp, kind.PersistentVolumeClaim, "default", "data", func(c *corev1.PersistentVolumeClaim) bool { return len(c.Status.Conditions) == 2 })
		require.Equal(t, corev1.PersistentVolumeClaimNodeResizeError, c.Status.Conditions[1].Type)
		require.Equal(t, corev1.PersistentVolumeClaimNodeResizeInfeasible, c.Status.AllocatedResourceStatuses[corev1.ResourceStorage])
		require.Equal(t, "2Gi", c.Status.Capacity.Storage().String())
		d.calls()
		time.Sleep(5 * time.Minute)
		require.Empty(t, d.calls(), "it won't work")
	})
}

func TestBlockDevices(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fake := runtimetest.New(runtimetest.Config{})
		rt := &injecting{registry: &registry{Runtime: fake}, got: map[string]*runtimeapi.ContainerConfig{}}
		d := drive(newNodeOn(t, fake, rt), csitest.Config{})
		id := d.volume("raw", ", volumeMode: Block")
		d.attach(id, "raw")
		d.run(podOf("db", `containers: [{name: main, image: app, command: [serve], volumeDevices: [{name: v, devicePath: /dev/xvda}]}]
volumes: [{name: v, persistentVolumeClaim: {claimName: raw}}]`))
		d.wait("db", ready)
		got := rt.got["main"].Devices
		require.Len(t, got, 1)
		require.Equal(t, "/dev/xvda mrw", got[0].ContainerPath+" "+got[0].Permissions)
		d.run(using("wrong", "raw", ""))
		require.Contains(t, said(d.node), "the volume is a block device: want it in volumeDevices")
	})
}

func TestProcessesHaveBlockDevicesAsFiles(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := newDriven(t, csitest.Config{})
		id := d.volume("raw", ", volumeMode: Block")
		d.attach(id, "raw")
		d.run(podOf("db", `containers: [{name: main, image: app, command: [serve], volumeDevices: [{name: v, devicePath: /v}]}]
volumes: [{name: v, persistentVolumeClaim: {claimName: raw}}]`))
		d.wait("db", ready)
		info, err := os.Stat(d.mount("db").HostPath)
		require.NoError(t, err)
		data, err := os.Stat(d.storage.Data(id))
		require.NoError(t, err)
		require.True(t, os.SameFile(info, data))
	})
}

// TestDirectoriesOfDrivers mounts the directories that the pods of published drivers mount, before any driver exists.
func TestDirectoriesOfDrivers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNode(t, runtimetest.New(runtimetest.Config{}))
		n.run(podOf("driver", serving+`
volumes: [{name: a, hostPath: {path: `+n.root+`/plugins_registry, type: Directory}}, {name: b, hostPath: {path: `+n.root+`/plugins, type: Directory}}]`))
		n.wait("driver", ready)
	})
}

func TestPersistentVolumesWithOneHandleShareAMount(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := newDriven(t, csitest.Config{})
		id := d.volume("data", "")
		d.claimed("copy", fmt.Sprintf("csi: {driver: %s, volumeHandle: %s, fsType: ext4}", csitest.Name, id))
		d.attach(id, "data")
		d.run(podOf("web", `containers: [{name: main, image: app, command: [serve],
  volumeMounts: [{name: a, mountPath: /a}, {name: b, mountPath: /b}, {name: c, mountPath: /c}]}]
volumes:
- {name: a, persistentVolumeClaim: {claimName: data, readOnly: true}}
- {name: b, persistentVolumeClaim: {claimName: copy}}
- {name: c, persistentVolumeClaim: {claimName: data, readOnly: true}}`))
		d.wait("web", ready)
		calls := d.calls()
		require.Equal(t, []string{"NodeStageVolume", "NodePublishVolume"}, methods(calls))
		publish := calls[1].Request.(*spec.NodePublishVolumeRequest)
		require.False(t, publish.Readonly)
		st, err := d.rt.ContainerStatus(t.Context(), d.processes("web")["main"], false)
		require.NoError(t, err)
		got := map[string]bool{}
		for _, m := range st.Status.Mounts {
			if m.HostPath == publish.TargetPath {
				got[m.ContainerPath] = m.Readonly
			}
		}
		require.Equal(t, map[string]bool{"/a": true, "/b": false, "/c": true}, got)

		controllertest.Delete(d.cp, kind.Pod, "default", "web")
		controllertest.WaitGone(d.cp, kind.Pod, "default", "web")
		d.clean()
	})
}
