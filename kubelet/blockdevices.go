package kubelet

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"

	corev1 "k8s.io/api/core/v1"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"
)

// addBlockDevices adds a container's volumeDevices. For a plain process they are mounted at their paths.
func (k *Kubelet) addBlockDevices(ctx context.Context, pod *corev1.Pod, spec *corev1.Container, config *runtimeapi.ContainerConfig, f *features) error {
	for _, d := range spec.VolumeDevices {
		vol := volumeNamed(pod, d.Name)
		if vol == nil {
			return fmt.Errorf("volumeDevice %q: the pod has no such volume", d.Name)
		}
		p, err := k.volumes.persistent(ctx, pod, vol)
		if err == nil && !p.block {
			err = errors.New("the volume has a file system: want it in volumeMounts")
		}
		host := p.outside
		if err == nil {
			host, err = filepath.EvalSymlinks(host)
		}
		if err != nil {
			return fmt.Errorf("volumeDevice %q: %w", d.Name, err)
		}
		if !f.containers {
			config.Mounts = append(config.Mounts, &runtimeapi.Mount{ContainerPath: d.DevicePath, HostPath: host, Readonly: p.readOnly})
			continue
		}
		permissions := "mrw"
		if p.readOnly {
			permissions = "mr"
		}
		config.Devices = append(config.Devices, &runtimeapi.Device{ContainerPath: d.DevicePath, HostPath: host, Permissions: permissions})
	}
	return nil
}
