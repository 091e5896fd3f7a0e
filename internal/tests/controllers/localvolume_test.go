package controllers_test

import (
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	storagev1 "k8s.io/api/storage/v1"
	"k8s.io/apimachinery/pkg/api/resource"

	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller/controllertest"
	"github.com/keelson-dev/keelson/controller/localvolume"
	"github.com/keelson-dev/keelson/controller/volumebinding"
)

// disks are the directories that nodes were asked to remove.
type disks struct {
	removed []string
	err     error
}

func (d *disks) remove(_ context.Context, node *corev1.Node, volume string) error {
	if d.err == nil {
		d.removed = append(d.removed, node.Name+" "+volume)
	}
	return d.err
}

func startLocalVolume(t *testing.T) (*controllertest.ControlPlane, *disks) {
	cp, d := controllertest.New(t), &disks{}
	require.NoError(t, volumebinding.New(cp.Manager))
	require.NoError(t, localvolume.New(cp.Manager, localvolume.Config{Remove: d.remove}))
	cp.Start()
	cp.Apply(`
{apiVersion: v1, kind: Node, metadata: {name: a, labels: {kubernetes.io/hostname: host-a}}}
---
{apiVersion: storage.k8s.io/v1, kind: StorageClass, metadata: {name: local}, provisioner: local.keelson.dev, volumeBindingMode: WaitForFirstConsumer}
---
{apiVersion: storage.k8s.io/v1, kind: StorageClass, metadata: {name: kept}, provisioner: local.keelson.dev, volumeBindingMode: WaitForFirstConsumer, reclaimPolicy: Retain}
---
{apiVersion: storage.k8s.io/v1, kind: StorageClass, metadata: {name: hasty}, provisioner: local.keelson.dev}`)
	return cp, d
}

// localClaim creates a claim whose first pod is scheduled to a node.
func localClaim(cp *controllertest.ControlPlane, name, node, spec string) *corev1.PersistentVolumeClaim {
	cp.Apply(`{apiVersion: v1, kind: PersistentVolumeClaim, metadata: {name: ` + name + `, annotations: {volume.kubernetes.io/selected-node: "` + node + `"}},
  spec: {resources: {requests: {storage: 1Gi}}, ` + spec + `}}`)
	cp.Idle()
	return controllertest.Get(cp, kind.PersistentVolumeClaim, "default", name)
}

func failures(cp *controllertest.ControlPlane, reason string) []string {
	var out []string
	for _, e := range controllertest.List(cp, kind.Event, "default") {
		if e.Reason == reason {
			out = append(out, e.Message)
		}
	}
	return out
}

func TestLocalVolumeLifeOfADirectory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cp, d := startLocalVolume(t)
		c := localClaim(cp, "data", "a", "storageClassName: local, accessModes: [ReadWriteOnce]")
		require.Equal(t, corev1.ClaimBound, c.Status.Phase)
		v := controllertest.Get(cp, kind.PersistentVolume, "", c.Spec.VolumeName)
		require.Equal(t, []string{"host-a"}, v.Spec.NodeAffinity.Required.NodeSelectorTerms[0].MatchExpressions[0].Values)
		require.Equal(t, corev1.PersistentVolumeReclaimDelete, v.Spec.PersistentVolumeReclaimPolicy)

		// The node is down when the claim is deleted, so the volume waits.
		d.err = errors.New("dial: no route to host")
		controllertest.Delete(cp, kind.PersistentVolumeClaim, "default", "data")
		<-time.After(time.Second)
		require.Equal(t, corev1.VolumeReleased, controllertest.Get(cp, kind.PersistentVolume, "", v.Name).Status.Phase)
		require.Equal(t, []string{"dial: no route to host"}, failures(cp, "VolumeFailedDelete"))
		controllertest.Delete(cp, kind.PersistentVolume, "", v.Name) // by an impatient user
		<-time.After(time.Second)
		require.True(t, controllertest.Exists(cp, kind.PersistentVolume, "", v.Name))
		d.err = nil
		controllertest.MutateStatus(cp, kind.Node, "", "a", func(n *corev1.Node) {
			n.Status.Conditions = []corev1.NodeCondition{{Type: corev1.NodeReady, Status: corev1.ConditionTrue}}
		})
		cp.Idle()
		require.False(t, controllertest.Exists(cp, kind.PersistentVolume, "", v.Name))
		require.Equal(t, []string{"a " + v.Name}, d.removed)
	})
}

func TestLocalVolumeDirectoryGrows(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cp, _ := startLocalVolume(t)
		controllertest.Mutate(cp, kind.StorageClass, "", "local", func(c *storagev1.StorageClass) { c.AllowVolumeExpansion = new(true) })
		c := localClaim(cp, "data", "a", "storageClassName: local, accessModes: [ReadWriteOnce]")
		controllertest.Mutate(cp, kind.PersistentVolumeClaim, "default", "data", func(c *corev1.PersistentVolumeClaim) {
			c.Spec.Resources.Requests[corev1.ResourceStorage] = resource.MustParse("2Gi")
		})
		cp.Idle()
		require.Equal(t, "2Gi", controllertest.Get(cp, kind.PersistentVolumeClaim, "default", "data").Status.Capacity.Storage().String())
		require.Equal(t, "2Gi", controllertest.Get(cp, kind.PersistentVolume, "", c.Spec.VolumeName).Spec.Capacity.Storage().String())
		require.Equal(t, []string{"waiting for an external controller to expand this PVC"}, failures(cp, "ExternalExpanding"))
	})
}

func TestLocalVolumeRetainedDataAreNobodysToRemove(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cp, d := startLocalVolume(t)
		volume := localClaim(cp, "data", "a", "storageClassName: kept, accessModes: [ReadWriteOnce]").Spec.VolumeName
		require.NotEmpty(t, volume)
		controllertest.Delete(cp, kind.PersistentVolumeClaim, "default", "data")
		cp.Idle()
		require.Equal(t, corev1.VolumeReleased, controllertest.Get(cp, kind.PersistentVolume, "", volume).Status.Phase)
		controllertest.Delete(cp, kind.PersistentVolume, "", volume)
		cp.Idle()
		require.False(t, controllertest.Exists(cp, kind.PersistentVolume, "", volume))
		require.Empty(t, d.removed)
	})
}

func TestLocalVolumeWhatADirectoryCantBe(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cp, _ := startLocalVolume(t)
		for name, tc := range map[string]struct{ node, spec, why string }{
			"many":   {"a", "storageClassName: local, accessModes: [ReadWriteMany]", "access mode ReadWriteMany"},
			"block":  {"a", "storageClassName: local, accessModes: [ReadWriteOnce], volumeMode: Block", "volumeMode Block"},
			"chosen": {"a", "storageClassName: local, accessModes: [ReadWriteOnce], selector: {}", "Selector"},
			"filled": {"a", "storageClassName: local, accessModes: [ReadWriteOnce], dataSource: {kind: PersistentVolumeClaim, name: x}", "data source"},
			"hasty":  {"", "storageClassName: hasty, accessModes: [ReadWriteOnce]", "WaitForFirstConsumer"},
		} {
			require.Equal(t, corev1.ClaimPending, localClaim(cp, name, tc.node, tc.spec).Status.Phase)
			require.Contains(t, strings.Join(failures(cp, "ProvisioningFailed"), "\n"), tc.why)
		}
		c := localClaim(cp, "data", "gone", "storageClassName: local, accessModes: [ReadWriteOnce]")
		require.NotContains(t, c.Annotations, "volume.kubernetes.io/selected-node", "the scheduler is to choose another node")
	})
}
