package devices_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	resourcev1 "k8s.io/api/resource/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"sigs.k8s.io/yaml"

	"github.com/keelson-dev/keelson/internal/kubernetes/device"
	"github.com/keelson-dev/keelson/scheduler/internal/devices"
)

const driver = "gpu.example.com"

func newCompiler(t *testing.T) *device.Compiler {
	c, err := device.NewCompiler()
	require.NoError(t, err)
	return c
}

func cel(text string) []resourcev1.DeviceSelector {
	return []resourcev1.DeviceSelector{{CEL: &resourcev1.CELDeviceSelector{Expression: text}}}
}

// slice returns one of several slices of a pool that all nodes can use.
func slice(pool string, of int64) *resourcev1.ResourceSlice {
	return &resourcev1.ResourceSlice{ObjectMeta: metav1.ObjectMeta{Name: pool}, Spec: resourcev1.ResourceSliceSpec{
		Driver: driver, AllNodes: new(true), Pool: resourcev1.ResourcePool{Name: pool, Generation: 1, ResourceSliceCount: of},
	}}
}

func anyClass(name string) (*resourcev1.DeviceClass, bool) {
	c := &resourcev1.DeviceClass{ObjectMeta: metav1.ObjectMeta{Name: name}}
	switch name {
	case "gpu":
		c.Spec.Selectors = cel(`device.driver == "gpu.example.com"`)
		c.Spec.Config = []resourcev1.DeviceClassConfiguration{{DeviceConfiguration: opaque("class")}}
	case "broken":
		c.Spec.Selectors = cel(`device.attributes["gpu.example.com"].size > 1`)
	case "missing":
		return nil, false
	}
	return c, true
}

func opaque(text string) resourcev1.DeviceConfiguration {
	return resourcev1.DeviceConfiguration{Opaque: &resourcev1.OpaqueDeviceConfiguration{Driver: driver, Parameters: runtime.RawExtension{Raw: []byte(`"` + text + `"`)}}}
}

func read[T any](t *testing.T, text string) []*T {
	var out []*T
	for part := range strings.SplitSeq(text, "\n---\n") {
		if strings.TrimSpace(part) != "" {
			v := new(T)
			require.NoError(t, yaml.UnmarshalStrict([]byte(part), v), part)
			out = append(out, v)
		}
	}
	return out
}

const onNode = `
{metadata: {name: s1}, spec: {driver: gpu.example.com, nodeName: a, pool: {name: a, generation: 2, resourceSliceCount: 1}, devices: [
  {name: gpu-0, attributes: {model: {string: big}, numa: {int: 0}, links: {strings: [x, y]}}},
  {name: gpu-1, attributes: {model: {string: small}, numa: {int: 1}, links: {strings: [y, z]}}},
  {name: gpu-2, attributes: {model: {string: small}, numa: {int: 0}, links: {strings: [z]}}}]}}
`

