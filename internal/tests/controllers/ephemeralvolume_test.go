package controllers_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller/controllertest"
	"github.com/keelson-dev/keelson/controller/ephemeralvolume"
)

func TestEphemeralVolumeClaimsArePodsOwn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cp := controllertest.New(t)
		require.NoError(t, ephemeralvolume.New(cp.Manager))
		cp.Start()
		const volumes = `volumes: [{name: scratch, ephemeral: {volumeClaimTemplate: {metadata: {labels: {for: scratch}}, spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}}}}]`
		pod := cp.Apply(`{apiVersion: v1, kind: Pod, metadata: {name: web}, spec: {containers: [{name: c, image: i}], ` + volumes + `}}`)[0]
		cp.Idle()
		c := controllertest.Get(cp, kind.PersistentVolumeClaim, "default", "web-scratch")
		require.True(t, metav1.IsControlledBy(c, pod))
		require.Equal(t, map[string]string{"for": "scratch"}, c.Labels)
		require.Equal(t, "1Gi", c.Spec.Resources.Requests.Storage().String())
		controllertest.Delete(cp, kind.PersistentVolumeClaim, "default", "web-scratch")
		cp.Idle()
		require.NotEqual(t, c.UID, controllertest.Get(cp, kind.PersistentVolumeClaim, "default", "web-scratch").UID, "made again")

		cp.Apply(`
{apiVersion: v1, kind: PersistentVolumeClaim, metadata: {name: db-scratch}, spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}}
---
{apiVersion: v1, kind: Pod, metadata: {name: db}, spec: {containers: [{name: c, image: i}], ` + volumes + `}}`)
		<-time.After(time.Second)
		event := controllertest.List(cp, kind.Event, "default")[0]
		require.Equal(t, "FailedBinding", event.Reason)
		require.Contains(t, event.Message, "PVC default/db-scratch was not created for pod default/db (pod is not owner)")
		require.Empty(t, controllertest.Get(cp, kind.PersistentVolumeClaim, "default", "db-scratch").OwnerReferences)
	})
}
