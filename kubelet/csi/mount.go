package csi

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"path"
	"strings"

	spec "github.com/container-storage-interface/spec/lib/go/csi"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"k8s.io/apimachinery/pkg/types"

	"github.com/keelson-dev/keelson/internal/node/volumemount"
	"github.com/keelson-dev/keelson/kubelet/volume"
)

// Mount stages v if necessary and publishes it for the pod. If v is already mounted for the pod, Mount does nothing
// unless again is true, in which case it republishes the volume. It calls details only when it is about to call the
// driver, and only after it has recorded the volume as in use. Volumes with one driver and handle are one volume, which is
// published once for a pod, at [Manager.Target].
func (m *Manager) Mount(ctx context.Context, pod types.UID, v *Volume, again bool, details func(context.Context) (*Details, error)) error {
	// CSI expects at most one call at a time for a volume. The turn also protects its record, which all of its pods share.
	key := keyOf(v.Driver, v.Handle)
	end, err := m.turns.Take(ctx, key)
	if err != nil {
		return err
	}
	defer end()

	r := m.find(key)
	if r == nil {
		r = &record{Driver: v.Driver, Handle: v.Handle, Attach: v.Attach, Label: v.SELinuxContext, Pods: map[types.UID]use{}}
	}
	u, known := r.Pods[pod]
	isFileSystem := strings.HasPrefix(u.Target, "pods/") // see Volume.Target
	if u.Target != "" && isFileSystem == v.Block {
		return fmt.Errorf("the pod uses volume handle %q both as a block device and as a file system: want one volumeMode", v.Handle)
	}
	if u.done && !again {
		return nil
	}

	// The SELinux label is an option of the mount that all pods share, so the first pod decides it.
	if !known && r.Label != v.SELinuxContext {
		return fmt.Errorf("conflicting SELinux labels of volume %s: %q and %q: other pods of the node have it with the first", v.Name, r.Label, v.SELinuxContext)
	}
	labelled := *v
	labelled.SELinuxContext = r.Label // an earlier kubelet may have mounted it without a label
	v = &labelled

	// Each step is saved before the driver is asked for it. A call that fails or is cut off by a crash may still have taken effect, and
	// Release undoes only what the record shows.
	if !known {
		r = r.with(pod, u)
		if err := m.save(r); err != nil {
			return err
		}
	}
	d, err := m.config.Drivers.driver(ctx, v.Driver)
	if err != nil {
		return err
	}
	more, err := details(ctx)
	if err != nil {
		return err
	}
	if r, err = m.stage(ctx, d, r, v, more); err != nil {
		return err
	}

	before, first := r, u.Target == ""
	if first { // republishing changes nothing, and a save waits for the disk
		u.Target = v.Target(pod)
		r = r.with(pod, u)
		if err := m.save(r); err != nil {
			return err
		}
	}
	if err := volume.MakeDir(m.config.Root, path.Dir(u.Target), 0o750); err != nil {
		return err
	}

	all := maps.Clone(more.VolumeContext)
	if all == nil {
		all = map[string]string{}
	}
	maps.Copy(all, more.PodContext)
	request := &spec.NodePublishVolumeRequest{
		VolumeId: v.Handle, TargetPath: m.path(u.Target), VolumeCapability: v.capability(d.can), Readonly: v.ReadOnly,
		VolumeContext: all, PublishContext: more.PublishContext, Secrets: more.PublishSecrets,
	}
	if r.Stage != "" {
		request.StagingTargetPath = m.path(r.Stage)
	}

	if err := m.ask(ctx, v.Driver, "NodePublishVolume", func(ctx context.Context) error {
		_, err := d.node.NodePublishVolume(ctx, request)
		return err
	}); err != nil {
		// Only a first attempt can be forgotten. If republishing fails, the earlier mount still has to be released.
		if first && m.discardRejected(u.Target, err) {
			return errors.Join(err, m.save(before))
		}
		return err
	}

	// done is not saved: a restarted kubelet finds out from the mounts.
	u.done = true
	m.keep(r.with(pod, u))
	return nil
}

// stage asks a driver to stage a volume on the node, if the driver supports staging and has not done so yet.
func (m *Manager) stage(ctx context.Context, d *connection, r *record, v *Volume, more *Details) (*record, error) {
	if r.staged || v.Ephemeral || !d.can[spec.NodeServiceCapability_RPC_STAGE_UNSTAGE_VOLUME] {
		return r, nil
	}
	next := *r
	next.Stage = cmp.Or(r.Stage, v.staging())
	if err := m.save(&next); err != nil {
		return r, err
	}
	if err := volume.MakeDir(m.config.Root, next.Stage, 0o750); err != nil {
		return r, err
	}
	if err := m.ask(ctx, v.Driver, "NodeStageVolume", func(ctx context.Context) error {
		_, err := d.node.NodeStageVolume(ctx, &spec.NodeStageVolumeRequest{
			VolumeId: v.Handle, StagingTargetPath: m.path(next.Stage), VolumeCapability: v.capability(d.can),
			VolumeContext: more.VolumeContext, PublishContext: more.PublishContext, Secrets: more.StageSecrets,
		})
		return err
	}); err != nil {
		if r.Stage == "" && m.discardRejected(next.Stage, err) {
			return r, errors.Join(err, m.save(r))
		}
		return r, err
	}
	staged := next
	staged.staged = true
	m.keep(&staged)
	return &staged, nil
}

