package kubelet

import (
	"os"
	"path/filepath"
	goruntime "runtime"
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"
)

func TestCapacity(t *testing.T) {
	if goruntime.GOOS != "linux" {
		t.Skip("the machine's capacity is detected on Linux only")
	}
	root := filepath.Join(t.TempDir(), "made", "later")
	got, err := capacityOf(&Config{Root: root, MaxPods: 110})
	require.NoError(t, err)
	for _, name := range []corev1.ResourceName{corev1.ResourceCPU, corev1.ResourceMemory, corev1.ResourcePods, corev1.ResourceEphemeralStorage} {
		require.Equal(t, 1, got.Name(name, "").Sign(), name)
	}
	sizes, _ := os.ReadDir("/sys/kernel/mm/hugepages")
	if len(sizes) > 0 {
		require.Contains(t, got, corev1.ResourceName("hugepages-2Mi"), "%v", sizes)
	}
	got, err = capacityOf(&Config{Root: root, MaxPods: 7, Capacity: corev1.ResourceList{
		corev1.ResourceCPU: resource.MustParse("2"), corev1.ResourceEphemeralStorage: resource.MustParse("1Gi"),
	}})
	require.NoError(t, err)
	require.Len(t, got, 3, "what is configured stands")
	require.Equal(t, "1Gi", got.StorageEphemeral().String())
}

func TestUnreadiness(t *testing.T) {
	ready := &runtimeapi.RuntimeCondition{Type: "RuntimeReady", Status: true}
	network := &runtimeapi.RuntimeCondition{Type: "NetworkReady", Status: true}
	for name, tc := range map[string]struct {
		conditions []*runtimeapi.RuntimeCondition
		want       string
	}{
		"both": {conditions: []*runtimeapi.RuntimeCondition{ready, network}},
		"and a warning": {conditions: []*runtimeapi.RuntimeCondition{
			{Type: "ContainerdHasNoDeprecationWarnings", Reason: "ContainerdHasDeprecationWarnings"}, ready, network,
		}},
		"no network": {conditions: []*runtimeapi.RuntimeCondition{ready, {Type: "NetworkReady", Reason: "NetworkPluginNotReady", Message: "no CNI"}},
			want: "container runtime network not ready: NetworkReady=false reason:NetworkPluginNotReady message:no CNI"},
		"missing": {conditions: []*runtimeapi.RuntimeCondition{network}, want: "container runtime not ready: the runtime does not say RuntimeReady"},
	} {
		require.Equal(t, tc.want, unreadiness(tc.conditions), name)
	}
}