// TestAllocate checks which devices claims get on node a, or why they get none.
func TestAllocate(t *testing.T) {
	for _, tt := range []struct {
		name, slices, rules, used, claims string
		want                              string
	}{
		{name: "the first that fits", slices: onNode,
			claims: `spec: {devices: {requests: [{name: r, exactly: {deviceClassName: gpu, allocationMode: ExactCount, count: 1}}]}}`, want: "r=gpu-0"},
		{name: "selectors", slices: onNode,
			claims: `spec: {devices: {requests: [{name: r, exactly: {deviceClassName: gpu, allocationMode: ExactCount, count: 2, selectors: [{cel: {expression: 'device.attributes["gpu.example.com"].model == "small"'}}]}}]}}`,
			want:   "r=gpu-1 r=gpu-2"},
		{name: "in use", slices: onNode, used: "gpu-0 gpu-2",
			claims: `spec: {devices: {requests: [{name: r, exactly: {deviceClassName: gpu, allocationMode: ExactCount, count: 2}}]}}`,
			want:   "node(s) had 1 of 2 devices free (2 in use and 0 tainted) for request r of resourceclaim "},
		{name: "admin access disturbs nobody", slices: onNode, used: "gpu-0 gpu-1 gpu-2",
			claims: `spec: {devices: {requests: [{name: r, exactly: {deviceClassName: gpu, allocationMode: All, adminAccess: true}}]}}`, want: "r=gpu-0 r=gpu-1 r=gpu-2"},
		{name: "all", slices: onNode, claims: `spec: {devices: {requests: [{name: r, exactly: {deviceClassName: gpu, allocationMode: All}}]}}`, want: "r=gpu-0 r=gpu-1 r=gpu-2"},
		{name: "all but one", slices: onNode, used: "gpu-1",
			claims: `spec: {devices: {requests: [{name: r, exactly: {deviceClassName: gpu, allocationMode: All}}]}}`, want: "node(s) had 2 of 3 devices free"},
		{name: "all of none", claims: `spec: {devices: {requests: [{name: r, exactly: {deviceClassName: gpu, allocationMode: All}}]}}`, want: "node(s) had 0 of 1 devices free"},
		{name: "on the same NUMA node", slices: onNode,
			claims: `spec: {devices: {constraints: [{matchAttribute: gpu.example.com/numa}], requests: [{name: r, exactly: {deviceClassName: gpu, allocationMode: ExactCount, count: 2}}]}}`,
			want:   "r=gpu-0 r=gpu-2"},
		{name: "with a link in common", slices: onNode,
			claims: `spec: {devices: {constraints: [{matchAttribute: gpu.example.com/links}], requests: [{name: r, exactly: {deviceClassName: gpu, allocationMode: ExactCount, count: 2}}]}}`,
			want:   "r=gpu-0 r=gpu-1"},
		{name: "without a link in common", slices: onNode,
			claims: `spec: {devices: {constraints: [{distinctAttribute: gpu.example.com/links}], requests: [{name: r, exactly: {deviceClassName: gpu, allocationMode: ExactCount, count: 2}}]}}`,
			want:   "r=gpu-0 r=gpu-2"},
		{name: "constraints of some requests", slices: onNode,
			claims: `spec: {devices: {constraints: [{requests: [q, s], matchAttribute: gpu.example.com/numa}], requests: [
  {name: q, exactly: {deviceClassName: gpu, allocationMode: ExactCount, count: 1}}, {name: r, exactly: {deviceClassName: gpu, allocationMode: ExactCount, count: 1}},
  {name: s, exactly: {deviceClassName: gpu, allocationMode: ExactCount, count: 1}}]}}`, want: "q=gpu-0 r=gpu-1 s=gpu-2"},
		{name: "an attribute that none has", slices: onNode,
			claims: `spec: {devices: {constraints: [{matchAttribute: other.example.com/numa}], requests: [{name: r, exactly: {deviceClassName: gpu, allocationMode: ExactCount, count: 1}}]}}`,
			want:   "node(s) had no devices that satisfy all requests and constraints together"},
		{name: "second best", slices: onNode, used: "gpu-0",
			claims: `spec: {devices: {requests: [{name: r, firstAvailable: [
  {name: big, deviceClassName: gpu, allocationMode: ExactCount, count: 1, selectors: [{cel: {expression: 'device.attributes["gpu.example.com"].model == "big"'}}]},
  {name: small, deviceClassName: gpu, allocationMode: ExactCount, count: 2}]}]}}`, want: "r/small=gpu-1 r/small=gpu-2"},
		{name: "two claims", slices: onNode, claims: `spec: {devices: {requests: [{name: r, exactly: {deviceClassName: gpu, allocationMode: ExactCount, count: 2}}]}}
---
spec: {devices: {requests: [{name: r, exactly: {deviceClassName: gpu, allocationMode: ExactCount, count: 1}}]}}`, want: "r=gpu-0 r=gpu-1 | r=gpu-2"},
		{name: "all claims or none", slices: onNode, claims: `spec: {devices: {requests: [{name: r, exactly: {deviceClassName: gpu, allocationMode: ExactCount, count: 2}}]}}
---
spec: {devices: {requests: [{name: r, exactly: {deviceClassName: gpu, allocationMode: ExactCount, count: 2}}]}}`, want: "satisfy all requests and constraints together"},
		{name: "taints", slices: onNode, rules: `{metadata: {name: t}, spec: {deviceSelector: {device: gpu-0}, taint: {key: broken, effect: NoSchedule}}}
---
{metadata: {name: none}, spec: {taint: {key: broken, effect: NoSchedule}}}
---
{metadata: {name: note}, spec: {deviceSelector: {}, taint: {key: note, effect: None}}}`,
			claims: `spec: {devices: {requests: [{name: r, exactly: {deviceClassName: gpu, allocationMode: ExactCount, count: 1}}]}}
---
spec: {devices: {requests: [{name: r, exactly: {deviceClassName: gpu, allocationMode: ExactCount, count: 1, tolerations: [{key: broken, operator: Exists}]}}]}}`, want: "r=gpu-1 | r=gpu-0"},
		{name: "a pool that is being written", slices: `
{metadata: {name: old}, spec: {driver: gpu.example.com, nodeName: a, pool: {name: a, generation: 1, resourceSliceCount: 1}, devices: [{name: gpu-0}]}}
---
{metadata: {name: new}, spec: {driver: gpu.example.com, nodeName: a, pool: {name: a, generation: 2, resourceSliceCount: 2}, devices: [{name: gpu-0}]}}`,
			claims: `spec: {devices: {requests: [{name: r, exactly: {deviceClassName: gpu, allocationMode: ExactCount, count: 1}}]}}`,
			want:   "node(s) had 0 of 1 devices free (pool gpu.example.com/a has 1 of its 2 slices)"},
		{name: "other nodes' devices", slices: `
{metadata: {name: b}, spec: {driver: gpu.example.com, nodeName: b, pool: {name: b, resourceSliceCount: 1}, devices: [{name: b}]}}
---
{metadata: {name: zone}, spec: {driver: gpu.example.com, nodeSelector: {nodeSelectorTerms: [{matchExpressions: [{key: zone, operator: In, values: [y]}]}]}, pool: {name: y, resourceSliceCount: 1}, devices: [{name: y}]}}
---
{metadata: {name: each}, spec: {driver: gpu.example.com, perDeviceNodeSelection: true, pool: {name: each, resourceSliceCount: 1}, devices: [{name: for-b, nodeName: b}, {name: for-a, nodeName: a}]}}
---
{metadata: {name: here}, spec: {driver: gpu.example.com, nodeSelector: {nodeSelectorTerms: [{matchExpressions: [{key: zone, operator: In, values: [x]}]}]}, pool: {name: x, resourceSliceCount: 1}, devices: [{name: x}]}}`,
			claims: `spec: {devices: {requests: [{name: r, exactly: {deviceClassName: gpu, allocationMode: All}}]}}`, want: "r=for-a r=x"},
		{name: "shares of a device", slices: `
{metadata: {name: s}, spec: {driver: gpu.example.com, allNodes: true, pool: {name: s, resourceSliceCount: 1}, devices: [
  {name: nic, allowMultipleAllocations: true, capacity: {bandwidth: {value: 10G, requestPolicy: {default: 1G, validRange: {min: 1G, step: 2G}}}}}]}}`,
			claims: `spec: {devices: {requests: [{name: r, exactly: {deviceClassName: gpu, allocationMode: ExactCount, count: 1, capacity: {requests: {bandwidth: 4G}}}}]}}
---
spec: {devices: {requests: [{name: q, exactly: {deviceClassName: gpu, allocationMode: ExactCount, count: 1}}]}}`, want: "r=nic(5G) | q=nic(1G)"},
		{name: "more than is left", slices: `
{metadata: {name: s}, spec: {driver: gpu.example.com, allNodes: true, pool: {name: s, resourceSliceCount: 1}, devices: [{name: nic, allowMultipleAllocations: true, capacity: {bandwidth: {value: 10G}}}]}}`,
			claims: `spec: {devices: {requests: [{name: r, exactly: {deviceClassName: gpu, allocationMode: ExactCount, count: 1, capacity: {requests: {bandwidth: 6G}}}}]}}
---
spec: {devices: {requests: [{name: r, exactly: {deviceClassName: gpu, allocationMode: ExactCount, count: 1, capacity: {requests: {bandwidth: 5G}}}}]}}`, want: "satisfy all requests and constraints together"},
		{name: "no such class", slices: onNode, claims: `spec: {devices: {requests: [{name: r, exactly: {deviceClassName: missing, allocationMode: ExactCount, count: 1}}]}}`,
			want: "there is no device class missing for request r"},
		{name: "a selector that fails", slices: onNode, claims: `spec: {devices: {requests: [{name: r, exactly: {deviceClassName: broken, allocationMode: ExactCount, count: 1}}]}}`,
			want: "a selector fails for gpu.example.com/a/gpu-0: no such key: size"},
		{name: "a selector that is none", slices: onNode,
			claims: `spec: {devices: {requests: [{name: r, exactly: {deviceClassName: gpu, allocationMode: ExactCount, count: 1, selectors: [{cel: {expression: 'device.size'}}]}}]}}`,
			want:   `selector "device.size" of the request: compilation failed`},
	} {
		t.Run(tt.name, func(t *testing.T) {
			used := devices.NewUse()
			for _, name := range strings.Fields(tt.used) {
				used.Add(&resourcev1.AllocationResult{Devices: resourcev1.DeviceAllocationResult{Results: []resourcev1.DeviceRequestAllocationResult{{Driver: driver, Pool: "a", Device: name}}}})
			}
			inventory := devices.NewInventory(read[resourcev1.ResourceSlice](t, tt.slices), read[resourcev1.DeviceTaintRule](t, tt.rules))
			a := devices.Allocator{Inventory: inventory, Used: used, Classes: anyClass, Selectors: newCompiler(t)}
			node := &corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: "a", Labels: map[string]string{"zone": "x"}}}
			out, err := a.Allocate(node, read[resourcev1.ResourceClaim](t, tt.claims))
			if err != nil {
				require.ErrorContains(t, err, tt.want)
				return
			}
			var claims []string
			for i := range out {
				var got []string
				for _, r := range out[i].Devices.Results {
					text := r.Request + "=" + r.Device
					for _, q := range r.ConsumedCapacity {
						text += fmt.Sprintf("(%s)", &q)
						require.NotEmpty(t, r.ShareID)
					}
					got = append(got, text)
				}
				claims = append(claims, strings.Join(got, " "))
				require.True(t, devices.Reaches(&out[i], node))
			}
			require.Equal(t, tt.want, strings.Join(claims, " | "))
		})
	}
}

