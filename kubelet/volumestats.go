package kubelet

import (
	"context"
	"path"
	"path/filepath"
	"slices"
	"sync"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/internal/kubernetes/persistent"
	"github.com/keelson-dev/keelson/internal/node/volumemount"
	"github.com/keelson-dev/keelson/kubelet/csi"
)

// volumeStats is the usage of a volume in the kubelet's stats API.
type volumeStats struct {
	fsStats
	Name string          `json:"name"`
	PVC  *claimReference `json:"pvcRef,omitempty"`
}

type claimReference struct {
	Name      string `json:"name"`
	Namespace string `json:"namespace"`
}

// volumeStatsTimeout bounds how long a hung driver delays the other statistics.
const volumeStatsTimeout = 3 * time.Second

// addVolumes asks the drivers for the usage of the pods' volumes, and omits those without a result. So kubelet_volume_stats_used_bytes
// exists only if the driver provides it, or if the size of a local volume is enforced.
func (k *Kubelet) addVolumes(ctx context.Context, pods []podStats) {
	if !k.active() {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, volumeStatsTimeout)
	defer cancel()
	var all sync.WaitGroup
	for i := range pods {
		all.Go(func() { pods[i].Volumes = k.volumes.usage(ctx, pods[i].pod) })
	}
	all.Wait()
}

func (v *volumes) usage(ctx context.Context, pod *corev1.Pod) []volumeStats {
	var out []volumeStats
	for i := range pod.Spec.Volumes {
		vol := &pod.Spec.Volumes[i]
		v.mu.Lock()
		p := v.places[path.Join(string(pod.UID), vol.Name)]
		v.mu.Unlock()
		var s volumeStats
		known := false
		if p.driven != nil {
			s, known = v.drivenUsage(ctx, pod, p.driven)
		} else if p.below != "" {
			s, known = v.limitedUsage(p.below)
		}
		if !known {
			continue
		}
		if vol.CSI == nil {
			s.PVC = &claimReference{Name: persistent.ClaimOf(pod, vol), Namespace: pod.Namespace}
		}
		s.Name = vol.Name
		out = append(out, s)
	}
	return out
}

// limitedUsage returns the usage of a directory whose size the file system limits.
func (v *volumes) limitedUsage(dir string) (volumeStats, bool) {
	if !volumemount.Limited(v.root, dir) {
		return volumeStats{}, false
	}
	disk, err := diskOf(filepath.Join(v.path, filepath.FromSlash(dir)))
	return volumeStats{fsStats: *fsOf(disk, metav1.Now())}, err == nil
}

func (v *volumes) drivenUsage(ctx context.Context, pod *corev1.Pod, d *driven) (volumeStats, bool) {
	if !slices.Contains(v.csi.Pods(), pod.UID) {
		return volumeStats{}, false
	}
	if can, err := v.drivers.Can(ctx, d.volume.Driver, csi.CanTellSize); err != nil || !can {
		return volumeStats{}, false
	}
	use, err := v.csi.Usage(ctx, pod.UID, &d.volume)
	return volumeStats{fsStats: fsStats{
		Time: metav1.Now(), CapacityBytes: told(use.Bytes.Total), UsedBytes: told(use.Bytes.Used), AvailableBytes: told(use.Bytes.Available),
		Inodes: told(use.Files.Total), InodesUsed: told(use.Files.Used), InodesFree: told(use.Files.Available),
	}}, err == nil
}

func told(n int64) *uint64 { return new(uint64(max(n, 0))) }

// volumeSamples returns the metrics of claims, with upstream's names.
func volumeSamples(pods []podStats) samples {
	var out samples
	of := []string{"namespace", "persistentvolumeclaim"}
	families := []family{
		gauge("kubelet_volume_stats_capacity_bytes", "Size of the volume", of...),
		gauge("kubelet_volume_stats_available_bytes", "Available bytes of the volume", of...),
		gauge("kubelet_volume_stats_used_bytes", "Used bytes of the volume", of...),
		gauge("kubelet_volume_stats_inodes", "Files that the volume can have", of...),
		gauge("kubelet_volume_stats_inodes_free", "Files that the volume can have besides those it has", of...),
		gauge("kubelet_volume_stats_inodes_used", "Files in the volume", of...),
	}
	seen := map[claimReference]bool{}
	for i := range pods {
		for _, s := range pods[i].Volumes {
			if s.PVC == nil || seen[*s.PVC] { // several pods may share a claim
				continue
			}
			seen[*s.PVC] = true
			for j, value := range []*uint64{s.CapacityBytes, s.AvailableBytes, s.UsedBytes, s.Inodes, s.InodesFree, s.InodesUsed} {
				out.some(families[j], metav1.Time{}, value, 1, s.PVC.Namespace, s.PVC.Name)
			}
		}
	}
	return out
}
