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
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/internal/collection/syncmap"
	"github.com/keelson-dev/keelson/internal/files"
	"github.com/keelson-dev/keelson/internal/node/podstate"
	"github.com/keelson-dev/keelson/kubelet/csi"
	"github.com/keelson-dev/keelson/kubelet/plugins"
	"github.com/keelson-dev/keelson/kubelet/volume"
)

// Below the agent's root: where drivers register, where they have their sockets, and what is known about their volumes.
const (
	pluginsDir = "plugins_registry"
	socketsDir = "plugins"
	csiDir     = "csi"
)

// openPlugins makes what looks after drivers, of devices and of volumes. The function ends its connections.
func (k *Kubelet) openPlugins(root *os.Root) (func(), error) {
	for _, dir := range []string{pluginsDir, socketsDir} { // drivers' pods mount both, and don't make them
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

// keepPlugins looks for drivers, tells the API of them, and takes from pods that have ended, or went while no agent ran, what drivers gave them.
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
		if now := k.csiDrivers.List(); !equality.Semantic.DeepEqual(now, told) || (len(now) > 0 && time.Since(toldAt) > k.config.StatusInterval) {
			gone := map[string]bool{}
			for _, d := range told {
				gone[d.Name] = !slices.ContainsFunc(now, func(n csi.Info) bool { return n.Name == d.Name })
			}
			if err := k.tellDrivers(ctx, now, gone); err == nil {
				told, toldAt = now, time.Now()
			} else if wait = min(wait, time.Second); !apierrors.IsNotFound(err) && ctx.Err() == nil { // the Node may not be there yet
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

// releaseLost takes volumes from pods that have ended, and everything from pods that are gone. It returns since when pods seem to be:
// their processes may not have been found yet. Each pod has a job of its own, so that a driver that hangs holds up no other's.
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

// rests tells whether the pod has ended for good, and no process of it is left.
func (w *worker) rests() bool {
	_, seen, st := w.snapshot()
	return st != nil && podstate.Terminal(st) && !slices.ContainsFunc(seen.containers, func(c podstate.Container) bool { return c.Live() })
}

// releaseVolumes has drivers take their volumes from a pod that runs no more.
func (k *Kubelet) releaseVolumes(ctx context.Context, pod *corev1.Pod) error {
	err := k.unmount(ctx, pod.UID)
	if err != nil && !errors.Is(err, context.Canceled) {
		k.event(pod, corev1.EventTypeWarning, "FailedUnmount", "%v", err)
	}
	return err
}

// unmount has drivers take their volumes from a pod, and tells the API: other nodes may have them then.
func (k *Kubelet) unmount(ctx context.Context, pod types.UID) error {
	if !slices.Contains(k.csi.Pods(), pod) {
		return nil
	}
	return errors.Join(k.csi.Release(ctx, pod), k.writeVolumesInUse(ctx))
}

// volumesInUse are those that must not be detached from the node.
func (k *Kubelet) volumesInUse() []corev1.UniqueVolumeName {
	var out []corev1.UniqueVolumeName
	for _, h := range k.csi.Attached() {
		out = append(out, controller.AttachedName(h.Driver, h.Handle))
	}
	return out
}

// writeVolumesInUse tells the API of them at once.
func (k *Kubelet) writeVolumesInUse(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, apiTimeout)
	defer cancel()
	_, err := client.For(k.client, kind.Node).MutateStatus(ctx, "", k.config.NodeName, func(n *corev1.Node) error {
		n.Status.VolumesInUse = k.volumesInUse()
		return nil
	})
	return err
}

// freeVolumes has drivers take their volumes from all pods, which run no more; the agent needn't either. Drivers that are gone, as their pods ended too,
// can't be asked: what they have mounted goes, and they are called again when the pods start anew.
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
	return volume.Unmount(filepath.Join(k.config.Root, "plugins"))
}
