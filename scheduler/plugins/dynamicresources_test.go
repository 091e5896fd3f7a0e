package plugins_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	resourcev1 "k8s.io/api/resource/v1"
	"k8s.io/apimachinery/pkg/api/resource"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/controller/controllertest"
	"github.com/keelson-dev/keelson/scheduler"
	"github.com/keelson-dev/keelson/scheduler/plugins"
)

// withDevices is a control plane with a scheduler and the nodes a and b, which have two devices each.
func withDevices(t *testing.T) *controllertest.ControlPlane {
	cp := controllertest.New(t)
	cp.Start()
	cp.Apply(`{apiVersion: resource.k8s.io/v1, kind: DeviceClass, metadata: {name: gpu}, spec: {selectors: [{cel: {expression: 'device.driver == "gpu.example.com"'}}]}}`)
	for _, name := range []string{"a", "b"} {
		n := controllertest.Create(cp, kind.Node, node(name))
		controllertest.MutateStatus(cp, kind.Node, "", name, func(now *corev1.Node) {
			now.Status = node(n.Name).Status
			now.Status.Allocatable[corev1.ResourcePods] = resource.MustParse("110")
		})
		cp.Apply(fmt.Sprintf(`{apiVersion: resource.k8s.io/v1, kind: ResourceSlice, metadata: {name: %[1]s}, spec: {driver: gpu.example.com, nodeName: %[1]s,
  pool: {name: %[1]s, generation: 1, resourceSliceCount: 1}, devices: [{name: gpu-0}, {name: gpu-1}]}}`, name))
	}
	s, err := scheduler.New(cp.Client, plugins.Default(), scheduler.Config{})
	require.NoError(t, err)
	cp.Run(s)
	return cp
}

func gpuClaim(name string, count int) string {
	return fmt.Sprintf(`
---
{apiVersion: resource.k8s.io/v1, kind: ResourceClaim, metadata: {name: %s}, spec: {devices: {requests: [{name: gpu, exactly: {deviceClassName: gpu, count: %d}}]}}}`, name, count)
}

func podOf(name string, claims ...string) string {
	for i, c := range claims {
		claims[i] = fmt.Sprintf("{name: c%d, resourceClaimName: %s}", i, c)
	}
	return fmt.Sprintf(`
---
{apiVersion: v1, kind: Pod, metadata: {name: %s}, spec: {containers: [{name: c, image: i}], resourceClaims: [%s]}}`, name, strings.Join(claims, ", "))
}

func devicesOf(c *resourcev1.ResourceClaim) []string {
	var out []string
	if c.Status.Allocation != nil {
		for _, r := range c.Status.Allocation.Devices.Results {
			out = append(out, r.Pool+"/"+r.Device)
		}
	}
	return out
}

// TestNoDeviceTwice has more pods compete than there are devices.
func TestNoDeviceTwice(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cp := withDevices(t)
		var all strings.Builder
		for i := range 6 {
			all.WriteString(gpuClaim(fmt.Sprint("claim-", i), 1) + podOf(fmt.Sprint("pod-", i), fmt.Sprint("claim-", i)))
		}
		cp.Apply(all.String())
		given, waits := map[string]string{}, []string{}
		for i := range 6 {
			at, claim := why(cp, fmt.Sprint("pod-", i)), controllertest.Get(cp, kind.ResourceClaim, "default", fmt.Sprint("claim-", i))
			if len(at) > 1 {
				require.Equal(t, "0/2 nodes are available: 2 node(s) had 0 of 1 devices free (2 in use and 0 tainted) for request gpu of resourceclaim "+claim.Name+".", at)
				require.Nil(t, claim.Status.Allocation)
				waits = append(waits, claim.Name)
				continue
			}
			require.Equal(t, []string{resourcev1.Finalizer}, claim.Finalizers)
			require.Len(t, claim.Status.ReservedFor, 1)
			require.Equal(t, fmt.Sprint("pod-", i), claim.Status.ReservedFor[0].Name)
			for _, d := range devicesOf(claim) {
				require.Equal(t, at, d[:1], "the device is on the pod's node")
				require.Empty(t, given[d], "a device twice")
				given[d] = claim.Name
			}
		}
		require.Len(t, given, 4)
		require.Len(t, waits, 2)

		// Another pod gets a released device.
		controllertest.MutateStatus(cp, kind.ResourceClaim, "default", given["a/gpu-0"], func(c *resourcev1.ResourceClaim) { c.Status = resourcev1.ResourceClaimStatus{} })
		<-time.After(time.Minute)
		require.True(t, slices.ContainsFunc(waits, func(name string) bool {
			return slices.Equal(devicesOf(controllertest.Get(cp, kind.ResourceClaim, "default", name)), []string{"a/gpu-0"})
		}))
	})
}

