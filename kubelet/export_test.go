package kubelet

import (
	"context"
	"io"
	"io/fs"

	corev1 "k8s.io/api/core/v1"

	"github.com/keelson-dev/keelson/kubelet/logs"
)

// Internals for the tests that use a whole control plane.

const (
	PressureHolds = pressureHolds
	PressureEvery = pressureEvery
	RotateEvery   = rotateEvery
)

// PretendMachine makes the kubelet see a machine with the given free memory, disk size and free disk space.
func (k *Kubelet) PretendMachine(memory func() int64, disk func() (size, free int64)) {
	k.machineUsage = func() (machineUse, error) { return machineUse{available: uint64(memory())}, nil }
	k.diskOf = func(string) (diskUse, error) {
		size, free := disk()
		return diskUse{size: size, free: free}, nil
	}
}

// PretendDisks makes the kubelet see a filesystem of 100 GiB at each path, with the given device number and free GiB.
func (k *Kubelet) PretendDisks(disk func(path string) (device uint64, free int64)) {
	k.diskOf = func(path string) (diskUse, error) {
		device, free := disk(path)
		return diskUse{size: 100 << 30, free: free << 30, device: device}, nil
	}
}

// PretendFiles replaces the machine's files that the kubelet only reads.
func (k *Kubelet) PretendFiles(files fs.FS) { k.files = files }

// Evicted returns the number of evicted pods, by signal.
func (k *Kubelet) Evicted() map[string]int { return k.pressure.evicted() }

// Follow copies the log of a pod's first container until ctx ends.
func (k *Kubelet) Follow(ctx context.Context, to io.Writer, pod *corev1.Pod) error {
	_, seen, _ := k.worker(pod.UID).snapshot()
	return logs.Copy(ctx, to, k.opener(pod, &seen.containers[0]), logs.Options{Follow: true})
}

// PodState counts the entries that the kubelet keeps for pods.
func (k *Kubelet) PodState() int {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.objects.mu.Lock()
	defer k.objects.mu.Unlock()
	k.volumes.mu.Lock()
	defer k.volumes.mu.Unlock()
	return len(k.workers) + len(k.byName) + len(k.objects.entries) + len(k.objects.byPod) + len(k.volumes.tokens) + len(k.volumes.issued) + len(k.volumes.places) + len(k.volumes.ready)
}
