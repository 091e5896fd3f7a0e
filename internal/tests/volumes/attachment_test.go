package volumes_test

import (
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	storagev1 "k8s.io/api/storage/v1"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller/controllertest"
	"github.com/keelson-dev/keelson/controller/volumeattachment"
	"github.com/keelson-dev/keelson/controller/volumebinding"
	"github.com/keelson-dev/keelson/internal/kubernetes/persistent"
)

// startAttachment starts a cluster with nodes a and b, and a claim that is bound to a disk.
func startAttachment(t *testing.T) *controllertest.ControlPlane {
	cp := controllertest.New(t)
	require.NoError(t, volumebinding.New(cp.Manager))
	require.NoError(t, volumeattachment.New(cp.Manager))
	cp.Start()
	cp.Apply(`
{apiVersion: v1, kind: Node, metadata: {name: a}, status: {conditions: [{type: Ready, status: "True"}]}}
---
{apiVersion: v1, kind: Node, metadata: {name: b}, status: {conditions: [{type: Ready, status: "True"}]}}
---
{apiVersion: v1, kind: PersistentVolume, metadata: {name: disk}, spec: {capacity: {storage: 1Gi}, accessModes: [ReadWriteOnce], csi: {driver: disks.example.com, volumeHandle: h}}}
---
{apiVersion: v1, kind: PersistentVolumeClaim, metadata: {name: data}, spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}}`)
	cp.Idle()
	return cp
}

func pod(cp *controllertest.ControlPlane, name, node string) {
	cp.Apply(`{apiVersion: v1, kind: Pod, metadata: {name: ` + name + `}, spec: {nodeName: ` + node + `, containers: [{name: c, image: i}], volumes: [{name: v, persistentVolumeClaim: {claimName: data}}]}}`)
	cp.Idle()
}

func endPod(cp *controllertest.ControlPlane) {
	controllertest.Delete(cp, kind.Pod, "default", "web", client.GracePeriod(0))
	cp.Idle()
}

// inUse makes the kubelet of node a report its mounted volumes.
func inUse(cp *controllertest.ControlPlane, names ...corev1.UniqueVolumeName) {
	controllertest.MutateStatus(cp, kind.Node, "", "a", func(n *corev1.Node) { n.Status.VolumesInUse = names })
	cp.Idle()
}

// attached returns the current state: the nodes of attachments, and the nodes that list the volume.
func attached(cp *controllertest.ControlPlane) string {
	var out []string
	for _, a := range controllertest.List(cp, kind.VolumeAttachment, "") {
		out = append(out, a.Spec.NodeName)
	}
	for _, n := range controllertest.List(cp, kind.Node, "") {
		if slices.ContainsFunc(n.Status.VolumesAttached, func(v corev1.AttachedVolume) bool { return v.Name == persistent.AttachedName("disks.example.com", "h") }) {
			out = append(out, "listed by "+n.Name)
		}
	}
	return strings.Join(out, ", ")
}

func events(cp *controllertest.ControlPlane) []string {
	var out []string
	for _, e := range controllertest.List(cp, kind.Event, "default") {
		if e.InvolvedObject.Kind == "Pod" {
			out = append(out, e.InvolvedObject.Name+": "+e.Reason+": "+e.Message)
		}
	}
	slices.Sort(out)
	return out
}

// TestAVolumeMovesWithItsPod simulates the driver and the kubelets.
func TestAVolumeMovesWithItsPod(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cp := startAttachment(t)
		require.Empty(t, attached(cp))
		pod(cp, "web", "a")
		require.Equal(t, "a", attached(cp))
		name := persistent.AttachmentName("disks.example.com", "h", "a")
		failed := storagev1.VolumeError{Message: "no slot"}
		controllertest.MutateStatus(cp, kind.VolumeAttachment, "", name, func(a *storagev1.VolumeAttachment) { a.Status.AttachError = &failed })
		cp.Idle()
		controllertest.MutateStatus(cp, kind.VolumeAttachment, "", name, func(a *storagev1.VolumeAttachment) {
			a.Status = storagev1.VolumeAttachmentStatus{Attached: true}
		})
		cp.Idle()
		require.Equal(t, "a, listed by a", attached(cp))
		volume := persistent.AttachedName("disks.example.com", "h")
		inUse(cp, volume)

		pod(cp, "next", "b")
		require.Equal(t, "a, listed by a", attached(cp), "it is for one node at a time")
		endPod(cp)
		require.Equal(t, "a, listed by a", attached(cp), "it is still mounted")
		inUse(cp)
		require.Equal(t, "b", attached(cp))
		require.Equal(t, []string{
			`next: FailedAttachVolume: Multi-Attach error for volume "disk" Volume is already exclusively attached to one node and can't be attached to another`,
			`next: FailedAttachVolume: Multi-Attach error for volume "disk" Volume is already used by pod(s) web`,
			`web: FailedAttachVolume: AttachVolume.Attach failed for volume "disk" : no slot`,
			`web: SuccessfulAttachVolume: AttachVolume.Attach succeeded for volume "disk"`,
		}, events(cp))
	})
}

func TestASilentNodeLosesItsVolume(t *testing.T) {
	for _, taint := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			cp := startAttachment(t)
			pod(cp, "web", "a")
			inUse(cp, persistent.AttachedName("disks.example.com", "h"))
			controllertest.MutateStatus(cp, kind.Node, "", "a", func(n *corev1.Node) { n.Status.Conditions[0].Status = corev1.ConditionUnknown })
			endPod(cp)
			<-time.After(5 * time.Minute)
			require.Equal(t, "a", attached(cp))
			if taint {
				controllertest.Mutate(cp, kind.Node, "", "a", func(n *corev1.Node) {
					n.Spec.Taints = []corev1.Taint{{Key: corev1.TaintNodeOutOfService, Effect: corev1.TaintEffectNoExecute}}
				})
				cp.Idle()
			} else {
				<-time.After(2 * time.Minute)
			}
			require.Empty(t, attached(cp))
		})
	}
}

// TestAnAgentIsFaster lets the kubelet report the volume after the controller has decided to detach it.
func TestAnAgentIsFaster(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cp := startAttachment(t)
		pod(cp, "web", "a")
		late := cp.Faults.Inject(controllertest.Fault{Verb: client.Get, Kind: kind.Node.Kind(), Count: 1, Delay: time.Second})
		controllertest.Delete(cp, kind.Pod, "default", "web", client.GracePeriod(0))
		synctest.Wait()
		require.Equal(t, 1, late.Hits())
		inUse(cp, persistent.AttachedName("disks.example.com", "h"))
		require.Equal(t, "a", attached(cp))
		inUse(cp)
		require.Empty(t, attached(cp))
	})
}

func TestDriversThatAttachNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cp := startAttachment(t)
		cp.Apply(`{apiVersion: storage.k8s.io/v1, kind: CSIDriver, metadata: {name: disks.example.com}, spec: {attachRequired: false}}`)
		pod(cp, "web", "a")
		require.Empty(t, attached(cp))
	})
}

func TestOnlyOwnAttachmentsOfAMissingVolumeAreDeleted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cp := startAttachment(t)
		for node, name := range map[string]string{"a": "by-hand", "b": persistent.AttachmentName("disks.example.com", "gone", "b")} {
			cp.Apply(`{apiVersion: storage.k8s.io/v1, kind: VolumeAttachment, metadata: {name: ` + name + `},
  spec: {attacher: disks.example.com, nodeName: ` + node + `, source: {persistentVolumeName: gone}}}`)
		}
		cp.Idle()
		require.Equal(t, "a", attached(cp))
	})
}
