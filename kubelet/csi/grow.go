package csi

import (
	"context"
	"fmt"

	spec "github.com/container-storage-interface/spec/lib/go/csi"
	"k8s.io/apimachinery/pkg/types"
)

// Expand calls NodeExpandVolume to grow a volume to size bytes, and returns the resulting capacity. The volume must
// have been mounted for the pod with [Manager.Mount].
func (m *Manager) Expand(ctx context.Context, pod types.UID, v *Volume, size int64, secrets map[string]string) (int64, error) {
	key := keyOf(v.Driver, v.Handle)
	end, err := m.turns.Take(ctx, key)
	if err != nil {
		return 0, err
	}
	defer end()
	r := m.find(key)
	if r == nil || !r.Pods[pod].done {
		return 0, fmt.Errorf("volume %s is not mounted", v.Name)
	}
	d, err := m.config.Drivers.driver(ctx, v.Driver)
	if err != nil {
		return 0, err
	}
	request := &spec.NodeExpandVolumeRequest{
		VolumeId: v.Handle, VolumePath: m.path(m.Target(pod, v)), CapacityRange: &spec.CapacityRange{RequiredBytes: size},
		VolumeCapability: v.capability(d.can), Secrets: secrets,
	}
	if r.Stage != "" {
		request.StagingTargetPath = m.path(r.Stage)
	}
	has := size
	err = m.ask(ctx, v.Driver, "NodeExpandVolume", func(ctx context.Context) error {
		out, err := d.node.NodeExpandVolume(ctx, request)
		if out.GetCapacityBytes() > 0 {
			has = out.CapacityBytes
		}
		return err
	})
	return has, err
}

// Usage is the space and inode usage of a volume. Values that the driver does not report are zero.
type Usage struct {
	Bytes, Files struct{ Total, Used, Available int64 }
}

// Usage calls NodeGetVolumeStats to get the usage of a pod's volume. The driver must have the [CanTellSize] capability.
func (m *Manager) Usage(ctx context.Context, pod types.UID, v *Volume) (Usage, error) {
	var use Usage
	d, err := m.config.Drivers.driver(ctx, v.Driver)
	if err != nil {
		return use, err
	}
	request := &spec.NodeGetVolumeStatsRequest{VolumeId: v.Handle, VolumePath: m.path(m.Target(pod, v))}
	if r := m.find(keyOf(v.Driver, v.Handle)); r != nil && r.Stage != "" {
		request.StagingTargetPath = m.path(r.Stage)
	}
	err = m.ask(ctx, v.Driver, "NodeGetVolumeStats", func(ctx context.Context) error {
		out, err := d.node.NodeGetVolumeStats(ctx, request)
		for _, u := range out.GetUsage() {
			to := &use.Bytes
			if u.Unit == spec.VolumeUsage_INODES {
				to = &use.Files
			}
			to.Total, to.Used, to.Available = u.Total, u.Used, u.Available
		}
		return err
	})
	return use, err
}
