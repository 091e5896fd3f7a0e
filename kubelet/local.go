package kubelet

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"os"
	"path"
	"path/filepath"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/keelson-dev/keelson/internal/files"
	"github.com/keelson-dev/keelson/internal/node/volumemount"
	"github.com/keelson-dev/keelson/kubelet/volume"
)

// localDir holds the data of a volume of the default StorageClass, relative to the root.
func localDir(name string) string { return path.Join("localvolumes", name) }

// createdFile records that the directory dir of such a volume was created. It is outside localvolumes, which may be a separate disk.
func createdFile(dir string) string { return path.Join("localvolumes-created", path.Base(dir)) }

// localPlace returns the place of a PersistentVolume of the type local, whose path is a directory, a file or a block device.
func (v *volumes) localPlace(pod *corev1.Pod, pv *corev1.PersistentVolume, readOnly bool) (place, error) {
	s := pv.Spec.Local
	info, err := os.Stat(s.Path)
	if err != nil {
		return place{}, err
	}
	p := place{outside: s.Path, local: true, block: pv.Spec.VolumeMode != nil && *pv.Spec.VolumeMode == corev1.PersistentVolumeBlock}
	dir := path.Join(podDir(string(pod.UID)), "volumes/kubernetes.io~local-volume", pv.Name)
	switch isDevice := info.Mode().Type() == fs.ModeDevice; {
	case p.block && !isDevice:
		return place{}, fmt.Errorf("volumeMode is Block, and %s is not a block device", s.Path)
	case p.block:
	case isDevice:
		p.device = &volumemount.Device{Path: s.Path, Options: pv.Spec.MountOptions, ReadOnly: readOnly}
		if s.FSType != nil {
			p.device.FSType = *s.FSType
		}
		p.outside = filepath.Join(v.path, filepath.FromSlash(dir))
	case info.IsDir():
		p.shown = dir
	}
	return p, nil
}

// mountDevice mounts the file system of a local block device for one pod.
func (v *volumes) mountDevice(ctx context.Context, p *place) error {
	device, err := filepath.EvalSymlinks(p.device.Path)
	if err != nil {
		return err
	}
	end, err := v.limits.Take(ctx, device) // two pods must not both format it
	if err != nil {
		return err
	}
	defer end()
	if err := files.MkdirAllUnsynced(p.outside, 0o755); err != nil {
		return err
	}
	return p.device.Mount(ctx, p.outside)
}

// growLocal completes the expansion of a claim whose local volume an administrator has enlarged. again is when to check next.
func (v *volumes) growLocal(ctx context.Context, pod *corev1.Pod, p *place) (again time.Time) {
	v.expand(ctx, pod, p.claim, p.object, func(size int64) (int64, error) {
		if p.device == nil {
			return size, nil // the kubelet did not mount it, so its size is not the kubelet's concern
		}
		return size, p.device.Grow(ctx, p.outside)
	})
	return time.Now().Add(republishEvery)
}

// show exposes a volume that the kubelet does not mount itself in the pod's directory, where backup tools such as Velero look for it.
// Containers use the original path. A kubelet that may not mount creates a link.
func (v *volumes) show(p *place) error {
	if !v.standard || p.shown == "" {
		return nil
	}
	if shown, err := volumemount.Mounted(filepath.Join(v.path, filepath.FromSlash(p.shown))); shown || err != nil {
		return err
	}
	source, err := os.OpenRoot(p.host(v))
	if err != nil {
		return err
	}
	defer func() { _ = source.Close() }()
	err = volumemount.Bind(source, ".", v.root, p.shown)
	if !errors.Is(err, fs.ErrPermission) && !errors.Is(err, errors.ErrUnsupported) {
		return err
	}
	if err := errors.Join(volume.Remove(v.root, p.shown), files.MkdirAllUnsyncedIn(v.root, path.Dir(p.shown), 0o755)); err != nil {
		return err
	}
	return v.root.Symlink(p.host(v), p.shown)
}

// makeLocal creates the directory of a local volume durably: data that a pod syncs is only as safe as the path to it. It does not
// create it a second time, because a database would start on an empty directory as if it had never had data.
func (v *volumes) makeLocal(dir string) error {
	_, err := v.root.Lstat(createdFile(dir))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	created := err == nil
	if info, err := v.root.Lstat(dir); err != nil || !info.IsDir() {
		if created {
			return fmt.Errorf("the volume's directory %s is missing: restore it, or create it to start with an empty volume", filepath.Join(v.path, filepath.FromSlash(dir)))
		}
		if err := files.MkdirAllIn(v.root, path.Dir(dir), 0o755); err != nil {
			return err
		}
		if err := volume.MakeDir(v.root, dir, 0o777); err != nil {
			return err
		}
	}
	if created {
		return nil
	}
	if err := errors.Join(files.SyncDir(v.root, dir), files.SyncDir(v.root, path.Dir(dir)), files.MkdirAllIn(v.root, path.Dir(createdFile(dir)), 0o700)); err != nil {
		return err
	}
	return files.Replace(v.root, createdFile(dir), nil, 0o600)
}

// serveRemoval removes the directory of a local volume that no claim needs any more. See controller/localvolume.
func (k *Kubelet) serveRemoval(w http.ResponseWriter, r *http.Request) {
	name := r.PathValue("volume")
	if err := checkHandle(name); err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}
	if !k.active() {
		http.Error(w, "the node agent does not run", http.StatusServiceUnavailable)
		return
	}
	if k.volumes.users(localDir(name)) > 0 {
		http.Error(w, fmt.Sprintf("a pod that is still here uses volume %s", name), http.StatusConflict)
		return
	}
	err := volumemount.Unlimit(k.root, localDir(name))
	if err == nil {
		err = volume.Remove(k.root, localDir(name))
	}
	if err == nil {
		err = volume.Remove(k.root, createdFile(name))
	}
	if err == nil { // the PersistentVolume is deleted next, and nothing would remove a directory that came back
		if err = files.SyncDir(k.root, path.Dir(localDir(name))); errors.Is(err, fs.ErrNotExist) {
			err = nil
		}
	}
	if err != nil {
		http.Error(w, err.Error(), http.StatusInternalServerError)
	}
}

// users returns how many pods on this node use a local volume.
func (v *volumes) users(below string) int {
	v.mu.Lock()
	defer v.mu.Unlock()
	n := 0
	for _, p := range v.places {
		if p.below == below {
			n++
		}
	}
	return n
}
