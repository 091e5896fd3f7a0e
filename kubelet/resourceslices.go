package kubelet

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"slices"
	"time"

	"go.uber.org/zap"
	resourcev1 "k8s.io/api/resource/v1"
	"k8s.io/apimachinery/pkg/fields"
	"k8s.io/apimachinery/pkg/util/validation"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/files"
)

// driversDir has an empty file for each DRA driver that has registered and may have ResourceSlices. Slices of other drivers are not the kubelet's to delete.
const driversDir = devicesDir + "/drivers"

// sliceRetention is how long the ResourceSlices of a driver outlive it, so that an upgrade does not remove them.
const sliceRetention = 30 * time.Second

// pruneResourceSlices deletes the node's ResourceSlices of drivers that are gone, until ctx ends: the scheduler would keep placing pods for them.
func (k *Kubelet) pruneResourceSlices(ctx context.Context, root *os.Root, connected func() []string) {
	// A driver may have been removed while the kubelet was down. So the drivers of earlier runs start as missing, with the full retention
	// time to register again.
	missingSince := map[string]time.Time{} // zero for a driver that is present
	entries, err := fs.ReadDir(root.FS(), driversDir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		k.logger.Warn("list the DRA drivers of earlier runs", zap.Error(err))
	}
	for _, e := range entries {
		if isDriverName(e.Name()) {
			missingSince[e.Name()] = time.Now()
		}
	}

	ticker := time.NewTicker(k.config.RelistEvery)
	defer ticker.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-ticker.C:
		}

		// A driver chooses its own name, so the name is validated before it becomes a path.
		present := connected()
		var errs []error
		for _, name := range present {
			if _, known := missingSince[name]; !known && isDriverName(name) {
				errs = append(errs, files.MkdirAllIn(root, driversDir, 0o700), files.Replace(root, path.Join(driversDir, name), nil, 0o600))
			}
			missingSince[name] = time.Time{}
		}

		for name, since := range missingSince {
			switch {
			case slices.Contains(present, name) || k.config.DeviceDrivers[name] != nil: // a driver in this process never registers
			case since.IsZero():
				missingSince[name] = time.Now()
			case time.Since(since) >= sliceRetention:
				// The driver is forgotten only after its slices are gone, so that the next tick or the next run retries a failure.
				if err := k.deleteResourceSlices(ctx, name); err != nil {
					errs = append(errs, err)
					continue
				}
				delete(missingSince, name)
				errs = append(errs, root.Remove(path.Join(driversDir, name)))
			}
		}

		if err := errors.Join(errs...); err != nil && ctx.Err() == nil {
			k.logger.Warn("keep track of DRA drivers", zap.Error(err))
		}
	}
}

func isDriverName(name string) bool { return len(validation.IsDNS1123Subdomain(name)) == 0 }

func (k *Kubelet) deleteResourceSlices(ctx context.Context, driver string) error {
	ctx, cancel := context.WithTimeout(ctx, apiTimeout)
	defer cancel()
	own := fields.SelectorFromSet(fields.Set{resourcev1.ResourceSliceSelectorNodeName: k.config.NodeName, resourcev1.ResourceSliceSelectorDriver: driver})
	if err := client.For(k.client, kind.ResourceSlice).DeleteAll(ctx, client.Fields(own)); err != nil {
		return fmt.Errorf("delete the ResourceSlices of %s: %w", driver, err)
	}
	return nil
}
