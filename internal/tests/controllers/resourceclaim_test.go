package controllers_test

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	resourcev1 "k8s.io/api/resource/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller/controllertest"
	"github.com/keelson-dev/keelson/controller/resourceclaim"
)

func startResourceClaim(t *testing.T) *controllertest.ControlPlane {
	cp := controllertest.New(t)
	require.NoError(t, resourceclaim.New(cp.Manager))
	cp.Start()
	return cp
}

const claimTemplate = `{apiVersion: resource.k8s.io/v1, kind: ResourceClaimTemplate, metadata: {name: one}, spec: {metadata: {labels: {from: template}},
  spec: {devices: {requests: [{name: r, exactly: {deviceClassName: gpu}}]}}}}`

func claimingPod(name, claims string) string {
	return `{apiVersion: v1, kind: Pod, metadata: {name: ` + name + `}, spec: {containers: [{name: c, image: i}], resourceClaims: [` + claims + `]}}`
}

func TestResourceClaimsFromTemplates(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cp := startResourceClaim(t)
		long := strings.Repeat("p", 60)
		owner := cp.Apply(claimingPod(long, "{name: b, resourceClaimTemplateName: one}, {name: a, resourceClaimTemplateName: one}, {name: c, resourceClaimName: shared}"))[0]
		<-time.After(time.Second)
		event := controllertest.List(cp, kind.Event, "default")[0]
		require.Equal(t, "FailedResourceClaimCreation", event.Reason)
		require.Contains(t, event.Message, `PodResourceClaim b: resource claim template "one" not found`)

		cp.Apply(claimTemplate)
		cp.Idle()
		status := controllertest.Get(cp, kind.Pod, "default", long).Status.ResourceClaimStatuses
		require.Len(t, status, 2)
		require.Equal(t, []string{"a", "b"}, []string{status[0].Name, status[1].Name})
		claims := controllertest.List(cp, kind.ResourceClaim, "default")
		require.Len(t, claims, 2)
		for _, s := range status {
			c := controllertest.Get(cp, kind.ResourceClaim, "default", *s.ResourceClaimName)
			require.True(t, metav1.IsControlledBy(c, owner))
			require.LessOrEqual(t, len(c.Name), 63)
			require.Contains(t, c.Name, "ppp-"+s.Name+"-")
			require.Equal(t, map[string]string{"from": "template"}, c.Labels)
			require.Equal(t, map[string]string{resourcev1.PodResourceClaimAnnotation: s.Name}, c.Annotations)
			require.Equal(t, "gpu", c.Spec.Devices.Requests[0].Exactly.DeviceClassName)
		}
		controllertest.Delete(cp, kind.ResourceClaim, "default", *status[0].ResourceClaimName)
		cp.Idle()
		again := controllertest.Get(cp, kind.Pod, "default", long).Status.ResourceClaimStatuses
		require.NotEqual(t, *status[0].ResourceClaimName, *again[0].ResourceClaimName, "made again")
		require.Equal(t, *status[1].ResourceClaimName, *again[1].ResourceClaimName)
	})
}

// allocate simulates the scheduler.
func allocate(cp *controllertest.ControlPlane, name string, pods ...*corev1.Pod) {
	controllertest.Mutate(cp, kind.ResourceClaim, "default", name, func(c *resourcev1.ResourceClaim) { c.Finalizers = []string{resourcev1.Finalizer, "example.com/other"} })
	controllertest.MutateStatus(cp, kind.ResourceClaim, "default", name, func(c *resourcev1.ResourceClaim) {
		c.Status.Allocation = &resourcev1.AllocationResult{}
		for _, p := range pods {
			c.Status.ReservedFor = append(c.Status.ReservedFor, resourcev1.ResourceClaimConsumerReference{Resource: "pods", Name: p.Name, UID: p.UID})
		}
	})
}

