package volumedriver_test

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"

	"github.com/container-storage-interface/spec/lib/go/csi"
	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/controller/controllertest"
	"github.com/keelson-dev/keelson/controller/volumedriver"
	"github.com/keelson-dev/keelson/kubelet/csi/csitest"
)

// attacher may lack the capability PUBLISH_READONLY.
type attacher struct {
	*csitest.Storage
	capable  bool
	readOnly chan bool
}

func (a attacher) ControllerGetCapabilities(ctx context.Context, r *csi.ControllerGetCapabilitiesRequest) (*csi.ControllerGetCapabilitiesResponse, error) {
	out, err := a.Storage.ControllerGetCapabilities(ctx, r)
	out.Capabilities = slices.DeleteFunc(out.Capabilities, func(c *csi.ControllerServiceCapability) bool {
		return !a.capable && c.GetRpc().GetType() == csi.ControllerServiceCapability_RPC_PUBLISH_READONLY
	})
	return out, err
}

func (a attacher) ControllerPublishVolume(_ context.Context, r *csi.ControllerPublishVolumeRequest) (*csi.ControllerPublishVolumeResponse, error) {
	a.readOnly <- r.Readonly
	return &csi.ControllerPublishVolumeResponse{}, nil
}

func TestReadOnlyAttachmentNeedsTheCapability(t *testing.T) {
	for _, capable := range []bool{true, false} {
		synctest.Test(t, func(t *testing.T) {
			cp, a := controllertest.New(t), attacher{csitest.New(csitest.Config{Dir: t.TempDir()}), capable, make(chan bool, 10)}
			require.NoError(t, volumedriver.New(cp.Manager, volumedriver.Config{Name: csitest.Name, Controller: a}))
			cp.Start()
			cp.Apply(fmt.Sprintf(`
{apiVersion: storage.k8s.io/v1, kind: CSINode, metadata: {name: a}, spec: {drivers: [{name: %[1]s, nodeID: id-a}]}}
---
{apiVersion: v1, kind: PersistentVolume, metadata: {name: v}, spec: {capacity: {storage: 1Gi}, accessModes: [ReadOnlyMany], csi: {driver: %[1]s, volumeHandle: h, readOnly: true}}}
---
{apiVersion: storage.k8s.io/v1, kind: VolumeAttachment, metadata: {name: va}, spec: {attacher: %[1]s, nodeName: a, source: {persistentVolumeName: v}}}`, csitest.Name))
			cp.Idle()
			require.NotEmpty(t, a.readOnly)
			require.Equal(t, capable, <-a.readOnly)
		})
	}
}
