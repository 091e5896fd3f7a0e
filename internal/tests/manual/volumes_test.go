package manual_test

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/container-storage-interface/spec/lib/go/csi"
	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"github.com/keelson-dev/keelson"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/kubelet"
)

// The minimal driver that docs/volumes.md describes.

// shares is a CSI driver whose volumes are directories of a file system that every node has mounted at dir.
type shares struct {
	csi.UnimplementedIdentityServer
	csi.UnimplementedControllerServer
	csi.UnimplementedNodeServer
	dir, node string
}

func (s shares) CreateVolume(_ context.Context, r *csi.CreateVolumeRequest) (*csi.CreateVolumeResponse, error) {
	made := &csi.Volume{VolumeId: r.Name, CapacityBytes: r.CapacityRange.GetRequiredBytes()}
	dir := filepath.Join(s.dir, r.Name)
	return &csi.CreateVolumeResponse{Volume: made}, errors.Join(os.MkdirAll(dir, 0o777), os.Chmod(dir, 0o777)) // regardless of the umask
}

func (s shares) DeleteVolume(_ context.Context, r *csi.DeleteVolumeRequest) (*csi.DeleteVolumeResponse, error) {
	return &csi.DeleteVolumeResponse{}, os.RemoveAll(filepath.Join(s.dir, r.VolumeId))
}

func (s shares) NodePublishVolume(_ context.Context, r *csi.NodePublishVolumeRequest) (*csi.NodePublishVolumeResponse, error) {
	err := os.Symlink(filepath.Join(s.dir, r.VolumeId), r.TargetPath)
	if errors.Is(err, fs.ErrExist) { // calls must be idempotent
		err = nil
	}
	return &csi.NodePublishVolumeResponse{}, err
}

func (s shares) NodeUnpublishVolume(_ context.Context, r *csi.NodeUnpublishVolumeRequest) (*csi.NodeUnpublishVolumeResponse, error) {
	err := os.Remove(r.TargetPath)
	if errors.Is(err, fs.ErrNotExist) {
		err = nil
	}
	return &csi.NodeUnpublishVolumeResponse{}, err
}

func (s shares) ControllerGetCapabilities(context.Context, *csi.ControllerGetCapabilitiesRequest) (*csi.ControllerGetCapabilitiesResponse, error) {
	makes := &csi.ControllerServiceCapability_RPC{Type: csi.ControllerServiceCapability_RPC_CREATE_DELETE_VOLUME}
	return &csi.ControllerGetCapabilitiesResponse{Capabilities: []*csi.ControllerServiceCapability{
		{Type: &csi.ControllerServiceCapability_Rpc{Rpc: makes}},
	}}, nil
}

func (s shares) NodeGetCapabilities(context.Context, *csi.NodeGetCapabilitiesRequest) (*csi.NodeGetCapabilitiesResponse, error) {
	return &csi.NodeGetCapabilitiesResponse{}, nil // no staging step
}

func (s shares) NodeGetInfo(context.Context, *csi.NodeGetInfoRequest) (*csi.NodeGetInfoResponse, error) {
	return &csi.NodeGetInfoResponse{NodeId: s.node}, nil
}

func withShares(dir string) keelson.Config {
	return keelson.Config{
		Nodes: []keelson.NodeConfig{{Name: "rack-1"}},
		CSIDrivers: []keelson.CSIDriver{{
			Name:       "shares.example.com",
			Controller: shares{dir: dir},
			Node:       func(name string) kubelet.CSIDriver { return shares{dir: dir, node: name} },
		}},
	}
}

// TestSharedVolumes applies the manifest, finds the pod's file in the driver's directory, and deletes the volume.
func TestSharedVolumes(t *testing.T) {
	dir := t.TempDir()
	cluster := start(t, withShares(dir))
	manifest, err := os.ReadFile("testdata/volumes.yaml")
	require.NoError(t, err)
	c := cluster.Client()
	_, err = client.Apply(t.Context(), c, cluster.Kinds(), manifest)
	require.NoError(t, err)

	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	w, err := client.For(c, kind.Pod).Watch(ctx, client.InNamespace("default"), client.FromRevision(0))
	require.NoError(t, err)
	defer func() { require.NoError(t, w.Close()) }()
	for phase := corev1.PodPending; phase != corev1.PodSucceeded; {
		e, err := w.Next(ctx)
		require.NoError(t, err)
		if p, ok := e.Object.(*corev1.Pod); ok {
			phase = p.Status.Phase
			require.NotEqual(t, corev1.PodFailed, phase, "%+v", p.Status)
		}
	}
	found, err := filepath.Glob(filepath.Join(dir, "*/answer"))
	require.NoError(t, err)
	require.Len(t, found, 1)

	for _, err := range []error{
		client.For(c, kind.Pod).Delete(ctx, "default", "count"), client.For(c, kind.PersistentVolumeClaim).Delete(ctx, "default", "results"),
	} {
		require.NoError(t, err)
	}
	volumes, err := client.For(c, kind.PersistentVolume).Watch(ctx, client.FromRevision(0))
	require.NoError(t, err)
	defer func() { require.NoError(t, volumes.Close()) }()
	for gone := false; !gone; {
		e, err := volumes.Next(ctx)
		require.NoError(t, err)
		gone = e.Type == client.Deleted
	}
	require.NoDirExists(t, filepath.Dir(found[0]))
}
