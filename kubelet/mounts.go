package kubelet

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path"
	"strings"

	corev1 "k8s.io/api/core/v1"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

	"github.com/keelson-dev/keelson/kubelet/volume"
)

// mounts returns the mounts of a container's volumes, and of the files that every container gets.
func (k *Kubelet) mounts(ctx context.Context, pod *corev1.Pod, spec *corev1.Container, attempt uint32, f *features, find func(string) (string, bool)) ([]*runtimeapi.Mount, error) {
	var out []*runtimeapi.Mount
	sources := map[string]source{} // by mount path
	for i := range spec.VolumeMounts {
		m := &spec.VolumeMounts[i]
		src, err := k.volumes.hostOf(ctx, pod, m, find)
		if err != nil {
			return nil, err
		}
		if f.containers && src.volume != "" && src.sub != "" {
			// Pin the subPath. Otherwise another container of the pod could replace it with a symlink to the node's files before the
			// runtime mounts it.
			if src.host, err = k.volumes.fixed(pod, spec.Name, i, &src); err != nil {
				return nil, fmt.Errorf("volumeMount %q: subPath %q: %w", m.Name, src.sub, err)
			}
		}

		mount := &runtimeapi.Mount{ContainerPath: m.MountPath, HostPath: src.host, Readonly: m.ReadOnly || src.readOnly, SelinuxRelabel: src.relabel}
		sources[path.Join("/", m.MountPath)] = src
		if !f.containers {
			k.warnOfProcessMount(pod, m)
		}
		if src.image != "" {
			mount.Image, mount.ImageSubPath = &runtimeapi.ImageSpec{Image: src.image, UserSpecifiedImage: src.image}, src.sub
		}
		if m.MountPropagation != nil {
			switch *m.MountPropagation {
			case corev1.MountPropagationHostToContainer:
				mount.Propagation = runtimeapi.MountPropagation_PROPAGATION_HOST_TO_CONTAINER
			case corev1.MountPropagationBidirectional:
				mount.Propagation = runtimeapi.MountPropagation_PROPAGATION_BIDIRECTIONAL
			}
		}

		// If the pod's runtime handler lacks support, IfPossible falls back to a plain read-only mount, and Enabled fails.
		if deep := m.RecursiveReadOnly; f.containers && deep != nil && *deep != corev1.RecursiveReadOnlyDisabled {
			handler, err := k.runtimeHandler(ctx, pod)
			if err != nil {
				return nil, err
			}
			if mount.RecursiveReadOnly = f.deepReadOnly[handler]; !mount.RecursiveReadOnly && *deep == corev1.RecursiveReadOnlyEnabled {
				return nil, fmt.Errorf("volumeMount %q: recursiveReadOnly: Enabled: the runtime does not support it; "+
					"it needs containerd 2.0 or CRI-O 1.30, runc 1.1 and Linux 5.12", m.Name)
			}
		}
		out = append(out, mount)
	}

	// The kubelet writes these files for the pod, so it is safe to relabel them, and SELinux would deny access otherwise.
	message, err := k.messageMount(pod, spec, attempt)
	hosts, err2 := k.hostsMount(pod, spec)
	if err := errors.Join(err, err2); err != nil {
		return nil, err
	}
	for _, m := range []*runtimeapi.Mount{message, hosts} {
		if m != nil {
			m.SelinuxRelabel = true
			out = append(out, m)
		}
	}

	// This comes last because any mount, including those two, may lie inside a read-only volume, where the runtime cannot create its mount
	// point.
	return out, k.volumes.nest(out, sources)
}

// warnOfProcessMount reports the options of a mount that only containers get.
func (k *Kubelet) warnOfProcessMount(pod *corev1.Pod, m *corev1.VolumeMount) {
	if e := volumeNamed(pod, m.Name).EmptyDir; e != nil && e.SizeLimit != nil && !e.SizeLimit.IsZero() {
		k.event(pod, corev1.EventTypeWarning, "SizeLimitIgnored", "Volume %s: sizeLimit needs a container runtime", m.Name)
	}
	if p := m.MountPropagation; p != nil && *p != corev1.MountPropagationNone {
		k.event(pod, corev1.EventTypeWarning, "MountOptionsIgnored", "volumeMount %s: mountPropagation needs a container runtime", m.Name)
	}
	if r := m.RecursiveReadOnly; r != nil && *r == corev1.RecursiveReadOnlyEnabled {
		k.event(pod, corev1.EventTypeWarning, "MountOptionsIgnored", "volumeMount %s: recursiveReadOnly needs a container runtime", m.Name)
	}
}

// nest creates the mount points of those mounts that lie inside a configMap, secret, downwardAPI or projected volume.
func (v *volumes) nest(mounts []*runtimeapi.Mount, sources map[string]source) error {
	for _, m := range mounts {
		inner := path.Join("/", m.ContainerPath)
		for outer := inner; outer != "/"; {
			outer = path.Dir(outer)
			src, mounted := sources[outer]
			if src.payload != "" {
				info, err := os.Stat(m.HostPath) // an image, or a hostPath that the runtime will create, is a directory
				name := path.Join(src.sub, strings.TrimPrefix(inner[len(outer):], "/"))
				if err := volume.MountPoint(v.root, src.payload, name, err != nil || info.IsDir()); err != nil {
					return fmt.Errorf("mount point %s inside the volume at %s: %w", inner, outer, err)
				}
			}
			if mounted {
				break
			}
		}
	}
	return nil
}
