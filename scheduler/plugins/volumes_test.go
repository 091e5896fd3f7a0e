package plugins_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"
	corev1 "k8s.io/api/core/v1"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller/controllertest"
	"github.com/keelson-dev/keelson/controller/volumebinding"
	"github.com/keelson-dev/keelson/scheduler"
	"github.com/keelson-dev/keelson/scheduler/plugins"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// withVolumes is a control plane with nodes a, b and c, a binder and a scheduler, and classes whose volumes are provisioned manually.
func withVolumes(t *testing.T) *controllertest.ControlPlane {
	cp := controllertest.New(t)
	require.NoError(t, volumebinding.New(cp.Manager))
	cp.Start()
	for _, name := range []string{"a", "b", "c"} {
		n := controllertest.Create(cp, kind.Node, node(name))
		controllertest.MutateStatus(cp, kind.Node, "", name, func(now *corev1.Node) { now.Status = node(n.Name).Status })
	}
	cp.Apply(`
{apiVersion: storage.k8s.io/v1, kind: StorageClass, metadata: {name: local}, provisioner: kubernetes.io/no-provisioner, volumeBindingMode: WaitForFirstConsumer}
---
{apiVersion: storage.k8s.io/v1, kind: StorageClass, metadata: {name: made}, provisioner: example.com/disks, volumeBindingMode: WaitForFirstConsumer,
  allowedTopologies: [{matchLabelExpressions: [{key: kubernetes.io/hostname, values: [b, c]}]}]}`)
	s, err := scheduler.New(cp.Client, plugins.Default(), scheduler.Config{})
	require.NoError(t, err)
	cp.Run(s)
	return cp
}

func diskOn(name, node, mode string) string {
	return fmt.Sprintf(`
---
{apiVersion: v1, kind: PersistentVolume, metadata: {name: %s}, spec: {capacity: {storage: 1Gi}, accessModes: [%s], storageClassName: local, local: {path: /d},
  nodeAffinity: {required: {nodeSelectorTerms: [{matchExpressions: [{key: kubernetes.io/hostname, operator: In, values: [%s]}]}]}}}}`, name, mode, node)
}

func claimOf(name, class, mode string) string {
	return fmt.Sprintf(`
---
{apiVersion: v1, kind: PersistentVolumeClaim, metadata: {name: %s}, spec: {storageClassName: %q, accessModes: [%s], resources: {requests: {storage: 1Gi}}}}`, name, class, mode)
}

func podWith(name, claim string) string {
	return fmt.Sprintf(`
---
{apiVersion: v1, kind: Pod, metadata: {name: %s}, spec: {containers: [{name: c, image: i}], volumes: [{name: v, persistentVolumeClaim: {claimName: %s}}]}}`, name, claim)
}

// why returns a pod's node, or why it has none, without the part about preemption.
func why(cp *controllertest.ControlPlane, name string) string {
	<-time.After(20 * time.Second)
	p := controllertest.Get(cp, kind.Pod, "default", name)
	if p.Spec.NodeName != "" {
		return p.Spec.NodeName
	}
	for _, c := range p.Status.Conditions {
		if c.Type == corev1.PodScheduled {
			message, _, _ := strings.Cut(c.Message, " preemption:")
			return message
		}
	}
	return ""
}

func TestPodsWaitForTheirClaims(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cp := withVolumes(t)
		cp.Apply(podWith("web", "data"))
		require.Equal(t, `0/3 nodes are available: persistentvolumeclaim "data" not found.`, why(cp, "web"))
		cp.Apply(claimOf("data", "", "ReadWriteOnce"))
		require.Equal(t, "0/3 nodes are available: pod has unbound immediate PersistentVolumeClaims.", why(cp, "web"))
		cp.Apply(diskOn("disk", "b", "ReadWriteOnce"))
		require.Contains(t, why(cp, "web"), "unbound immediate", "it is of another class")
		cp.Apply(`{apiVersion: v1, kind: PersistentVolume, metadata: {name: shared}, spec: {capacity: {storage: 1Gi}, accessModes: [ReadWriteOnce], nfs: {server: s, path: /}}}`)
		require.Len(t, why(cp, "web"), 1)
	})
}