func TestResourceClaimDevicesAreGivenBack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cp := startResourceClaim(t)
		cp.Apply(claimTemplate + "\n---\n" + `{apiVersion: resource.k8s.io/v1, kind: ResourceClaim, metadata: {name: shared}, spec: {devices: {requests: [{name: r, exactly: {deviceClassName: gpu}}]}}}`)
		var pods []*corev1.Pod
		for _, name := range []string{"one", "two"} {
			cp.Apply(claimingPod(name, "{name: own, resourceClaimTemplateName: one}, {name: shared, resourceClaimName: shared}"))
			cp.Idle()
			pods = append(pods, controllertest.Get(cp, kind.Pod, "default", name))
		}
		own := *pods[0].Status.ResourceClaimStatuses[0].ResourceClaimName
		allocate(cp, "shared", pods...)
		allocate(cp, own, pods[0])
		cp.Idle()
		require.Len(t, controllertest.Get(cp, kind.ResourceClaim, "default", "shared").Status.ReservedFor, 2, "both use it")

		controllertest.MutateStatus(cp, kind.Pod, "default", "one", func(p *corev1.Pod) { p.Status.Phase = corev1.PodSucceeded })
		cp.Idle()
		shared := controllertest.Get(cp, kind.ResourceClaim, "default", "shared")
		require.Len(t, shared.Status.ReservedFor, 1)
		require.NotNil(t, shared.Status.Allocation, "the other pod uses it")
		c := controllertest.Get(cp, kind.ResourceClaim, "default", own)
		require.Nil(t, c.Status.Allocation)
		require.NotNil(t, c.DeletionTimestamp, "its pod needs it no more")
		require.Equal(t, []string{"example.com/other"}, c.Finalizers)

		require.NoError(t, client.For(cp.Client, kind.Pod).Delete(cp.Context(), "default", "two", client.GracePeriod(0)))
		cp.Idle()
		shared = controllertest.Get(cp, kind.ResourceClaim, "default", "shared")
		require.Equal(t, resourcev1.ResourceClaimStatus{}, shared.Status)
		require.Equal(t, []string{"example.com/other"}, shared.Finalizers)
		require.Nil(t, shared.DeletionTimestamp, "it is somebody's own")
	})
}

func TestResourceClaimsInUseStay(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cp := startResourceClaim(t)
		cp.Apply(`{apiVersion: resource.k8s.io/v1, kind: ResourceClaim, metadata: {name: shared}, spec: {devices: {requests: [{name: r, exactly: {deviceClassName: gpu}}]}}}`)
		allocate(cp, "shared")
		controllertest.Mutate(cp, kind.ResourceClaim, "default", "shared", func(c *resourcev1.ResourceClaim) { c.Finalizers = []string{resourcev1.Finalizer} })
		// A pod that bypassed the scheduler is recorded here.
		cp.Apply(strings.Replace(claimingPod("placed", "{name: shared, resourceClaimName: shared}"), "spec: {", "spec: {nodeName: n1, ", 1))
		cp.Idle()
		require.Len(t, controllertest.Get(cp, kind.ResourceClaim, "default", "shared").Status.ReservedFor, 1)

		claims := client.For(cp.Client, kind.ResourceClaim)
		require.NoError(t, claims.Delete(cp.Context(), "default", "shared"))
		cp.Idle()
		require.NotNil(t, controllertest.Get(cp, kind.ResourceClaim, "default", "shared").Status.Allocation)
		require.NoError(t, client.For(cp.Client, kind.Pod).Delete(cp.Context(), "default", "placed", client.GracePeriod(0)))
		cp.Idle()
		_, err := claims.Get(cp.Context(), "default", "shared")
		require.True(t, apierrors.IsNotFound(err), "%v", err)
	})
}

func TestResourceClaimPodWithANodeIsReservedWhenItsClaimIsAllocated(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cp := startResourceClaim(t)
		cp.Apply(`{apiVersion: resource.k8s.io/v1, kind: ResourceClaim, metadata: {name: shared},
  spec: {devices: {requests: [{name: r, exactly: {deviceClassName: gpu}}]}}}`)
		p := cp.Apply(strings.Replace(claimingPod("web", "{name: c, resourceClaimName: shared}"), "spec: {", "spec: {nodeName: n1, ", 1))[0]
		cp.Idle()
		allocate(cp, "shared")
		cp.Idle()
		require.Equal(t, []resourcev1.ResourceClaimConsumerReference{{Resource: "pods", Name: "web", UID: p.GetUID()}},
			controllertest.Get(cp, kind.ResourceClaim, "default", "shared").Status.ReservedFor)
	})
}
