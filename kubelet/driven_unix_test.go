//go:build unix

package kubelet_test

import (
	"os"
	"syscall"
	"testing"
	"testing/synctest"

	spec "github.com/container-storage-interface/spec/lib/go/csi"
	"github.com/stretchr/testify/require"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

	"github.com/keelson-dev/keelson/kubelet/csi/csitest"
	"github.com/keelson-dev/keelson/runtime/runtimetest"
)

// TestGroupsOfDrivenVolumes checks whether the kubelet or the driver applies the pod's fsGroup.
func TestGroupsOfDrivenVolumes(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("needs root: others can't give files to any group")
	}
	for _, theirs := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			fake := runtimetest.New(runtimetest.Config{})
			d := drive(newNodeOn(t, fake, &injecting{registry: &registry{Runtime: fake}, got: map[string]*runtimeapi.ContainerConfig{}}), csitest.Config{MountGroup: theirs})
			id := d.volume("data", "")
			d.attach(id, "data")
			d.run(using("web", "data", "") + "  securityContext: {fsGroup: 4321}\n")
			d.wait("web", ready)
			info, err := os.Stat(d.storage.Data(id))
			require.NoError(t, err)
			require.Equal(t, uint32(4321), info.Sys().(*syscall.Stat_t).Gid)
			require.Equal(t, !theirs, info.Mode()&os.ModeSetgid != 0, "the driver sets none")
			group := d.calls()[1].Request.(*spec.NodePublishVolumeRequest).VolumeCapability.GetMount().VolumeMountGroup
			require.Equal(t, map[bool]string{true: "4321"}[theirs], group)
		})
	}
}
