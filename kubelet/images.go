package kubelet

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"slices"
	"time"

	"go.uber.org/zap"
	corev1 "k8s.io/api/core/v1"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"
)

// Once disk usage reaches the high threshold, unused images are removed until it is down to the low one. These are upstream's defaults.
const (
	imagesHigh   = 85 // percent
	imagesLow    = 80
	imageMinAge  = 2 * time.Minute // minimum time unused
	imagesEvery  = time.Minute
	imageRemoval = 2 * time.Minute // timeout for one removal
)

// image is an image in the runtime.
type image struct {
	id     string
	size   uint64
	pinned bool      // the runtime wants to keep it
	unused time.Time // unused since; zero while in use
	last   time.Time // last used, or first seen
}

// imagesOf merges the runtime's list of images with the known images, by ID.
func imagesOf(list []*runtimeapi.Image, containers []*runtimeapi.Container, sandboxImage string, before map[string]image, now time.Time) map[string]image {
	used := map[string]bool{}
	for _, c := range containers { // runtimes name images in different ways
		used[c.GetImageId()], used[c.GetImageRef()], used[c.GetImage().GetImage()] = true, true, true
	}
	delete(used, "")
	out := map[string]image{}
	for _, i := range list {
		names := slices.Concat([]string{i.GetId()}, i.GetRepoTags(), i.GetRepoDigests())
		known, ok := before[i.GetId()]
		next := image{id: i.GetId(), size: i.GetSize(), pinned: i.GetPinned() || slices.Contains(names, sandboxImage), unused: known.unused, last: known.last}
		if !ok {
			next.last = now
		}
		if slices.ContainsFunc(names, func(n string) bool { return used[n] }) {
			next.unused, next.last = time.Time{}, now
		} else if next.unused.IsZero() {
			next.unused = now
		}
		out[next.id] = next
	}
	return out
}

// The limits of the image list in a Node's status. Source: the kubelet's defaults.
const (
	listedImages = 50
	listedNames  = 5 // per image
)

// nodeImages returns the largest images, which a Node lists for the scheduler.
func nodeImages(list []*runtimeapi.Image) []corev1.ContainerImage {
	var out []corev1.ContainerImage
	for _, i := range list {
		names := slices.Concat(i.GetRepoDigests(), i.GetRepoTags())
		if len(names) == 0 || i.GetSize() <= 1 { // a process has a name and no image
			continue
		}
		out = append(out, corev1.ContainerImage{Names: names[:min(len(names), listedNames)], SizeBytes: int64(i.GetSize())}) //nolint:gosec // no image has 8 EiB
	}
	slices.SortFunc(out, func(a, b corev1.ContainerImage) int {
		return cmp.Or(cmp.Compare(b.SizeBytes, a.SizeBytes), cmp.Compare(a.Names[0], b.Names[0]))
	})
	return out[:min(len(out), listedImages)]
}

// dispensable chooses the images to remove to free need bytes, least recently used first.
func dispensable(images map[string]image, need int64, now time.Time) []image {
	var out []image
	for _, i := range images {
		if !i.pinned && !i.unused.IsZero() && now.Sub(i.unused) >= imageMinAge {
			out = append(out, i)
		}
	}
	slices.SortFunc(out, func(a, b image) int { return cmp.Or(a.last.Compare(b.last), cmp.Compare(a.id, b.id)) })
	for n, i := range out {
		if need <= 0 {
			return out[:n]
		}
		need -= int64(i.size)
	}
	return out
}

// excess returns how many bytes to free on an image disk, or zero if it is not full.
func excess(disk diskUse) int64 {
	if disk.size == 0 || (disk.size-disk.free)*100 < disk.size*imagesHigh {
		return 0
	}
	return disk.size*(100-imagesLow)/100 - disk.free
}

// imageKeeper tracks the runtime's images. One goroutine uses it.
type imageKeeper struct {
	kubelet *Kubelet
	images  map[string]image
}

