package kubelet

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

	"github.com/keelson-dev/keelson/internal/node/podstate"
)

var machineOf1Gi = corev1.ResourceList{corev1.ResourceMemory: resource.MustParse("1Gi")}

func TestContainerResources(t *testing.T) {
	for _, tc := range []struct {
		spec   string
		shares int64
		quota  int64
		memory int64
	}{
		{`containers: [{name: a}]`, 2, 0, 0},
		{`containers: [{name: a, resources: {requests: {cpu: 500m}, limits: {cpu: 2, memory: 1Ki}}}]`, 512, 200000, 1024},
		{`containers: [{name: a, resources: {limits: {cpu: 1m}}}]`, 2, 1000, 0},
		{`containers: [{name: a, resources: {requests: {cpu: 1000}}}]`, 262144, 0, 0},
		{`{resources: {limits: {cpu: 1, memory: 2Ki}}, containers: [{name: a, resources: {limits: {memory: 1Ki}}}]}`, 1024, 100000, 1024},
	} {
		pod := podWith(t, tc.spec)
		got := containerResources(pod, &pod.Spec.Containers[0], nil, nil)
		require.Equal(t, []int64{tc.shares, tc.quota, tc.memory}, []int64{got.CpuShares, got.CpuQuota, got.MemoryLimitInBytes}, tc.spec)
	}
	pod := podWith(t, `containers: [{name: a, resources: {limits: {hugepages-2Mi: 4Mi}}}]`)
	require.Equal(t, []*runtimeapi.HugepageLimit{{PageSize: "64KB"}, {PageSize: "2MB", Limit: 4 << 20}, {PageSize: "1GB"}},
		containerResources(pod, &pod.Spec.Containers[0], nil, []int64{64 << 10, 2 << 20, 1 << 30}).HugepageLimits)
}

func TestLimitsPages(t *testing.T) {
	unified, split := t.TempDir(), t.TempDir()
	require.False(t, limitsPages(split))
	require.NoError(t, os.Mkdir(filepath.Join(split, "hugetlb"), 0o755))
	require.True(t, limitsPages(split))
	for list, want := range map[string]bool{"cpu memory pids\n": false, "cpu hugetlb pids\n": true} {
		require.NoError(t, os.WriteFile(filepath.Join(unified, "cgroup.controllers"), []byte(list), 0o600))
		require.Equal(t, want, limitsPages(unified), list)
	}
}

func TestOOMScore(t *testing.T) {
	const half, tenth = `resources: {requests: {memory: 512Mi}}`, `resources: {requests: {memory: 103Mi}}`
	for _, tc := range []struct {
		class corev1.PodQOSClass
		spec  string
		want  int64
	}{
		{corev1.PodQOSGuaranteed, `containers: [{name: a, ` + half + `}]`, -997},
		{corev1.PodQOSBestEffort, `containers: [{name: a}]`, 1000},
		{corev1.PodQOSBestEffort, `{priorityClassName: system-node-critical, containers: [{name: a}]}`, -997},
		{corev1.PodQOSBurstable, `containers: [{name: a}]`, 999},
		{corev1.PodQOSBurstable, `containers: [{name: a, ` + half + `}]`, 500},
		{corev1.PodQOSBurstable, `containers: [{name: a, resources: {requests: {memory: 1Gi}}}]`, 3},
		{corev1.PodQOSBurstable, `{resources: {requests: {memory: 1Gi}}, containers: [{name: a}, {name: b}]}`, 500},
		{corev1.PodQOSBurstable, `{containers: [{name: a, ` + half + `}], initContainers: [{name: s, restartPolicy: Always, ` + tenth + `}]}`, 500},
	} {
		pod := podWith(t, tc.spec)
		pod.Status.QOSClass = tc.class
		spec := &pod.Spec.Containers[0]
		if len(pod.Spec.InitContainers) > 0 {
			spec = &pod.Spec.InitContainers[0]
		}
		require.Equal(t, tc.want, oomScore(pod, spec, machineOf1Gi), "%s %s", tc.class, tc.spec)
	}
}

func TestPodRequests(t *testing.T) {
	pod := podWith(t, `{resources: {requests: {cpu: 3}}, overhead: {cpu: 1}, containers: [{name: a, resources: {requests: {cpu: 1, memory: 1Ki}}}]}`)
	asked := podstate.Requests(pod)
	require.Equal(t, []string{"4", "1Ki"}, []string{asked.Cpu().String(), asked.Memory().String()})
	require.False(t, sharesLimits(pod))
	require.False(t, sharesLimits(podWith(t, `{resources: {limits: {cpu: 3}}, containers: [{name: a}, {name: b, resources: {limits: {cpu: 1}}}]}`)))
	require.True(t, sharesLimits(podWith(t, `{resources: {limits: {cpu: 3}}, containers: [{name: a}, {name: b}]}`)))
}