func TestPodsGoWhereTheirVolumesAre(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cp := withVolumes(t)
		cp.Apply(diskOn("on-b", "b", "ReadWriteOnce") + diskOn("on-c", "c", "ReadWriteOnce"))
		cp.Idle()
		cp.Apply(claimOf("one", "local", "ReadWriteOnce") + claimOf("two", "local", "ReadWriteOnce") + claimOf("three", "local", "ReadWriteOnce") +
			podWith("one", "one") + podWith("two", "two") + podWith("three", "three")) // they compete for two disks
		places, waits := map[string]int{}, 0
		for _, name := range []string{"one", "two", "three"} {
			if at := why(cp, name); len(at) == 1 {
				places[at]++
			} else {
				waits++
				require.Equal(t, "0/3 nodes are available: 3 node(s) didn't find available persistent volumes to bind.", at)
			}
		}
		require.Equal(t, map[string]int{"b": 1, "c": 1}, places)
		require.Equal(t, 1, waits)

		name := "one"
		if controllertest.Get(cp, kind.Pod, "default", name).Spec.NodeName == "" {
			name = "two"
		}
		first := controllertest.Get(cp, kind.Pod, "default", name).Spec.NodeName
		require.NoError(t, client.For(cp.Client, kind.Pod).Delete(cp.Context(), "default", name, client.GracePeriod(0)))
		controllertest.Mutate(cp, kind.Node, "", first, func(n *corev1.Node) { n.Spec.Unschedulable = true })
		synctest.Wait() // the scheduler watches nodes and pods independently
		cp.Apply(podWith("again", name))
		require.Equal(t, "0/3 nodes are available: 1 node(s) were unschedulable, 2 node(s) didn't match PersistentVolume's node affinity.", why(cp, "again"))
		controllertest.Mutate(cp, kind.Node, "", first, func(n *corev1.Node) { n.Spec.Unschedulable = false })
		require.Equal(t, first, why(cp, "again"))
	})
}

func TestOnePodAtATime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cp := withVolumes(t)
		cp.Apply(diskOn("disk", "b", "ReadWriteOncePod") + claimOf("data", "local", "ReadWriteOncePod") + podWith("first", "data"))
		require.Equal(t, "b", why(cp, "first"))
		cp.Apply(podWith("second", "data"))
		require.Contains(t, why(cp, "second"), "node(s) unavailable due to PersistentVolumeClaim with ReadWriteOncePod access mode already in-use by another pod")
		require.NoError(t, client.For(cp.Client, kind.Pod).Delete(cp.Context(), "default", "first", client.GracePeriod(0)))
		require.Equal(t, "b", why(cp, "second"))
	})
}

// TestProvisionersMayRefuseANode acts as the provisioner.
func TestProvisionersMayRefuseANode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cp := withVolumes(t)
		cp.Apply(claimOf("data", "made", "ReadWriteOnce") + podWith("web", "data"))
		const selected = "volume.kubernetes.io/selected-node"
		asked := func() *corev1.PersistentVolumeClaim {
			return controllertest.WaitFor(cp, kind.PersistentVolumeClaim, "default", "data", func(c *corev1.PersistentVolumeClaim) bool {
				return c.Annotations[selected] != "" && c.Annotations["volume.kubernetes.io/storage-provisioner"] == "example.com/disks"
			})
		}
		first := asked().Annotations[selected]
		require.Contains(t, []string{"b", "c"}, first, "the class has no other topologies")
		controllertest.Mutate(cp, kind.Node, "", first, func(n *corev1.Node) { n.Spec.Unschedulable = true })
		synctest.Wait()
		controllertest.Mutate(cp, kind.PersistentVolumeClaim, "default", "data", func(c *corev1.PersistentVolumeClaim) { delete(c.Annotations, selected) })
		c := asked()
		require.NotEqual(t, first, c.Annotations[selected])
		require.Contains(t, why(cp, "web"), `binding volumes: provisioning failed for PVC "data"`)
		require.True(t, slices.ContainsFunc(controllertest.List(cp, kind.Event, "default"), func(e *corev1.Event) bool {
			return e.InvolvedObject.Name == "web" && e.Message == "waiting for node "+c.Annotations[selected]+
				` to have the volume of persistentvolumeclaim "data"; see the claim's events`
		}), "the pod says what it waits for")
		v := kind.PersistentVolume.New()
		v.Name, v.Spec.StorageClassName, v.Spec.Capacity, v.Spec.AccessModes = "made", "made", c.Spec.Resources.Requests, c.Spec.AccessModes
		v.Spec.NFS = &corev1.NFSVolumeSource{Server: "s", Path: "/"}
		v.Spec.ClaimRef = &corev1.ObjectReference{Namespace: c.Namespace, Name: c.Name, UID: c.UID}
		controllertest.Create(cp, kind.PersistentVolume, v)
		require.Equal(t, c.Annotations[selected], why(cp, "web"))
	})
}

