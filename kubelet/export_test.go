package kubelet

import (
	"context"
	"io"
	"io/fs"

	corev1 "k8s.io/api/core/v1"

	"github.com/keelson-dev/keelson/kubelet/logs"
)

// What tests with a whole control plane need of the inside.

const (
	PressureHolds = pressureHolds
	PressureEvery = pressureEvery
	RotateEvery   = rotateEvery
)

// PretendMachine has the agent find another machine than there is: so much free memory, and a disk of a size with so much free.
func (k *Kubelet) PretendMachine(memory func() int64, disk func() (size, free int64)) {
	k.machineUsage = func() (machineUse, error) { return machineUse{available: uint64(memory())}, nil }
	k.diskOf = func(string) (diskUse, error) {
		size, free := disk()
		return diskUse{size: size, free: free}, nil
	}
}

// PretendDisks has the kubelet find a filesystem of 100 GiB at each path, with a device number and so many GiB free.
func (k *Kubelet) PretendDisks(disk func(path string) (device uint64, free int64)) {
	k.diskOf = func(path string) (diskUse, error) {
		device, free := disk(path)
		return diskUse{size: 100 << 30, free: free << 30, device: device}, nil
	}
}

// PretendFiles has the agent find other files below the machine's root than there are, where it only looks.
func (k *Kubelet) PretendFiles(files fs.FS) { k.files = files }

// Evicted is how many pods had to leave, by signal.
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
