package controllers_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	resourcev1 "k8s.io/api/resource/v1"

	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller/controllertest"
	"github.com/keelson-dev/keelson/controller/devicetaint"
)

const deviceManifest = `
{apiVersion: resource.k8s.io/v1, kind: ResourceSlice, metadata: {name: s}, spec: {driver: gpu.example.com, allNodes: true, pool: {name: p, generation: 1, resourceSliceCount: 1}, devices: [{name: gpu-0}, {name: gpu-1}]}}
---
{apiVersion: resource.k8s.io/v1, kind: ResourceClaim, metadata: {name: data}, spec: {devices: {requests: [{name: r, exactly: {deviceClassName: gpu}}]}}}
---
{apiVersion: v1, kind: Pod, metadata: {name: web}, spec: {nodeName: n1, terminationGracePeriodSeconds: 30, containers: [{name: c, image: i}], resourceClaims: [{name: d, resourceClaimName: data}]}}`

// TestDeviceTaintEviction gives the pod gpu-0, and checks when it is evicted.
func TestDeviceTaintEviction(t *testing.T) {
	rule := func(effect, selector string) string {
		return `{apiVersion: resource.k8s.io/v1, kind: DeviceTaintRule, metadata: {name: r}, spec: {deviceSelector: ` + selector + `, taint: {key: broken, value: fan, effect: ` + effect + `}}}`
	}
	slice := func(taints string) string {
		return `{apiVersion: resource.k8s.io/v1, kind: ResourceSlice, metadata: {name: s2}, spec: {driver: gpu.example.com, allNodes: true, pool: {name: p, generation: 2, resourceSliceCount: 1}, devices: [` + taints + `]}}`
	}
	const never = time.Duration(-1)
	for _, tt := range []struct {
		name, taint string
		tolerations []resourcev1.DeviceToleration
		want        time.Duration
	}{
		{"a rule for the device", rule("NoExecute", "{device: gpu-0}"), nil, 0},
		{"a rule for all of a driver", rule("NoExecute", "{driver: gpu.example.com}"), nil, 0},
		{"a rule for another device", rule("NoExecute", "{device: gpu-1}"), nil, never},
		{"a rule for scheduling", rule("NoSchedule", "{device: gpu-0}"), nil, never},
		{"a slice's taint", slice("{name: gpu-0, taints: [{key: broken, effect: NoExecute}]}"), nil, 0},
		{"another device's taint", slice("{name: gpu-0}, {name: gpu-1, taints: [{key: broken, effect: NoExecute}]}"), nil, never},
		{"tolerated", rule("NoExecute", "{}"), []resourcev1.DeviceToleration{{Key: "broken", Operator: resourcev1.DeviceTolerationOpExists}}, never},
		{"another value tolerated", rule("NoExecute", "{}"), []resourcev1.DeviceToleration{{Key: "broken", Value: "disk"}}, 0},
		{"tolerated for a time", rule("NoExecute", "{}"), []resourcev1.DeviceToleration{
			{Operator: resourcev1.DeviceTolerationOpExists, TolerationSeconds: new(int64(600))}, {Key: "broken", Value: "fan", TolerationSeconds: new(int64(60))},
		}, time.Minute},
	} {
		t.Run(tt.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				cp := controllertest.New(t)
				require.NoError(t, devicetaint.New(cp.Manager))
				cp.Start()
				cp.Apply(deviceManifest)
				pod := controllertest.Get(cp, kind.Pod, "default", "web")
				controllertest.MutateStatus(cp, kind.ResourceClaim, "default", "data", func(c *resourcev1.ResourceClaim) {
					c.Status.ReservedFor = []resourcev1.ResourceClaimConsumerReference{{Resource: "pods", Name: pod.Name, UID: pod.UID}}
					c.Status.Allocation = &resourcev1.AllocationResult{Devices: resourcev1.DeviceAllocationResult{Results: []resourcev1.DeviceRequestAllocationResult{
						{Request: "r", Driver: "gpu.example.com", Pool: "p", Device: "gpu-0", Tolerations: tt.tolerations},
					}}}
				})
				cp.Idle()
				require.Nil(t, controllertest.Get(cp, kind.Pod, "default", "web").DeletionTimestamp, "nothing is wrong yet")
				cp.Apply(tt.taint)
				begin := time.Now()
				goes := func() bool { return controllertest.Get(cp, kind.Pod, "default", "web").DeletionTimestamp != nil }
				if tt.want > 0 {
					<-time.After(tt.want - time.Second)
					synctest.Wait()
					require.False(t, goes())
				}
				<-time.After(time.Until(begin.Add(max(tt.want, 0) + time.Second)))
				synctest.Wait()
				require.Equal(t, tt.want != never, goes())
				if tt.want == never {
					return
				}
				conditions := controllertest.Get(cp, kind.Pod, "default", "web").Status.Conditions
				require.Equal(t, corev1.DisruptionTarget, conditions[len(conditions)-1].Type)
				require.Contains(t, conditions[len(conditions)-1].Message, "device gpu.example.com/p/gpu-0 has taint broken=")
			})
		})
	}
}
