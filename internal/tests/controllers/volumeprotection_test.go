package controllers_test

import (
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller/controllertest"
	"github.com/keelson-dev/keelson/controller/volumeprotection"
	"github.com/keelson-dev/keelson/internal/kubernetes/persistent"
)

func TestVolumeProtection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cp := controllertest.New(t)
		require.NoError(t, volumeprotection.New(cp.Manager))
		cp.Start()
		claims, volumes, pods := client.For(cp.Client, kind.PersistentVolumeClaim), client.For(cp.Client, kind.PersistentVolume), client.For(cp.Client, kind.Pod)
		gone := func(err error) bool {
			require.True(t, err == nil || apierrors.IsNotFound(err), "%v", err)
			return err != nil
		}
		claimGone := func(name string) bool {
			cp.Idle()
			_, err := claims.Get(t.Context(), "default", name)
			return gone(err)
		}
		const claim = "\n---\napiVersion: v1\nkind: PersistentVolumeClaim\nspec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}\nmetadata: "
		cp.Apply(claim + "{name: used}" + claim + "{name: web-scratch}" + claim + "{name: waited-for}" + claim + "{name: free}" + `
---
{apiVersion: v1, kind: Pod, metadata: {name: web}, spec: {nodeName: n1, containers: [{name: c, image: i}], volumes: [{name: data, persistentVolumeClaim: {claimName: used}},
  {name: scratch, ephemeral: {volumeClaimTemplate: {spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}}}}]}}
---
{apiVersion: v1, kind: Pod, metadata: {name: pending}, spec: {containers: [{name: c, image: i}], volumes: [{name: data, persistentVolumeClaim: {claimName: waited-for}}]}}
---
{apiVersion: v1, kind: PersistentVolume, metadata: {name: disk}, spec: {capacity: {storage: 1Gi}, accessModes: [ReadWriteOnce], csi: {driver: d, volumeHandle: h}}}
`)
		cp.Idle()
		require.Equal(t, []string{persistent.ClaimFinalizer}, controllertest.Get(cp, kind.PersistentVolumeClaim, "default", "free").Finalizers)
		for name, stays := range map[string]bool{"used": true, "web-scratch": true, "waited-for": false, "free": false} {
			require.NoError(t, claims.Delete(t.Context(), "default", name))
			require.Equal(t, !stays, claimGone(name), name)
		}
		require.NoError(t, pods.Delete(t.Context(), "default", "web", client.GracePeriod(0)))
		require.True(t, claimGone("used") && claimGone("web-scratch"), "their pod is gone")

		_, err := volumes.MutateStatus(t.Context(), "", "disk", func(v *corev1.PersistentVolume) error { v.Status.Phase = corev1.VolumeBound; return nil })
		require.NoError(t, err)
		require.NoError(t, volumes.Delete(t.Context(), "", "disk"))
		cp.Idle()
		_, err = volumes.Get(t.Context(), "", "disk")
		require.NoError(t, err, "a claim has it")
		_, err = volumes.MutateStatus(t.Context(), "", "disk", func(v *corev1.PersistentVolume) error { v.Status.Phase = corev1.VolumeReleased; return nil })
		require.NoError(t, err)
		cp.Idle()
		_, err = volumes.Get(t.Context(), "", "disk")
		require.True(t, gone(err))
	})
}

func TestVolumeProtectionOfClasses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cp := controllertest.New(t)
		require.NoError(t, volumeprotection.New(cp.Manager))
		cp.Start()
		const class = "\n---\n{apiVersion: storage.k8s.io/v1, kind: VolumeAttributesClass, driverName: d, parameters: {iops: '1'}, metadata: "
		const claim = "\n---\napiVersion: v1\nkind: PersistentVolumeClaim\n"
		cp.Apply(class + "{name: gold}}" + class + "{name: silver}}" + class + "{name: lead}}" + class + "{name: free}}" + claim + `
metadata: {name: data}
spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}, volumeAttributesClassName: gold}
---
{apiVersion: v1, kind: PersistentVolume, metadata: {name: disk}, spec: {capacity: {storage: 1Gi}, accessModes: [ReadWriteOnce], csi: {driver: d, volumeHandle: h}, volumeAttributesClassName: lead}}
`)
		controllertest.MutateStatus(cp, kind.PersistentVolumeClaim, "default", "data", func(c *corev1.PersistentVolumeClaim) {
			c.Status.CurrentVolumeAttributesClassName = new("silver")
		})
		cp.Idle()
		require.Equal(t, []string{persistent.AttributesClassFinalizer}, controllertest.Get(cp, kind.VolumeAttributesClass, "", "free").Finalizers)
		for _, name := range []string{"gold", "silver", "lead", "free"} {
			require.NoError(t, client.For(cp.Client, kind.VolumeAttributesClass).Delete(t.Context(), "", name))
		}
		left := func() (names []string) {
			cp.Idle()
			for _, c := range controllertest.List(cp, kind.VolumeAttributesClass, "") {
				names = append(names, c.Name)
			}
			return names
		}
		require.Equal(t, []string{"gold", "lead", "silver"}, left())
		controllertest.MutateStatus(cp, kind.PersistentVolumeClaim, "default", "data", func(c *corev1.PersistentVolumeClaim) {
			c.Status.CurrentVolumeAttributesClassName = nil
		})
		require.Equal(t, []string{"gold", "lead"}, left())
		require.NoError(t, client.For(cp.Client, kind.PersistentVolumeClaim).Delete(t.Context(), "default", "data"))
		require.Equal(t, []string{"lead"}, left())
		require.NoError(t, client.For(cp.Client, kind.PersistentVolume).Delete(t.Context(), "", "disk"))
		require.Empty(t, left())
	})
}

func TestVolumeProtectionShutDownPodReleasesItsEphemeralClaim(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cp := controllertest.New(t)
		require.NoError(t, volumeprotection.New(cp.Manager))
		cp.Start()
		const spec = "spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}"
		cp.Apply(`{apiVersion: v1, kind: Pod, metadata: {name: web, finalizers: [example.com/hold]},
  spec: {nodeName: n1, containers: [{name: c, image: i}], volumes: [
    {name: data, persistentVolumeClaim: {claimName: data}}, {name: scratch, ephemeral: {volumeClaimTemplate: {` + spec + `}}}]}}`)
		for _, name := range []string{"data", "web-scratch"} {
			cp.Apply(`{apiVersion: v1, kind: PersistentVolumeClaim, metadata: {name: ` + name + `}, ` + spec + `}`)
			cp.Idle()
			controllertest.Delete(cp, kind.PersistentVolumeClaim, "default", name)
		}
		controllertest.Delete(cp, kind.Pod, "default", "web")
		cp.Idle()
		require.Len(t, controllertest.List(cp, kind.PersistentVolumeClaim, "default"), 2, "the pod is still stopping")
		controllertest.Delete(cp, kind.Pod, "default", "web", client.GracePeriod(0))
		cp.Idle()
		left := controllertest.List(cp, kind.PersistentVolumeClaim, "default")
		require.Len(t, left, 1)
		require.Equal(t, "data", left[0].Name)
	})
}