// TestNodesHaveRoomForVolumes covers a node's volume limit, and a driver that has enough capacity in only one place.
func TestNodesHaveRoomForVolumes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cp := withVolumes(t)
		cp.Apply(`
{apiVersion: storage.k8s.io/v1, kind: CSINode, metadata: {name: a}, spec: {drivers: [{name: example.com, nodeID: a, allocatable: {count: 1}}]}}
---
{apiVersion: storage.k8s.io/v1, kind: CSIDriver, metadata: {name: example.com}, spec: {storageCapacity: true}}
---
{apiVersion: storage.k8s.io/v1, kind: StorageClass, metadata: {name: disks}, provisioner: example.com, volumeBindingMode: WaitForFirstConsumer}
---
{apiVersion: storage.k8s.io/v1, kind: CSIStorageCapacity, metadata: {name: left}, storageClassName: disks, capacity: 5Gi, nodeTopology: {matchLabels: {kubernetes.io/hostname: a}}}`)
		for _, name := range []string{"one", "two"} {
			cp.Apply(fmt.Sprintf(`
{apiVersion: v1, kind: PersistentVolume, metadata: {name: %[1]s}, spec: {capacity: {storage: 1Gi}, accessModes: [ReadWriteOnce], csi: {driver: example.com, volumeHandle: %[1]s},
  nodeAffinity: {required: {nodeSelectorTerms: [{matchExpressions: [{key: kubernetes.io/hostname, operator: In, values: [a]}]}]}}}}`, name) + claimOf(name, "", "ReadWriteOnce"))
			cp.Idle()
		}
		cp.Apply(podWith("one", "one"))
		require.Equal(t, "a", why(cp, "one"))
		cp.Apply(podWith("two", "two"))
		require.Equal(t, "0/3 nodes are available: 1 node(s) exceed max volume count, 2 node(s) didn't match PersistentVolume's node affinity.", why(cp, "two"))
		require.NoError(t, client.For(cp.Client, kind.Pod).Delete(cp.Context(), "default", "one", client.GracePeriod(0)))
		require.Equal(t, "a", why(cp, "two"))

		cp.Apply(claimOf("data", "disks", "ReadWriteOnce") + podWith("web", "data"))
		require.Equal(t, "0/3 nodes are available: 1 node(s) exceed max volume count, 2 node(s) did not have enough free storage.", why(cp, "web"))
		cp.Apply(`{apiVersion: storage.k8s.io/v1, kind: CSIStorageCapacity, metadata: {name: more}, storageClassName: disks, capacity: 5Gi, nodeTopology: {matchLabels: {kubernetes.io/hostname: b}}}`)
		controllertest.WaitFor(cp, kind.PersistentVolumeClaim, "default", "data", func(c *corev1.PersistentVolumeClaim) bool {
			return c.Annotations["volume.kubernetes.io/selected-node"] == "b"
		})
	})
}