// discardRejected removes a path and returns true if a driver has rejected the request for it, and has put nothing there. Such a request
// is not undone: the driver may reject that too, as for a malformed handle, and the pod could then never be deleted.
func (m *Manager) discardRejected(at string, err error) bool {
	switch status.Code(err) {
	case codes.InvalidArgument, codes.NotFound, codes.FailedPrecondition, codes.PermissionDenied, codes.Unauthenticated, codes.Unimplemented:
		mounted, err := volumemount.Mounted(m.path(at))
		return err == nil && !mounted && m.removeEmpty(at) == nil
	}
	return false
}

// ask calls a driver, and adds its name to errors.
func (m *Manager) ask(ctx context.Context, driver, method string, call func(context.Context) error) error {
	bounded, cancel := context.WithTimeout(ctx, m.config.Timeout)
	defer cancel()
	err := call(bounded)
	if err != nil && bounded.Err() != nil && ctx.Err() == nil {
		return fmt.Errorf("CSI driver %s did not respond to %s within %v: %w", driver, method, m.config.Timeout, err)
	}
	if err != nil {
		return fmt.Errorf("CSI driver %s: %s: %w", driver, method, err)
	}
	return nil
}

// Release unpublishes the volumes of a terminated pod and unstages those that no other pod on the node uses. If it
// fails, calling it again retries the remaining work.
func (m *Manager) Release(ctx context.Context, pod types.UID) error {
	m.mu.Lock()
	var own []string
	for key, r := range m.volumes {
		if _, uses := r.Pods[pod]; uses {
			own = append(own, key)
		}
	}
	m.mu.Unlock()
	var errs []error
	for _, key := range own {
		errs = append(errs, m.release(ctx, pod, key))
	}
	return errors.Join(errs...)
}

func (m *Manager) release(ctx context.Context, pod types.UID, key string) error {
	end, err := m.turns.Take(ctx, key)
	if err != nil {
		return err
	}
	defer end()
	r := m.find(key)
	if r == nil {
		return nil // another call was quicker
	}
	u, uses := r.Pods[pod]
	if !uses {
		return nil
	}
	if u.Target != "" {
		if err := m.undo(ctx, r, "NodeUnpublishVolume", u.Target, func(ctx context.Context, d *connection) error {
			_, err := d.node.NodeUnpublishVolume(ctx, &spec.NodeUnpublishVolumeRequest{VolumeId: r.Handle, TargetPath: m.path(u.Target)})
			return err
		}); err != nil {
			return err
		}
	}
	next := *r
	next.Pods = maps.Clone(r.Pods)
	if delete(next.Pods, pod); len(next.Pods) > 0 {
		return m.save(&next)
	}
	if r.Stage != "" {
		unstaged := r.with(pod, use{}) // the pod stays recorded until all is done, so that a failure is retried
		unstaged.staged = false
		m.keep(unstaged)
		if err := m.undo(ctx, r, "NodeUnstageVolume", r.Stage, func(ctx context.Context, d *connection) error {
			_, err := d.node.NodeUnstageVolume(ctx, &spec.NodeUnstageVolumeRequest{VolumeId: r.Handle, StagingTargetPath: m.path(r.Stage)})
			return err
		}); err != nil {
			return err
		}
	}
	return m.drop(r)
}

// undo asks a driver to unmount a volume from a path, and removes the path and its parent if they are empty. A volume that the driver no
// longer knows counts as released, although it may still be mounted.
func (m *Manager) undo(ctx context.Context, r *record, method, at string, call func(context.Context, *connection) error) error {
	d, err := m.config.Drivers.driver(ctx, r.Driver)
	if err == nil {
		err = m.ask(ctx, r.Driver, method, func(ctx context.Context) error { return call(ctx, d) })
	}
	if status.Code(err) == codes.NotFound {
		err = volumemount.Unmount(m.path(at))
	}
	if err != nil {
		return err
	}
	if err := m.removeEmpty(at); err != nil {
		return fmt.Errorf("CSI driver %s reported success for %s, but left %s behind: %w", r.Driver, method, at, err)
	}
	return nil
}

// removeEmpty removes a path and its parent, but not their content: if a driver has left something mounted, that is the volume's data.
func (m *Manager) removeEmpty(at string) error {
	if err := m.config.Root.Remove(at); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	_ = m.config.Root.Remove(path.Dir(at)) // fails unless it is empty
	return nil
}