// look determines which images are in use, and returns the usage of their disk.
func (i *imageKeeper) look(ctx context.Context) (diskUse, error) {
	k := i.kubelet
	ctx, cancel := context.WithTimeout(ctx, k.config.queryTimeout())
	defer cancel()
	list, err := k.runtime.ListImages(ctx, nil)
	containers, err2 := k.runtime.ListContainers(ctx, nil)
	state, err3 := k.runtime.Status(ctx, true)
	disk, err4 := k.imageDisk(ctx)
	mounted, err5 := k.mountedImages(ctx)
	if err := errors.Join(err, err2, err3, err4, err5); err != nil {
		return diskUse{}, err
	}
	// Since 1.7.3, containerd pins the sandbox image. Earlier versions name it in their configuration.
	var config struct{ SandboxImage string }
	_ = json.Unmarshal([]byte(state.GetInfo()["config"]), &config)
	i.images = imagesOf(list, slices.Concat(containers, mounted), config.SandboxImage, i.images, time.Now())
	return disk, nil
}

// mountedImages returns the images that unfinished pods use as volumes, each as a container of that image. The runtime's list of
// containers does not include their mounts.
func (k *Kubelet) mountedImages(ctx context.Context) ([]*runtimeapi.Container, error) {
	var users []*runtimeapi.Container
	for _, w := range k.all() {
		pod, _, _ := w.snapshot()
		for i := range pod.Spec.Volumes {
			source := pod.Spec.Volumes[i].Image
			if source == nil || w.rests() {
				continue
			}
			found, err := k.runtime.ImageStatus(ctx, &runtimeapi.ImageSpec{Image: source.Reference, UserSpecifiedImage: source.Reference}, false)
			if err != nil && ctx.Err() != nil { // any other error is that of an invalid reference, which must not stop the collection
				return nil, err
			}
			users = append(users, &runtimeapi.Container{ImageId: found.GetImage().GetId(), ImageRef: source.Reference})
		}
	}
	return users, nil
}

// imageDisk returns the usage of the disk that holds the images.
func (k *Kubelet) imageDisk(ctx context.Context) (diskUse, error) {
	info, err := k.runtime.ImageFsInfo(ctx)
	if err != nil {
		return diskUse{}, err
	}
	if len(info.GetImageFilesystems()) == 0 {
		return diskUse{}, errors.New("the runtime reports no image file system")
	}
	return k.diskOf(info.GetImageFilesystems()[0].GetFsId().GetMountpoint())
}

// remove removes unused images until need bytes are free, and returns the bytes freed.
func (i *imageKeeper) remove(ctx context.Context, need int64) int64 {
	k := i.kubelet
	var freed int64
	for _, unused := range dispensable(i.images, need, time.Now()) {
		limited, cancel := context.WithTimeout(ctx, imageRemoval)
		err := k.runtime.RemoveImage(limited, &runtimeapi.ImageSpec{Image: unused.id})
		cancel()
		if ctx.Err() != nil {
			return freed
		}
		if err != nil {
			k.logger.Warn("remove an unused image", zap.String("image", unused.id), zap.Error(err))
			continue
		}
		delete(i.images, unused.id)
		freed += int64(unused.size)
		k.logger.Info("removed an unused image", zap.String("image", unused.id), zap.Uint64("bytes", unused.size))
	}
	return freed
}

// tidy removes images when their disk is nearly full.
func (i *imageKeeper) tidy(ctx context.Context) {
	disk, err := i.look(ctx)
	if err != nil {
		if ctx.Err() == nil {
			i.kubelet.logger.Warn("image garbage collection failed", zap.Error(err))
		}
		return
	}
	if need := excess(disk); need > 0 {
		if freed := i.remove(ctx, need); freed < need {
			i.kubelet.logger.Warn("the disk of images is nearly full, and few are unused", zap.Int64("wanted", need), zap.Int64("freed", freed))
		}
	}
}
