package deviceplugin

import (
	"context"
	"errors"
	"os"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/zap"
	"google.golang.org/grpc"
	corev1 "k8s.io/api/core/v1"
	apiresource "k8s.io/apimachinery/pkg/api/resource"
	"k8s.io/apimachinery/pkg/types"
	api "k8s.io/kubelet/pkg/apis/deviceplugin/v1beta1"
)

const gpu corev1.ResourceName = "example.com/gpu"

type fakeClient struct {
	api.DevicePluginClient
	calls int
	err   error
}

func (c *fakeClient) Allocate(_ context.Context, req *api.AllocateRequest, _ ...grpc.CallOption) (*api.AllocateResponse, error) {
	c.calls++
	return &api.AllocateResponse{ContainerResponses: []*api.ContainerAllocateResponse{{Envs: map[string]string{"GPU": req.GetContainerRequests()[0].GetDevicesIds()[0]}}}}, c.err
}

func TestAssignmentsSurviveRestarts(t *testing.T) {
	root, err := os.OpenRoot(t.TempDir())
	require.NoError(t, err)
	defer func() { require.NoError(t, root.Close()) }()
	var m *Manager
	restart := func() {
		m, err = New(root, zap.NewNop(), func() {})
		require.NoError(t, err)
	}
	connect := func(healthy ...string) *fakeClient {
		c := &fakeClient{}
		p := &plugin{client: c}
		m.resources[gpu] = &resource{plugin: p}
		var list []*api.Device
		for _, id := range healthy {
			list = append(list, &api.Device{ID: id, Health: api.Healthy})
		}
		m.update(t.Context(), gpu, p, list)
		return c
	}
	allocate := func(uid types.UID) error {
		pod := &corev1.Pod{Spec: corev1.PodSpec{Containers: []corev1.Container{{Name: "c", Resources: corev1.ResourceRequirements{Limits: corev1.ResourceList{gpu: apiresource.MustParse("1")}}}}}}
		pod.UID = uid
		return m.Allocate(t.Context(), pod)
	}
	device := func(uid types.UID) string {
		responses, err := m.Prepare(t.Context(), uid, "c")
		require.NoError(t, err)
		require.Len(t, responses, 1)
		return responses[0].GetEnvs()["GPU"]
	}
	capacity := func(after time.Duration) int64 { return new(m.Capacity(time.Now().Add(after))[gpu]).Value() }

	restart()
	c := connect("b")
	c.err = errors.New("busy")
	require.ErrorContains(t, allocate("0"), "busy")
	c.err = nil
	require.NoError(t, allocate("1"), "the failure holds no device")
	require.NoError(t, allocate("1"))
	require.Equal(t, 2, c.calls)
	require.ErrorContains(t, allocate("2"), "0 healthy devices are free")

	restart()
	require.Equal(t, "b", device("1"), "a container restarts without the plugin")
	require.ErrorIs(t, allocate("2"), errUnavailable)
	require.Equal(t, []int64{1, 0}, []int64{capacity(0), capacity(capacityGrace)})
	c = connect("a", "b")
	require.NoError(t, allocate("1"))
	require.Equal(t, "b", device("1"))
	require.Equal(t, 1, c.calls, "a new sandbox may follow a reboot")
	connect("a")
	require.NoError(t, allocate("1"))
	require.Equal(t, "a", device("1"), "its device is gone")

	m.Release(t.Context(), "1")
	restart()
	require.Empty(t, m.Pods())
	require.NoError(t, root.WriteFile(checkpointFile, []byte("{"), 0o600))
	restart()
	require.Empty(t, m.Capacity(time.Now()))
}
