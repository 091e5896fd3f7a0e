package devices_test

import (
	"context"
	"net"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/zap/zaptest"
	"google.golang.org/grpc"
	drav1 "k8s.io/kubelet/pkg/apis/dra/v1"
	registration "k8s.io/kubelet/pkg/apis/pluginregistration/v1"

	"github.com/keelson-dev/keelson/kubelet/devices"
)

// plugin is an external driver with both services on one socket.
type plugin struct {
	registration.UnimplementedRegistrationServer
	drav1.UnimplementedDRAPluginServer
	info *registration.PluginInfo

	mu     sync.Mutex
	status []*registration.RegistrationStatus
}

func (p *plugin) GetInfo(context.Context, *registration.InfoRequest) (*registration.PluginInfo, error) {
	return p.info, nil
}

func (p *plugin) NotifyRegistrationStatus(_ context.Context, s *registration.RegistrationStatus) (*registration.RegistrationStatusResponse, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.status = append(p.status, s)
	return &registration.RegistrationStatusResponse{}, nil
}

func (p *plugin) NodePrepareResources(_ context.Context, r *drav1.NodePrepareResourcesRequest) (*drav1.NodePrepareResourcesResponse, error) {
	out := map[string]*drav1.NodePrepareResourceResponse{}
	for _, c := range r.Claims {
		switch c.Name {
		case "broken":
			out[c.Uid] = &drav1.NodePrepareResourceResponse{Error: "no such device"}
		case "forgotten":
		default:
			out[c.Uid] = &drav1.NodePrepareResourceResponse{Devices: []*drav1.Device{{RequestNames: []string{"r"}, PoolName: "p", DeviceName: "0", CdiDeviceIds: []string{"example.com/gpu=" + c.Namespace}}}}
		}
	}
	return &drav1.NodePrepareResourcesResponse{Claims: out}, nil
}

func (p *plugin) NodeUnprepareResources(_ context.Context, r *drav1.NodeUnprepareResourcesRequest) (*drav1.NodeUnprepareResourcesResponse, error) {
	return &drav1.NodeUnprepareResourcesResponse{Claims: map[string]*drav1.NodeUnprepareResourceResponse{r.Claims[0].Uid: nil}}, nil
}

// serve starts the plugin, and returns a function that stops it. The socket stays, as after a crash.
func (p *plugin) serve(t *testing.T, path string) func() {
	l, err := net.Listen("unix", path)
	require.NoError(t, err)
	l.(*net.UnixListener).SetUnlinkOnClose(false)
	s := grpc.NewServer()
	registration.RegisterRegistrationServer(s, p)
	drav1.RegisterDRAPluginServer(s, p)
	var served sync.WaitGroup
	served.Go(func() { _ = s.Serve(l) })
	stop := func() { s.Stop(); served.Wait() }
	t.Cleanup(stop)
	return stop
}

func TestRegistry(t *testing.T) {
	dir, err := os.MkdirTemp("", "reg") // a socket's path is short
	require.NoError(t, err)
	defer os.RemoveAll(dir)
	r := devices.NewRegistry(filepath.Join(dir, "r"), zaptest.NewLogger(t))
	defer func() { require.NoError(t, r.Close()) }()
	ctx := t.Context()
	_, err = r.Driver(ctx, "gpu.example.com")
	require.ErrorContains(t, err, "driver gpu.example.com is not registered on this node")
	require.NoError(t, os.Mkdir(filepath.Join(dir, "r"), 0o700))

	gpu := &plugin{info: &registration.PluginInfo{Type: registration.DRAPlugin, Name: "gpu.example.com", SupportedVersions: []string{"v1beta1.DRAPlugin", drav1.DRAPluginService}}}
	stop := gpu.serve(t, filepath.Join(dir, "r/gpu.sock"))
	old := &plugin{info: &registration.PluginInfo{Type: registration.DRAPlugin, Name: "old.example.com", SupportedVersions: []string{"v1beta1.DRAPlugin"}}}
	old.serve(t, filepath.Join(dir, "r/old.sock"))
	disk := &plugin{info: &registration.PluginInfo{Type: registration.CSIPlugin, Name: "disk.example.com"}}
	disk.serve(t, filepath.Join(dir, "r/disk.sock"))

	d, err := r.Driver(ctx, "gpu.example.com")
	require.NoError(t, err)
	require.Len(t, gpu.status, 1)
	require.True(t, gpu.status[0].PluginRegistered)
	require.False(t, old.status[0].PluginRegistered)
	require.Contains(t, old.status[0].Error, "must support v1.DRAPlugin")
	require.Empty(t, disk.status, "it is somebody else's")

	ready, err := d.Prepare(ctx, claim("a"))
	require.NoError(t, err)
	require.Equal(t, []devices.Device{{Requests: []string{"r"}, CDI: []string{"example.com/gpu=ns"}, Pool: "p", Name: "0"}}, ready)
	_, err = d.Prepare(ctx, claim("broken"))
	require.EqualError(t, err, "no such device")
	_, err = d.Prepare(ctx, claim("forgotten"))
	require.EqualError(t, err, "the driver's response omits the claim")
	require.NoError(t, d.Unprepare(ctx, devices.Claim{UID: "x"}))

	// The driver is upgraded: its new process has another socket, and the old one is removed.
	require.Equal(t, []string{"gpu.example.com"}, r.Connected())
	stop()
	require.Eventually(t, func() bool { return len(r.Connected()) == 0 }, time.Minute, 10*time.Millisecond, "its socket is still there")
	gpu.serve(t, filepath.Join(dir, "r/gpu-2.sock"))
	require.NoError(t, r.Scan(ctx))
	require.NoError(t, os.Remove(filepath.Join(dir, "r/gpu.sock")))
	require.NoError(t, r.Scan(ctx))
	d, err = r.Driver(ctx, "gpu.example.com")
	require.NoError(t, err)
	_, err = d.Prepare(ctx, claim("a"))
	require.NoError(t, err)
	require.NoError(t, os.Remove(filepath.Join(dir, "r/gpu-2.sock")))
	require.NoError(t, r.Scan(ctx))
	_, err = r.Driver(ctx, "gpu.example.com")
	require.ErrorContains(t, err, "is not registered on this node")
}