// TestResults checks the other fields of a result.
func TestResults(t *testing.T) {
	claim := read[resourcev1.ResourceClaim](t, `
spec: {devices: {requests: [{name: r, exactly: {deviceClassName: gpu, allocationMode: ExactCount, count: 1}}, {name: q, firstAvailable: [{name: s, deviceClassName: gpu, allocationMode: ExactCount, count: 1}, {name: t, deviceClassName: any, allocationMode: ExactCount, count: 1}]}]}}`)[0]
	claim.Spec.Devices.Config = []resourcev1.DeviceClaimConfiguration{
		{DeviceConfiguration: opaque("all")}, {Requests: []string{"q/s"}, DeviceConfiguration: opaque("this")}, {Requests: []string{"q/t"}, DeviceConfiguration: opaque("not this")},
	}
	a := devices.Allocator{Used: devices.NewUse(), Classes: anyClass, Selectors: newCompiler(t)}
	allocate := func(slices string, node string) *resourcev1.AllocationResult {
		a.Inventory = devices.NewInventory(read[resourcev1.ResourceSlice](t, slices), nil)
		out, err := a.Allocate(&corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: node, Labels: map[string]string{"zone": "x"}}}, []*resourcev1.ResourceClaim{claim})
		require.NoError(t, err)
		return &out[0]
	}
	got := allocate(onNode, "a")
	require.Equal(t, []resourcev1.DeviceAllocationConfiguration{
		{Source: resourcev1.AllocationConfigSourceClass, Requests: []string{"r", "q/s"}, DeviceConfiguration: opaque("class")},
		{Source: resourcev1.AllocationConfigSourceClaim, DeviceConfiguration: opaque("all")},
		{Source: resourcev1.AllocationConfigSourceClaim, Requests: []string{"q/s"}, DeviceConfiguration: opaque("this")},
	}, got.Devices.Config)
	require.Equal(t, int64(8), devices.Preference(claim, got))
	require.False(t, devices.Reaches(got, &corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: "b"}}), "the devices are on a")

	got = allocate(`
{metadata: {name: here}, spec: {driver: gpu.example.com, nodeSelector: {nodeSelectorTerms: [{matchExpressions: [{key: zone, operator: In, values: [x]}]}]}, pool: {name: x, resourceSliceCount: 1}, devices: [{name: x}, {name: y}]}}`, "a")
	require.True(t, devices.Reaches(got, &corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: "b", Labels: map[string]string{"zone": "x"}}}))
	require.False(t, devices.Reaches(got, &corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: "a"}}))
}

// TestManyAlike would not finish if each of many equal devices were tried in each position.
func TestManyAlike(t *testing.T) {
	s := slice("all", 1)
	for i := range 100 {
		s.Spec.Devices = append(s.Spec.Devices, resourcev1.Device{Name: fmt.Sprint("d", i), Attributes: map[resourcev1.QualifiedName]resourcev1.DeviceAttribute{"numa": {IntValue: new(int64(i % 10))}}})
	}
	a := devices.Allocator{Inventory: devices.NewInventory([]*resourcev1.ResourceSlice{s}, nil), Used: devices.NewUse(), Classes: anyClass, Selectors: newCompiler(t)}
	_, err := a.Allocate(&corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: "a"}}, read[resourcev1.ResourceClaim](t, `
spec: {devices: {constraints: [{matchAttribute: gpu.example.com/numa}], requests: [{name: r, exactly: {deviceClassName: gpu, allocationMode: ExactCount, count: 11}}]}}`))
	require.ErrorContains(t, err, "satisfy all requests and constraints together")
}