func TestSharedClaim(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cp := withDevices(t)
		cp.Apply(podOf("one", "shared"))
		require.Equal(t, `0/2 nodes are available: resourceclaim "shared" not found.`, why(cp, "one"))
		cp.Apply(gpuClaim("shared", 2) + podOf("two", "shared") + podOf("three", "shared", "own"))
		at := why(cp, "one")
		require.Len(t, at, 1)
		require.Equal(t, at, why(cp, "two"))
		require.Len(t, controllertest.Get(cp, kind.ResourceClaim, "default", "shared").Status.ReservedFor, 2)

		cp.Apply(gpuClaim("own", 1))
		require.Contains(t, why(cp, "three"), "1 node(s) can't use the devices of resourceclaim shared")
		require.Contains(t, why(cp, "three"), "1 node(s) had 0 of 1 devices free")
		controllertest.Mutate(cp, kind.ResourceSlice, "", at, func(s *resourcev1.ResourceSlice) {
			s.Spec.Devices, s.Spec.Pool.Generation = append(s.Spec.Devices, resourcev1.Device{Name: "gpu-2"}), 2
		})
		require.Equal(t, at, why(cp, "three"))
	})
}

// TestManyShareAClaim has pods share an unallocated claim, while other pods have claims of their own.
func TestManyShareAClaim(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cp := withDevices(t)
		all := gpuClaim("shared", 1)
		for i := range 5 {
			all += podOf(fmt.Sprint("sharer-", i), "shared")
		}
		for i := range 3 {
			all += gpuClaim(fmt.Sprint("own-", i), 1) + podOf(fmt.Sprint("other-", i), fmt.Sprint("own-", i))
		}
		cp.Apply(all)
		<-time.After(time.Minute)
		given := devicesOf(controllertest.Get(cp, kind.ResourceClaim, "default", "shared"))
		require.Len(t, given, 1)
		for i := range 5 {
			require.Equal(t, given[0][:1], why(cp, fmt.Sprint("sharer-", i)))
		}
		for i := range 3 {
			given = append(given, devicesOf(controllertest.Get(cp, kind.ResourceClaim, "default", fmt.Sprint("own-", i)))...)
		}
		slices.Sort(given)
		require.Equal(t, []string{"a/gpu-0", "a/gpu-1", "b/gpu-0", "b/gpu-1"}, given)
	})
}

