package kubelet

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"time"

	"go.uber.org/zap"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/equality"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/types"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/collection/syncmap"
	"github.com/keelson-dev/keelson/internal/files"
	"github.com/keelson-dev/keelson/internal/kubernetes/persistent"
	"github.com/keelson-dev/keelson/internal/node/podstate"
	"github.com/keelson-dev/keelson/internal/node/volumemount"
	"github.com/keelson-dev/keelson/kubelet/csi"
	"github.com/keelson-dev/keelson/kubelet/plugins"
)

// The directories below the kubelet's root for the registration of drivers, for their sockets, and for the state of their volumes.
const (
	pluginsDir = "plugins_registry"
	socketsDir = "plugins"
	csiDir     = "csi"
)

// openPlugins creates the managers of device and volume drivers. The returned function closes their connections.
func (k *Kubelet) openPlugins(root *os.Root) (func(), error) {
	for _, dir := range []string{pluginsDir, socketsDir} { // drivers' pods mount both, but do not create them
		if err := files.MkdirAllUnsyncedIn(root, dir, 0o750); err != nil {
			return nil, err
		}
	}
	w := plugins.NewWatcher(filepath.Join(k.config.Root, pluginsDir), k.logger)
	closeDevices, err := k.openDevices(root, w)
	if err != nil {
		return nil, err
	}
	if k.csiDrivers, k.csi, err = k.openCSI(root, w); err != nil {
		closeDevices()
		return nil, err
	}
	closeDevicePlugins, err := k.openDevicePlugins(root, w)
	if err != nil {
		closeDevices()
		k.csiDrivers.Close()
		return nil, err
	}
	return func() {
		closeDevicePlugins()
		closeDevices()
		k.csiDrivers.Close()
	}, nil
}

func (k *Kubelet) openCSI(root *os.Root, w *plugins.Watcher) (*csi.Drivers, *csi.Manager, error) {
	drivers := csi.NewDrivers(w, k.config.CSIDrivers)
	m, err := csi.New(csi.Config{Root: root, Dir: csiDir, Drivers: drivers, Timeout: k.config.RuntimeTimeout})
	if m == nil {
		return nil, nil, err
	}
	if err != nil {
		k.logger.Warn("some volumes are forgotten", zap.Error(err))
	}
	return drivers, m, nil
}

// keepPlugins discovers drivers and publishes them in the API. It also releases the volumes and devices of pods that have terminated, or
// that were deleted while no kubelet ran.
func (k *Kubelet) keepPlugins(ctx context.Context) {
	suspects := map[types.UID]time.Time{}
	var busy syncmap.Map // pods whose release is under way
	var told []csi.Info
	var toldAt time.Time
	for {
		wait := k.config.RelistEvery
		if err := k.csiDrivers.Scan(ctx); err != nil && ctx.Err() == nil {
			k.logger.Warn("cannot scan for CSI drivers", zap.Error(err))
		}
		if now := k.csiDrivers.List(); !equality.Semantic.DeepEqual(now, told) ||
			(len(now) > 0 && time.Since(toldAt) > k.config.StatusInterval) {
			gone := map[string]bool{}
			for _, d := range told {
				gone[d.Name] = !slices.ContainsFunc(now, func(n csi.Info) bool { return n.Name == d.Name })
			}
			if err := k.tellDrivers(ctx, now, gone); err == nil {
				told, toldAt = now, time.Now()
			} else if wait = min(wait, time.Second); !apierrors.IsNotFound(err) && ctx.Err() == nil { // the Node may not exist yet
				k.logger.Warn("telling the API of CSI drivers", zap.Error(err))
			}
		}
		if k.synced() {
			suspects = k.releaseLost(ctx, suspects, &busy)
		}
		timer := time.NewTimer(wait)
		select {
		case <-ctx.Done():
			timer.Stop()
			return
		case <-timer.C:
		case <-k.ended:
		}
		timer.Stop()
	}
}

