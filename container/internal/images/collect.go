package images

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"go.uber.org/zap"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

	"github.com/keelson-dev/keelson/internal/rungroup"
)

const (
	collectInterval = time.Minute
	removalTimeout  = 2 * time.Minute

	maxUnused = 24 * time.Hour

	// Above highPercent, images that have been unused for minUnused are removed until the file system is at lowPercent. These are the
	// kubelet's defaults.
	highPercent = 85
	lowPercent  = 80
	minUnused   = 2 * time.Minute
)

// Run removes unused images until ctx is canceled. Call it once.
func (s *Store) Run(ctx context.Context) {
	if !s.storesImages {
		<-ctx.Done()
		return
	}
	defer s.inventory.save(0)
	for rungroup.Sleep(ctx, collectInterval) {
		// Pruning comes first, so that a record outlasts its image by an interval: a pull that has just listed the image would otherwise
		// treat it as public.
		if err := errors.Join(s.pruneAccess(ctx), s.collect(ctx)); err != nil && ctx.Err() == nil {
			s.logger.Warn("image garbage collection failed", zap.Error(err))
		}
		s.inventory.save(savePrecision)
	}
}

// collect removes the images that are due. It asks the runtime again before each, since a removal takes time, and since an image's size
// does not tell how much space it shares with others.
func (s *Store) collect(ctx context.Context) error {
	var errs []error
	tried := map[string]bool{}
	full := false
	for !s.inventory.empty() {
		limit := float64(highPercent)
		if full {
			limit = lowPercent
		}
		full = s.usedPercent(ctx) > limit
		minAge := maxUnused
		if full {
			minAge = minUnused
		}
		asOf := time.Now()
		inUse, err := s.imagesInUse(ctx)
		if err != nil {
			errs = append(errs, err)
			break
		}
		due := slices.DeleteFunc(s.inventory.observe(inUse, asOf, minAge), func(id string) bool { return tried[id] })
		if len(due) == 0 {
			break
		}
		tried[due[0]] = true
		errs = append(errs, s.remove(ctx, due[0], asOf))
	}
	return errors.Join(errs...)
}

// usedPercent returns how full the image file system is. It returns 0 if that is unknown, as when the runtime has other mounts than the
// agent, so that images are still removed by age.
func (s *Store) usedPercent(ctx context.Context) float64 {
	ctx, cancel := context.WithTimeout(ctx, queryTimeout)
	defer cancel()
	info, err := s.rt.ImageFsInfo(ctx)
	var percent float64
	if filesystems := info.GetImageFilesystems(); err == nil && len(filesystems) > 0 {
		percent, err = s.diskUsage(filesystems[0].GetFsId().GetMountpoint())
	}
	if err != nil {
		s.logger.Debug("measure the image file system", zap.Error(err))
	}
	return percent
}

// imagesInUse reports for the ID of each present image whether it is pinned, is the sandbox image, or has a container in any state.
func (s *Store) imagesInUse(ctx context.Context) (map[string]bool, error) {
	ctx, cancel := context.WithTimeout(ctx, queryTimeout)
	defer cancel()
	images, err := s.rt.ListImages(ctx, nil)
	if err != nil {
		return nil, fmt.Errorf("list images: %w", err)
	}
	sandboxImage, err := s.sandboxImage(ctx)
	if err != nil {
		return nil, fmt.Errorf("find the sandbox image: %w", err)
	}
	containers, err := s.rt.ListContainers(ctx, nil)
	if err != nil {
		return nil, fmt.Errorf("list containers: %w", err)
	}
	used := map[string]bool{sandboxImage: true}
	for _, c := range containers {
		for _, name := range []string{c.GetImageId(), c.GetImageRef(), c.GetImage().GetImage()} { // runtimes differ in which they set
			used[name] = true
		}
	}
	inUse := map[string]bool{}
	for _, image := range images {
		names := slices.Concat([]string{image.GetId()}, image.GetRepoTags(), image.GetRepoDigests())
		inUse[image.GetId()] = image.GetPinned() || slices.ContainsFunc(names, func(name string) bool { return used[name] })
	}
	return inUse, nil
}

// sandboxImage returns the ID of the sandbox image, if the runtime names one. containerd pins it only since 1.7.3.
func (s *Store) sandboxImage(ctx context.Context) (string, error) {
	state, err := s.rt.Status(ctx, true)
	if err != nil {
		return "", err
	}
	var config struct{ SandboxImage string }
	_ = json.Unmarshal([]byte(state.GetInfo()["config"]), &config) // other runtimes have another format, or none
	if config.SandboxImage == "" {
		return "", nil
	}
	image, err := s.status(ctx, config.SandboxImage)
	return image.GetId(), err
}

// remove removes an image, unless it has been requested since asOf.
func (s *Store) remove(ctx context.Context, id string, asOf time.Time) error {
	if !s.inventory.beginRemoval(id, asOf) {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, removalTimeout)
	defer cancel()
	err := s.rt.RemoveImage(ctx, &runtimeapi.ImageSpec{Image: id})
	s.inventory.endRemoval(asOf, err == nil)
	if err != nil {
		return fmt.Errorf("remove image %s: %w", id, err)
	}
	s.logger.Info("removed an unused image", zap.String("id", id))
	return nil
}
