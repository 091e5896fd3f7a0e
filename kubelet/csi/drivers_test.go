package csi_test

import (
	"context"
	"net"
	"os"
	"path/filepath"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"
	"go.uber.org/zap/zaptest"
	"google.golang.org/grpc"
	registration "k8s.io/kubelet/pkg/apis/pluginregistration/v1"

	"github.com/keelson-dev/keelson/kubelet/csi"
	"github.com/keelson-dev/keelson/kubelet/csi/csitest"
	"github.com/keelson-dev/keelson/kubelet/plugins"
)

// registrar acts like node-driver-registrar: it has its own socket, and names the driver's.
type registrar struct {
	registration.UnimplementedRegistrationServer
	info *registration.PluginInfo
	told chan *registration.RegistrationStatus
}

func (r *registrar) GetInfo(context.Context, *registration.InfoRequest) (*registration.PluginInfo, error) {
	return r.info, nil
}

func (r *registrar) NotifyRegistrationStatus(_ context.Context, s *registration.RegistrationStatus) (*registration.RegistrationStatusResponse, error) {
	r.told <- s
	return &registration.RegistrationStatusResponse{}, nil
}

func (r *registrar) serve(t *testing.T, path string) func() {
	l, err := net.Listen("unix", path)
	require.NoError(t, err)
	s := grpc.NewServer()
	registration.RegisterRegistrationServer(s, r)
	var served sync.WaitGroup
	served.Go(func() { _ = s.Serve(l) })
	return func() { s.Stop(); served.Wait() }
}

func TestDriversRegister(t *testing.T) {
	dir, err := os.MkdirTemp("", "csi") // a socket's path is short
	require.NoError(t, err)
	defer func() { require.NoError(t, os.RemoveAll(dir)) }()
	l, err := net.Listen("unix", filepath.Join(dir, "csi.sock"))
	require.NoError(t, err)
	storage := csitest.New(csitest.Config{Dir: dir, MaxVolumes: 3})
	defer csitest.Serve(l, storage, storage.Node("disk-1", map[string]string{"zone": "a"}))()
	drivers := csi.NewDrivers(plugins.NewWatcher(filepath.Join(dir, "r"), zaptest.NewLogger(t)), nil)
	defer drivers.Close()
	require.NoError(t, os.Mkdir(filepath.Join(dir, "r"), 0o700))

	r := &registrar{told: make(chan *registration.RegistrationStatus, 1), info: &registration.PluginInfo{
		Type: registration.CSIPlugin, Name: csitest.Name, Endpoint: l.Addr().String(), SupportedVersions: []string{"0.3.0"}}}
	stop := r.serve(t, filepath.Join(dir, "r/"+csitest.Name+"-reg.sock"))
	require.NoError(t, drivers.Scan(t.Context()))
	require.Equal(t, "driver csitest.example.com supports [0.3.0], must support 1.0.0", (<-r.told).Error)
	require.Empty(t, drivers.List())

	r.info.SupportedVersions = []string{"1.0.0"}
	can, err := drivers.Can(t.Context(), csitest.Name, csi.CanExpand)
	require.NoError(t, err)
	require.True(t, can)
	require.True(t, (<-r.told).PluginRegistered)
	require.Equal(t, []csi.Info{{Name: csitest.Name, NodeID: "disk-1", Topology: map[string]string{"zone": "a"}, MaxVolumes: 3}}, drivers.List())

	stop() // removes the socket, as deleting the DaemonSet does
	require.NoError(t, drivers.Scan(t.Context()))
	require.Empty(t, drivers.List())
}
