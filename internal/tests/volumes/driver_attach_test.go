package volumes_test

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"

	"github.com/container-storage-interface/spec/lib/go/csi"
	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"github.com/keelson-dev/keelson/apiserver/kind"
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

// detacher reports the handle and the password of each detach.
type detacher struct {
	attacher
	detached chan string
}

func (d detacher) ControllerUnpublishVolume(
	_ context.Context, r *csi.ControllerUnpublishVolumeRequest,
) (*csi.ControllerUnpublishVolumeResponse, error) {
	d.detached <- r.VolumeId + " " + r.Secrets["password"]
	return &csi.ControllerUnpublishVolumeResponse{}, nil
}

func TestDetachKeepsTheSecretOfADeletedVolume(t *testing.T) {
	const volume = `{apiVersion: v1, kind: PersistentVolume, metadata: {name: v},
		spec: {capacity: {storage: 1Gi}, accessModes: [ReadWriteOnce], csi: {driver: %s, volumeHandle: %s}}}`
	const secret = ", controllerPublishSecretRef: {namespace: default, name: %s}"
	for replacement, want := range map[string]string{
		"":                                   "h first",
		"h":                                  "h first",
		"h" + fmt.Sprintf(secret, "new"):     "h second",
		"other" + fmt.Sprintf(secret, "new"): "h first",
	} {
		synctest.Test(t, func(t *testing.T) {
			cp := controllertest.New(t)
			d := detacher{attacher{csitest.New(csitest.Config{Dir: t.TempDir()}), true, make(chan bool, 10)}, make(chan string, 10)}
			require.NoError(t, volumedriver.New(cp.Manager, volumedriver.Config{Name: csitest.Name, Controller: d}))
			cp.Start()
			cp.Apply(fmt.Sprintf(volume, csitest.Name, "h"+fmt.Sprintf(secret, "old")))
			cp.Apply(fmt.Sprintf(`
{apiVersion: v1, kind: Secret, metadata: {name: old}, stringData: {password: first}}
---
{apiVersion: v1, kind: Secret, metadata: {name: new}, stringData: {password: second}}
---
{apiVersion: storage.k8s.io/v1, kind: CSINode, metadata: {name: a}, spec: {drivers: [{name: %[1]s, nodeID: id-a}]}}
---
{apiVersion: storage.k8s.io/v1, kind: VolumeAttachment, metadata: {name: va},
 spec: {attacher: %[1]s, nodeName: a, source: {persistentVolumeName: v}}}`, csitest.Name))
			cp.Idle()
			require.True(t, controllertest.Get(cp, kind.VolumeAttachment, "", "va").Status.Attached)

			controllertest.Delete(cp, kind.PersistentVolume, "", "v")
			controllertest.Mutate(cp, kind.PersistentVolume, "", "v", func(v *corev1.PersistentVolume) { v.Finalizers = nil })
			if replacement != "" {
				cp.Apply(fmt.Sprintf(volume, csitest.Name, replacement))
			}
			cp.Idle()
			controllertest.Delete(cp, kind.VolumeAttachment, "", "va")
			cp.Idle()
			require.NotEmpty(t, d.detached)
			require.Equal(t, want, <-d.detached, "replaced by %q", replacement)
			require.False(t, controllertest.Exists(cp, kind.VolumeAttachment, "", "va"))
		})
	}
}
