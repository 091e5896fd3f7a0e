package volumes_test

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	storagev1 "k8s.io/api/storage/v1"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller/controllertest"
	"github.com/keelson-dev/keelson/internal/kubernetes/persistent"
)

func applyVolume(cp *controllertest.ControlPlane, name, handle, mode string) {
	cp.Apply(fmt.Sprintf(`{apiVersion: v1, kind: PersistentVolume, metadata: {name: %s},
  spec: {capacity: {storage: 1Gi}, accessModes: [%s], csi: {driver: disks.example.com, volumeHandle: %s}}}`, name, mode, handle))
	cp.Idle()
}

func removeVolume(cp *controllertest.ControlPlane, name string) {
	controllertest.Mutate(cp, kind.PersistentVolume, "", name, func(v *corev1.PersistentVolume) { v.Finalizers = nil })
	controllertest.Delete(cp, kind.PersistentVolume, "", name)
	controllertest.WaitGone(cp, kind.PersistentVolume, "", name)
	cp.Idle()
}

// share runs a pod in a namespace of its own, on another PersistentVolume with the handle h.
func share(cp *controllertest.ControlPlane, name, node, mode string) {
	applyVolume(cp, name, "h", mode)
	cp.Apply(fmt.Sprintf(`
{apiVersion: v1, kind: Namespace, metadata: {name: %[1]s}}
---
{apiVersion: v1, kind: PersistentVolumeClaim, metadata: {name: data, namespace: %[1]s},
  spec: {volumeName: %[1]s, accessModes: [%[3]s], resources: {requests: {storage: 1Gi}}}}
---
{apiVersion: v1, kind: Pod, metadata: {name: %[1]s, namespace: %[1]s},
  spec: {nodeName: %[2]s, containers: [{name: c, image: i}], volumes: [{name: v, persistentVolumeClaim: {claimName: data}}]}}`,
		name, node, mode))
	cp.Idle()
}

// confirm does the attacher's part.
func confirm(cp *controllertest.ControlPlane, node string) {
	name := persistent.AttachmentName("disks.example.com", "h", node)
	controllertest.MutateStatus(cp, kind.VolumeAttachment, "", name, func(a *storagev1.VolumeAttachment) { a.Status.Attached = true })
	cp.Idle()
}

func TestReplacingAPersistentVolumeKeepsItsAttachment(t *testing.T) {
	for _, handle := range []string{"", "h", "other"} { // of the replacement, if any
		t.Run(handle, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				cp := startAttachment(t)
				pod(cp, "web", "a")
				confirm(cp, "a")
				inUse(cp, persistent.AttachedName("disks.example.com", "h"))
				before := controllertest.List(cp, kind.VolumeAttachment, "")[0]

				removeVolume(cp, "disk")
				if handle != "" {
					applyVolume(cp, "disk", handle, "ReadWriteOnce")
				}
				<-time.After(10 * time.Minute)
				require.Equal(t, before.UID, controllertest.Get(cp, kind.VolumeAttachment, "", before.Name).UID)
				endPod(cp)
				require.Equal(t, "a, listed by a", attached(cp), "it is still mounted")
				inUse(cp)
				require.Empty(t, attached(cp))
			})
		})
	}
}

func TestAPodHoldsTheAttachmentOfAMissingVolume(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cp := startAttachment(t)
		pod(cp, "web", "a")
		removeVolume(cp, "disk")
		share(cp, "copy", "b", "ReadWriteOnce")
		require.Equal(t, "a", attached(cp))
		endPod(cp)
		require.Equal(t, "b", attached(cp))
	})
}

func TestAPendingAttachmentOfAMissingVolumeIsReplaced(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cp := startAttachment(t)
		pod(cp, "web", "a")
		share(cp, "copy", "a", "ReadWriteOnce")
		endPod(cp)
		removeVolume(cp, "disk")
		require.Equal(t, "a", attached(cp))
		require.Equal(t, "copy", persistent.AttachedVolume(controllertest.List(cp, kind.VolumeAttachment, "")[0]))
	})
}

func TestMultiAttachGoesByHandle(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cp := startAttachment(t)
		pod(cp, "web", "a")
		share(cp, "copy", "b", "ReadWriteOnce")
		require.Equal(t, "a", attached(cp))
		var messages []string
		for _, e := range controllertest.List(cp, kind.Event, "copy") {
			messages = append(messages, e.Message)
		}
		require.Contains(t, messages, `Multi-Attach error for volume "copy" Volume is already used by 1 pod(s) in different namespaces`)
		endPod(cp)
		require.Equal(t, "b", attached(cp))
	})
}

func TestSharedHandleSettles(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cp := startAttachment(t)
		writes := cp.Faults.Inject(controllertest.Fault{Verb: client.Update, Kind: kind.Node.Kind(), Delay: time.Millisecond})
		share(cp, "one", "a", "ReadWriteMany")
		share(cp, "two", "a", "ReadWriteMany")
		share(cp, "three", "b", "ReadWriteMany")
		confirm(cp, "a")
		confirm(cp, "b")
		controllertest.Delete(cp, kind.Pod, "one", "one", client.GracePeriod(0))
		<-time.After(time.Second)
		require.Len(t, controllertest.List(cp, kind.VolumeAttachment, ""), 2)
		require.Contains(t, attached(cp), "listed by a, listed by b")
		require.Equal(t, 2, writes.Hits())
		controllertest.Delete(cp, kind.Pod, "two", "two", client.GracePeriod(0))
		cp.Idle()
		require.Equal(t, "b, listed by b", attached(cp))
	})
}
