package kubelet

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	goruntime "runtime"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"

	"github.com/keelson-dev/keelson/internal/node/podstate"
)

// capacityOf returns the node's capacity: the configured values, or else the machine's.
func capacityOf(c *Config) (corev1.ResourceList, error) {
	out := maps.Clone(c.Capacity)
	if out == nil {
		out = corev1.ResourceList{corev1.ResourceCPU: *resource.NewQuantity(int64(goruntime.NumCPU()), resource.DecimalSI)}
		memory, err := machineMemory()
		if err != nil {
			return nil, fmt.Errorf("kubelet: Config.Capacity is nil and the machine's memory can't be read: %w", err)
		}
		out[corev1.ResourceMemory] = *resource.NewQuantity(memory, resource.BinarySI)
		for size, total := range machineHugePages() {
			out[corev1.ResourceName(corev1.ResourceHugePagesPrefix+resource.NewQuantity(size, resource.BinarySI).String())] = *resource.NewQuantity(total, resource.BinarySI)
		}
	}
	if _, ok := out[corev1.ResourcePods]; !ok {
		out[corev1.ResourcePods] = *resource.NewQuantity(int64(c.MaxPods), resource.DecimalSI)
	}
	if _, ok := out[corev1.ResourceEphemeralStorage]; !ok {
		if disk, err := diskOf(c.Root); err == nil {
			out[corev1.ResourceEphemeralStorage] = *resource.NewQuantity(disk.size, resource.BinarySI)
		} // otherwise it is unknown, and pods that request it are scheduled elsewhere
	}
	for name, q := range out {
		if q.Sign() < 0 {
			return nil, fmt.Errorf("kubelet: Config.Capacity[%s] is %s: want zero or more", name, q.String())
		}
	}
	return out, nil
}

// reservedPIDs is the name of process IDs among the reserved resources.
const reservedPIDs corev1.ResourceName = "pid"

// reservedOf returns the sum of a Config's reserved resources.
func reservedOf(c *Config) (corev1.ResourceList, error) {
	sum := corev1.ResourceList{}
	for field, list := range map[string]corev1.ResourceList{"KubeReserved": c.KubeReserved, "SystemReserved": c.SystemReserved} {
		for name, q := range list {
			if !slices.Contains([]corev1.ResourceName{corev1.ResourceCPU, corev1.ResourceMemory, corev1.ResourceEphemeralStorage, reservedPIDs}, name) || q.Sign() < 0 {
				return nil, fmt.Errorf("kubelet: Config.%s has %s=%s: want zero or more of cpu, memory, ephemeral-storage or pid", field, name, &q)
			}
		}
		podstate.AddTo(sum, list)
	}
	return sum, nil
}

// allocatableOf returns the resources that pods may request: the capacity minus the reserved resources and the hard eviction thresholds.
// Default thresholds and huge pages are not subtracted from a configured capacity.
func allocatableOf(c *Config, capacity, reserved corev1.ResourceList, thresholds []threshold, ownsMachine bool) (corev1.ResourceList, error) {
	out := maps.Clone(capacity)
	for name, signal := range map[corev1.ResourceName]string{corev1.ResourceCPU: "", corev1.ResourceMemory: signalMemory, corev1.ResourceEphemeralStorage: signalNodeDisk} {
		total, left := capacity[name], capacity[name].DeepCopy()
		left.Sub(reserved[name])
		_, configured := c.Capacity[name]
		if !configured || c.EvictionHard != nil {
			left.Sub(*resource.NewQuantity(hardLevel(thresholds, signal, total.Value()), resource.BinarySI))
		}
		if left.Sign() < 0 && (c.EvictionHard != nil || !reserved.Name(name, "").IsZero()) {
			return nil, fmt.Errorf("kubelet: Config.KubeReserved, SystemReserved and EvictionHard keep more %s free than the node's capacity of %s: want less", name, &total)
		}
		for pages, q := range capacity { // huge pages are only for pods that request them
			isMachineMemory := name == corev1.ResourceMemory && ownsMachine && !configured
			if isMachineMemory && strings.HasPrefix(string(pages), corev1.ResourceHugePagesPrefix) {
				left.Sub(q)
			}
		}
		if left.Sign() < 0 {
			left.Set(0)
		}
		if left.Cmp(total) != 0 {
			out[name] = left
		}
	}
	return out, nil
}

// configureResources validates the settings for resources and images, and derives the allocatable resources.
func (k *Kubelet) configureResources() (err error) {
	c := &k.config
	if k.ownsMachine {
		if k.pressure.thresholds, err = thresholdsOf(c); err != nil {
			return err
		}
	} else if len(c.EvictionHard)+len(c.EvictionSoft)+len(c.EvictionSoftGracePeriod)+len(c.EvictionMinimumReclaim) > 0 || c.EvictionMaxPodGracePeriod != 0 {
		return errors.New("kubelet: Config has eviction settings, but the runtime shares its machine: want a container runtime without SharedMachine")
	}
	reserved, err := reservedOf(c)
	if err != nil {
		return err
	}
	if k.allocatable, err = allocatableOf(c, k.capacity, reserved, k.pressure.thresholds, k.ownsMachine); err != nil {
		return err
	}
	if err := k.configureCgroups(reserved); err != nil {
		return err
	}
	return k.puller.configure(c, k.remote)
}

// diskUse is a file system's space, in bytes and inodes. Free is the amount available to users other than root. File systems that allocate
// inodes on demand report zero for both inode counts.
type diskUse struct {
	size, free, inodes, inodesFree int64
	device                         uint64 // identifies the filesystem
}

// diskOf returns the usage of the disk that holds path, which need not exist yet.
func diskOf(path string) (diskUse, error) {
	for {
		use, err := statDisk(path)
		if up := filepath.Dir(path); errors.Is(err, os.ErrNotExist) && up != path {
			path = up
			continue
		}
		return use, err
	}
}
