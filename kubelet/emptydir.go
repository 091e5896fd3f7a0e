package kubelet

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	"k8s.io/apimachinery/pkg/types"

	"github.com/keelson-dev/keelson/internal/node/podstate"
	"github.com/keelson-dev/keelson/internal/node/volumemount"
	"github.com/keelson-dev/keelson/kubelet/volume"
)

// sizeEvery is how often an emptyDir with a sizeLimit is measured, as in Kubernetes.
const sizeEvery = time.Minute

// exceeded is the error that fails a pod whose volume exceeds its size limit.
type exceeded struct{ volume, limit string }

func (e *exceeded) Error() string {
	return fmt.Sprintf("Usage of EmptyDir volume %q exceeds the limit %q.", e.volume, e.limit)
}

// emptyDir creates a volume that lives as long as its pod.
func (v *volumes) emptyDir(pod *corev1.Pod, vol *corev1.Volume, f *features, group int) (again time.Time, err error) {
	dir := v.dir(pod, vol)
	if err := volume.MakeDir(v.root, dir, 0o777); err != nil {
		return again, err
	}
	inMemory := vol.EmptyDir.Medium != corev1.StorageMediumDefault
	if inMemory && pod.Status.PodIP == "" { // later, its containers already use the directory
		if err := v.mountMemory(pod, vol, f); errors.Is(err, fs.ErrPermission) || errors.Is(err, errors.ErrUnsupported) {
			v.warn(pod, corev1.EventTypeWarning, "VolumeOnDisk", "Volume %s is on the disk and not in memory: %v", vol.Name, err)
		} else if err != nil {
			return again, err
		}
	}
	limit := vol.EmptyDir.SizeLimit
	limitedOnDisk := limit != nil && !limit.IsZero() && !inMemory
	if limitedOnDisk && f.containers {
		used, err := volume.Size(v.root, dir)
		if err != nil {
			return again, err
		}
		if used > limit.Value() {
			return again, &exceeded{vol.Name, limit.String()}
		}
		again = time.Now().Add(sizeEvery)
	}
	if group < 0 {
		return again, nil
	}
	return again, v.once(pod, vol, func() error { return volume.SetGroup(v.root, dir, group, true) })
}

func (v *volumes) mountMemory(pod *corev1.Pod, vol *corev1.Volume, f *features) error {
	if !f.containers {
		return fmt.Errorf("medium %s needs a container runtime: %w", vol.EmptyDir.Medium, errors.ErrUnsupported)
	}
	kind, options, err := memoryMount(pod, vol.EmptyDir, v.node)
	if err != nil {
		return err
	}
	return volumemount.Mount(v.root, v.dir(pod, vol), kind, options)
}

// memoryMount returns the file system type and options for an emptyDir in memory. Its size is at most the pod's memory limit or, without
// one, the node's memory.
func memoryMount(pod *corev1.Pod, e *corev1.EmptyDirVolumeSource, node corev1.ResourceList) (kind, options string, err error) {
	limits := podstate.SumOf(pod, func(r *corev1.ResourceRequirements) corev1.ResourceList { return r.Limits })
	if e.Medium == corev1.StorageMediumMemory {
		size := node.Memory().Value()
		for i := range pod.Spec.Containers {
			if pod.Spec.Resources == nil && pod.Spec.Containers[i].Resources.Limits.Memory().IsZero() {
				delete(limits, corev1.ResourceMemory) // a container without a limit can use all memory
			}
		}
		for _, q := range []*resource.Quantity{limits.Memory(), e.SizeLimit} {
			isSet := q != nil && q.Value() > 0
			if isSet && (size == 0 || q.Value() < size) {
				size = q.Value()
			}
		}
		return "tmpfs", fmt.Sprintf("mode=1777,size=%d", size), nil
	}
	wanted, _ := strings.CutPrefix(string(e.Medium), string(corev1.StorageMediumHugePagesPrefix))
	var sizes []string
	for name, q := range limits {
		text, ok := strings.CutPrefix(string(name), hugePages)
		matchesMedium := e.Medium == corev1.StorageMediumHugePages || text == wanted
		if ok && !q.IsZero() && matchesMedium {
			sizes = append(sizes, text)
		}
	}
	if len(sizes) != 1 {
		return "", "", fmt.Errorf(
			"medium %s: the pod needs a limit for that huge page size, or for exactly one size if the medium has none", e.Medium)
	}
	page, err := resource.ParseQuantity(sizes[0])
	return "hugetlbfs", fmt.Sprintf("mode=0777,pagesize=%d", page.Value()), err
}

// inMemory keeps secret data off the disk, if pods run in containers and the kubelet may mount. Running containers keep the existing
// directory.
func (v *volumes) inMemory(pod *corev1.Pod, dir string, f *features) error {
	if !f.containers || pod.Status.PodIP != "" {
		return nil
	}
	if err := volume.MakeDir(v.root, dir, 0o755); err != nil {
		return err
	}
	err := volumemount.Mount(v.root, dir, "tmpfs", "mode=0755,noswap")
	if errors.Is(err, syscall.EINVAL) { // Linux before 6.4
		err = volumemount.Mount(v.root, dir, "tmpfs", "mode=0755")
	}
	if errors.Is(err, fs.ErrPermission) || errors.Is(err, errors.ErrUnsupported) {
		return nil
	}
	return err
}

// groupOf returns the group that owns a pod's volumes, or a negative number for none.
func (v *volumes) groupOf(pod *corev1.Pod, f *features) int {
	sc := pod.Spec.SecurityContext
	noFSGroup := sc == nil || sc.FSGroup == nil
	switch {
	case noFSGroup || (os.Geteuid() != 0 && !f.containers): // processes have the kubelet's user and permissions
		return -1
	case os.Geteuid() != 0:
		v.warn(pod, corev1.EventTypeWarning, "FSGroupIgnored", "Volumes don't belong to group %d: the node agent doesn't run as root", *sc.FSGroup)
		return -1
	}
	return int(*sc.FSGroup)
}

// forgetLost removes the files below the root of pods that neither the API server nor the runtime knows: the kubelet was down when they
// terminated.
func (k *Kubelet) forgetLost(ctx context.Context, sandboxes map[types.UID]string) error {
	lost := func(uid types.UID) bool { return k.worker(uid) == nil && sandboxes[uid] == "" }
	var errs []error
	if k.config.podLogs() == k.config.privateLogs() { // elsewhere, logs of unknown pods may be another kubelet's
		errs = append(errs, k.removePodLogs(lost))
	}
	for _, dir := range []string{"pods", recordsDir} {
		entries, err := fs.ReadDir(k.root.FS(), dir)
		if !errors.Is(err, fs.ErrNotExist) {
			errs = append(errs, err)
		}
		for _, e := range entries {
			if uid := e.Name(); lost(types.UID(uid)) && !strings.HasPrefix(uid, ".") { // not a record that is being written
				errs = append(errs, k.forget(ctx, uid))
			}
		}
	}
	return errors.Join(errs...)
}

// freeAll removes the memory-backed volumes and the cgroups of all pods. Pods that start again find those volumes empty, as after a reboot.
func (k *Kubelet) freeAll(ctx context.Context) error {
	dir := filepath.Join(k.config.Root, "pods")
	errs := []error{k.freeVolumes(ctx), volumemount.Unmount(dir)}
	pods, err := os.ReadDir(dir)
	if !errors.Is(err, fs.ErrNotExist) {
		errs = append(errs, err)
	}
	for _, p := range pods {
		errs = append(errs, k.removePodCgroup(ctx, p.Name()))
	}
	k.removeNodeCgroups()
	return errors.Join(errs...)
}