// TestTemplatePods checks that pods wait for the names of their generated claims.
func TestTemplatePods(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cp := withDevices(t)
		pod := cp.Apply(`{apiVersion: v1, kind: Pod, metadata: {name: p}, spec: {containers: [{name: c, image: i}], resourceClaims: [{name: gpu, resourceClaimTemplateName: t}]}}`)[0]
		require.Contains(t, why(cp, "p"), `waiting for the resourceclaim of "gpu" to be created from its template`)
		cp.Apply(gpuClaim("p-gpu-1", 1))
		name := func(p *corev1.Pod) {
			p.Status.ResourceClaimStatuses = []corev1.PodResourceClaimStatus{{Name: "gpu", ResourceClaimName: new("p-gpu-1")}}
		}
		controllertest.MutateStatus(cp, kind.Pod, "default", "p", name)
		require.Contains(t, why(cp, "p"), "ResourceClaim default/p-gpu-1 was not created for pod default/p (pod is not owner)")
		controllertest.Delete(cp, kind.ResourceClaim, "default", "p-gpu-1")
		claim := kind.ResourceClaim.New()
		claim.Name, claim.Spec = "p-gpu-1", resourcev1.ResourceClaimSpec{Devices: resourcev1.DeviceClaim{Requests: []resourcev1.DeviceRequest{{Name: "gpu", Exactly: &resourcev1.ExactDeviceRequest{DeviceClassName: "gpu"}}}}}
		controller.SetOwner(pod, claim, kind.Pod.Kind())
		controllertest.Create(cp, kind.ResourceClaim, claim)
		require.Len(t, why(cp, "p"), 1)
	})
}

// TestClaimsMove checks that an unused claim is reallocated if its pod cannot run where its devices are.
func TestClaimsMove(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cp := withDevices(t)
		cp.Apply(gpuClaim("data", 1) + podOf("first", "data"))
		at := why(cp, "first")
		require.NoError(t, client.For(cp.Client, kind.Pod).Delete(cp.Context(), "default", "first", client.GracePeriod(0)))
		controllertest.MutateStatus(cp, kind.ResourceClaim, "default", "data", func(c *resourcev1.ResourceClaim) { c.Status.ReservedFor = nil })
		controllertest.Mutate(cp, kind.Node, "", at, func(n *corev1.Node) { n.Spec.Unschedulable = true })
		synctest.Wait()
		cp.Apply(podOf("second", "data"))
		next := why(cp, "second")
		require.Len(t, next, 1)
		require.NotEqual(t, at, next)
		require.Equal(t, []string{next + "/gpu-0"}, devicesOf(controllertest.Get(cp, kind.ResourceClaim, "default", "data")))
	})
}

// refusing fails to bind a number of times.
type refusing struct{ times int }

func (*refusing) Name() string { return "refusing" }

func (r *refusing) PreBind(context.Context, *scheduler.Cycle, *scheduler.Target) *scheduler.Verdict {
	if r.times--; r.times >= 0 {
		return scheduler.Fail(errors.New("not yet"))
	}
	return nil
}

// TestClaimsAreTakenBack checks that claims are deallocated when a later extension point fails.
func TestClaimsAreTakenBack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cp := controllertest.New(t)
		cp.Start()
		cp.Apply(`
{apiVersion: resource.k8s.io/v1, kind: DeviceClass, metadata: {name: gpu}}
---
{apiVersion: resource.k8s.io/v1, kind: ResourceSlice, metadata: {name: s}, spec: {driver: gpu.example.com, allNodes: true, pool: {name: s, resourceSliceCount: 1}, devices: [{name: gpu-0}]}}`)
		controllertest.Create(cp, kind.Node, node("a"))
		controllertest.MutateStatus(cp, kind.Node, "", "a", func(now *corev1.Node) { now.Status = node("a").Status })
		s, err := scheduler.New(cp.Client, append(plugins.Default(), &refusing{times: 1}), scheduler.Config{InitialBackoff: time.Hour, MaxBackoff: time.Hour})
		require.NoError(t, err)
		cp.Run(s)
		cp.Apply(gpuClaim("data", 1) + podOf("p", "data"))
		require.Contains(t, why(cp, "p"), "not yet")
		status := controllertest.Get(cp, kind.ResourceClaim, "default", "data").Status
		require.Nil(t, status.Allocation)
		require.Empty(t, status.ReservedFor)
		<-time.After(2 * time.Hour)
		require.Equal(t, "a", why(cp, "p"))
		require.Equal(t, []string{"s/gpu-0"}, devicesOf(controllertest.Get(cp, kind.ResourceClaim, "default", "data")))
	})
}
