package controllers_test

import (
	"errors"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	storagev1 "k8s.io/api/storage/v1"

	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/controller/controllertest"
	"github.com/keelson-dev/keelson/controller/volumeattachment"
	"github.com/keelson-dev/keelson/controller/volumebinding"
	"github.com/keelson-dev/keelson/controller/volumeprotection"
	"github.com/keelson-dev/keelson/internal/kubernetes/persistent"
)

// mountDisk runs the pod web on the node a, with the claim data, and does the attacher's and the kubelet's parts.
func (s stage) mountDisk() {
	s.addNode("a")
	s.apply(`{apiVersion: v1, kind: PersistentVolume, metadata: {name: disk},
  spec: {capacity: {storage: 1Gi}, accessModes: [ReadWriteOnce], csi: {driver: disks.example.com, volumeHandle: h}}}
---
{apiVersion: v1, kind: PersistentVolumeClaim, metadata: {name: data},
  spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}}`)
	s.addPod("volumes: [{name: v, persistentVolumeClaim: {claimName: data}}]")
	name := persistent.AttachmentName("disks.example.com", "h", "a")
	controllertest.MutateStatus(s.ControlPlane, kind.VolumeAttachment, "", name, func(a *storagev1.VolumeAttachment) {
		a.Status.Attached = true
	})
	s.setInUse(persistent.AttachedName("disks.example.com", "h"))
	s.sleep(time.Hour)
}

func (s stage) setInUse(names ...corev1.UniqueVolumeName) {
	controllertest.MutateStatus(s.ControlPlane, kind.Node, "", "a", func(n *corev1.Node) { n.Status.VolumesInUse = names })
}

// forceDelete deletes an object in spite of its finalizers.
func forceDelete[T kind.Instance](s stage, t kind.Type[T], namespace, name string) {
	controllertest.Delete(s.ControlPlane, t, namespace, name)
	controllertest.Mutate(s.ControlPlane, t, namespace, name, func(obj T) { obj.SetFinalizers(nil) })
	s.sleep(time.Hour)
}

func volumeWaits() []protectiveWait {
	volumes := func(m *controller.Manager) error {
		return errors.Join(volumebinding.New(m), volumeattachment.New(m), volumeprotection.New(m))
	}
	forcedDetach := func(name string, lose func(stage)) protectiveWait {
		begin := func(s stage) {
			s.mountDisk()
			lose(s)
			s.sleep(time.Hour)
			require.False(s.t, isGone(kind.VolumeAttachment)(s), "its pod still exists")
			s.removePod("web")
		}
		return protectiveWait{
			name: name, controllers: volumes, length: 6 * time.Minute, inMemory: true, begin: begin, isOver: isGone(kind.VolumeAttachment),
		}
	}
	return []protectiveWait{
		forcedDetach("disk of a silent node", func(s stage) { s.setNodeReady(corev1.ConditionUnknown) }),
		forcedDetach("disk of a deleted node", stage.removeNode),
		forcedDetach("disk of a deleted node and claim", func(s stage) {
			forceDelete(s, kind.PersistentVolumeClaim, "default", "data")
			s.removeNode()
		}),
		forcedDetach("disk of a deleted node and volume", func(s stage) {
			forceDelete(s, kind.PersistentVolume, "", "disk")
			s.removeNode()
		}),
		{
			name: "disk that another node waits for", controllers: volumes, length: 6 * time.Minute, inMemory: true,
			begin: func(s stage) {
				s.mountDisk()
				s.addNode("b")
				s.removeNode()
				s.apply(`{apiVersion: v1, kind: Pod, metadata: {name: next},
  spec: {nodeName: b, containers: [{name: c, image: i}], volumes: [{name: v, persistentVolumeClaim: {claimName: data}}]}}`)
				s.removePod("web")
			},
			isOver: func(s stage) bool {
				name := persistent.AttachmentName("disks.example.com", "h", "b")
				return controllertest.Exists(s.ControlPlane, kind.VolumeAttachment, "", name)
			},
		},
		{
			name: "disk that a ready node has mounted", controllers: volumes, length: time.Hour,
			begin: func(s stage) {
				s.mountDisk()
				s.removePod("web")
			},
			release: func(s stage) { s.setInUse() }, isOver: isGone(kind.VolumeAttachment),
		},
		{
			name: "claim of a terminating pod", controllers: volumes, length: time.Hour,
			begin: func(s stage) {
				s.mountDisk()
				controllertest.Delete(s.ControlPlane, kind.PersistentVolumeClaim, "default", "data")
				controllertest.Delete(s.ControlPlane, kind.Pod, "default", "web")
				s.removeNode()
			},
			release: func(s stage) { s.removePod("web") }, isOver: isGone(kind.PersistentVolumeClaim),
		},
		{
			name: "volume of a claim", controllers: volumes, length: time.Hour,
			begin: func(s stage) {
				s.mountDisk()
				s.removePod("web")
				controllertest.Delete(s.ControlPlane, kind.PersistentVolume, "", "disk")
			},
			release: func(s stage) { controllertest.Delete(s.ControlPlane, kind.PersistentVolumeClaim, "default", "data") },
			isOver:  isGone(kind.PersistentVolume),
		},
	}
}