// releaseLost releases the volumes of terminated pods, and all resources of pods that are gone. It returns since when each pod has seemed
// to be gone: its processes may not have been found yet. Each pod has its own job, so that a hung driver does not block other pods.
func (k *Kubelet) releaseLost(ctx context.Context, suspects map[types.UID]time.Time, busy *syncmap.Map) map[types.UID]time.Time {
	next, now := map[types.UID]time.Time{}, time.Now()
	pods := slices.Concat(k.devices.Pods(), k.devicePlugins.Pods(), k.csi.Pods())
	slices.Sort(pods)
	for _, uid := range slices.Compact(pods) {
		var release func() error
		switch w := k.worker(uid); {
		case w != nil && w.rests():
			pod, _, _ := w.snapshot()
			release = func() error {
				k.devicePlugins.Release(ctx, uid)
				return k.releaseVolumes(ctx, pod)
			}
		case w != nil:
			continue
		default:
			since, known := suspects[uid]
			if !known {
				since = now
			}
			if next[uid] = since; now.Sub(since) < k.config.RelistEvery {
				continue
			}
			release = func() error { return errors.Join(k.devices.Release(ctx, uid), k.forget(ctx, string(uid))) }
		}
		if _, under := busy.LoadOrStore(uid, true); under {
			continue
		}
		k.jobs.Go(func() {
			defer busy.Delete(uid)
			if err := release(); err != nil && ctx.Err() == nil {
				k.logger.Warn("cannot release a pod's driver resources", zap.String("pod", string(uid)), zap.Error(err))
			}
		})
	}
	return next
}

// rests reports whether the pod has terminated permanently and has no processes left.
func (w *worker) rests() bool {
	_, seen, st := w.snapshot()
	return st != nil && podstate.Terminal(st) && !slices.ContainsFunc(seen.containers, func(c podstate.Container) bool { return c.Live() })
}

// releaseVolumes asks the drivers to unmount the volumes of a pod that has stopped.
func (k *Kubelet) releaseVolumes(ctx context.Context, pod *corev1.Pod) error {
	err := k.unmount(ctx, pod.UID)
	if err != nil && !errors.Is(err, context.Canceled) {
		k.event(pod, corev1.EventTypeWarning, "FailedUnmount", "%v", err)
	}
	return err
}

// unmount asks the drivers to unmount a pod's volumes, and reports that to the API server so that other nodes can use them.
func (k *Kubelet) unmount(ctx context.Context, pod types.UID) error {
	if !slices.Contains(k.csi.Pods(), pod) {
		return nil
	}
	return errors.Join(k.csi.Release(ctx, pod), k.writeVolumesInUse(ctx))
}

// volumesInUse returns the volumes that must not be detached from the node.
func (k *Kubelet) volumesInUse() []corev1.UniqueVolumeName {
	var out []corev1.UniqueVolumeName
	for _, h := range k.csi.Attached() {
		out = append(out, persistent.AttachedName(h.Driver, h.Handle))
	}
	return out
}

// writeVolumesInUse writes the volumes in use to the API server immediately.
func (k *Kubelet) writeVolumesInUse(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, apiTimeout)
	defer cancel()
	_, err := client.For(k.client, kind.Node).MutateStatus(ctx, "", k.config.NodeName, func(n *corev1.Node) error {
		n.Status.VolumesInUse = k.volumesInUse()
		return nil
	})
	return err
}

// freeVolumes asks the drivers to unmount the volumes of all pods, which must have stopped. The kubelet need not be running. Drivers whose
// own pods have stopped cannot be called: their mounts are removed directly, and they are called again when the pods restart.
func (k *Kubelet) freeVolumes(ctx context.Context) error {
	m := k.csi
	if !k.active() {
		root, err := os.OpenRoot(k.config.Root)
		if errors.Is(err, fs.ErrNotExist) {
			return nil
		} else if err != nil {
			return err
		}
		defer func() { _ = root.Close() }()
		var drivers *csi.Drivers
		if drivers, m, err = k.openCSI(root, plugins.NewWatcher(filepath.Join(k.config.Root, pluginsDir), k.logger)); err != nil {
			return err
		}
		defer drivers.Close()
	}
	for _, uid := range m.Pods() {
		if err := m.Release(ctx, uid); err != nil {
			k.logger.Warn("a driver keeps its volumes while the node has no pods", zap.String("pod", string(uid)), zap.Error(err))
		}
	}
	return volumemount.Unmount(filepath.Join(k.config.Root, "plugins"))
}
