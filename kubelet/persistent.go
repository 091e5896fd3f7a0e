package kubelet

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/kubernetes/persistent"
	"github.com/keelson-dev/keelson/internal/node/volumemount"
	"github.com/keelson-dev/keelson/kubelet/csi"
	"github.com/keelson-dev/keelson/kubelet/volume"
)

// place is where a persistent volume is on the node. It never changes while a pod uses it.
type place struct {
	below    string                       // relative to the kubelet's root: a directory that it creates and removes
	outside  string                       // otherwise, an absolute path
	path     *corev1.HostPathVolumeSource // the expected type; nil means an existing directory or file
	readOnly bool
	driven   *driven // a driver mounts it there

	local  bool                // it has the type local
	block  bool                // containers get it as a device
	device *volumemount.Device // the kubelet mounts this at outside
	shown  string              // where the standard layout also exposes it, relative to the root

	claim  string // name of the PersistentVolumeClaim
	object string // name of the PersistentVolume
	size   int64  // its capacity when the pod arrived
}

// persistent finds the PersistentVolume behind one of a pod's volumes. It queries the API once per pod and volume: a node may only get the
// objects that its pods use.
func (v *volumes) persistent(ctx context.Context, pod *corev1.Pod, vol *corev1.Volume) (place, error) {
	key := path.Join(string(pod.UID), vol.Name)
	v.mu.Lock()
	p, ok := v.places[key]
	v.mu.Unlock()
	if ok {
		return p, nil
	}
	ctx, cancel := context.WithTimeout(ctx, apiTimeout)
	defer cancel()
	if vol.CSI != nil {
		d, err := v.inline(ctx, pod, vol)
		if err != nil {
			return place{}, err
		}
		return v.keep(key, v.placeOf(pod, d)), nil
	}
	c, err := client.For(v.client, kind.PersistentVolumeClaim).Get(ctx, pod.Namespace, persistent.ClaimOf(pod, vol))
	if err != nil {
		return place{}, err
	}
	if err := persistent.ClaimIsFor(pod, vol, c); err != nil {
		return place{}, err
	}
	if c.Status.Phase != corev1.ClaimBound || c.Spec.VolumeName == "" {
		return place{}, fmt.Errorf("claim %s is %s, and not bound to a volume", c.Name, c.Status.Phase)
	}
	pv, err := client.For(v.client, kind.PersistentVolume).Get(ctx, "", c.Spec.VolumeName)
	if err != nil {
		return place{}, err
	}
	if pv.Spec.ClaimRef == nil || pv.Spec.ClaimRef.UID != c.UID {
		return place{}, fmt.Errorf("persistent volume %s is not bound to claim %s", pv.Name, c.Name)
	}
	if pv.Spec.NodeAffinity != nil { // a pod that sets its own nodeName bypasses the scheduler
		node, err := client.For(v.client, kind.Node).Get(ctx, "", v.name)
		if err != nil {
			return place{}, err
		}
		if !persistent.VolumeReaches(pv, node) {
			return place{}, fmt.Errorf("persistent volume %s can't be used on this node: its node affinity does not match", pv.Name)
		}
	}
	readOnly := vol.PersistentVolumeClaim != nil && vol.PersistentVolumeClaim.ReadOnly
	if s := pv.Spec.CSI; s != nil && s.Driver != persistent.LocalVolumes {
		d, err := v.claimed(ctx, c, pv, readOnly)
		if err != nil {
			return place{}, fmt.Errorf("persistent volume %s: %w", pv.Name, err)
		}
		return v.keep(key, v.placeOf(pod, d)), nil
	}
	if pv.Spec.Local != nil {
		p, err = v.localPlace(pod, pv, readOnly)
	} else {
		p, err = placeOf(pod, pv, v.name)
	}
	if err != nil {
		return place{}, fmt.Errorf("persistent volume %s: %w", pv.Name, err)
	}
	if len(pv.Spec.MountOptions) > 0 && p.device == nil {
		v.warn(pod, corev1.EventTypeWarning, "MountOptionsIgnored", "The mountOptions of persistent volume %s have no effect: the kubelet mounts no file system for it", pv.Name)
	}
	p.readOnly, p.claim, p.object = p.readOnly || readOnly, c.Name, pv.Name
	return v.keep(key, p), nil
}

// keep remembers where a pod's volume is.
func (v *volumes) keep(key string, p place) place {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.places[key] = p
	return p
}

// placeOf returns the location of a volume on a node.
func placeOf(pod *corev1.Pod, pv *corev1.PersistentVolume, node string) (place, error) {
	s := &pv.Spec.PersistentVolumeSource
	switch {
	case pv.Spec.VolumeMode != nil && *pv.Spec.VolumeMode == corev1.PersistentVolumeBlock:
		return place{}, errors.New("only CSI drivers give block devices to containers, apart from local volumes")
	case s.HostPath != nil:
		return place{outside: s.HostPath.Path, path: s.HostPath}, nil
	case s.CSI == nil:
		return place{}, errors.New("its type is not supported: want csi, local or hostPath")
	case s.CSI.VolumeAttributes[persistent.LocalVolumeNode] != node:
		return place{}, fmt.Errorf("its data are on node %q", s.CSI.VolumeAttributes[persistent.LocalVolumeNode])
	}
	shown := (&csi.Volume{Name: pv.Name}).Target(pod.UID)
	return place{below: localDir(s.CSI.VolumeHandle), shown: shown, readOnly: s.CSI.ReadOnly, size: pv.Spec.Capacity.Storage().Value()}, checkHandle(s.CSI.VolumeHandle)
}

func checkHandle(name string) error {
	if name == "." || !fs.ValidPath(name) || strings.ContainsAny(name, `/\`) {
		return fmt.Errorf("volume handle %q: want a name, not a path", name)
	}
	return nil
}

// mount ensures that a persistent volume is available. again is when to check it next.
func (v *volumes) mount(ctx context.Context, pod *corev1.Pod, vol *corev1.Volume, group int) (again time.Time, err error) {
	p, err := v.persistent(ctx, pod, vol)
	if err != nil {
		return again, err
	}
	if p.driven != nil {
		return v.mountDriven(ctx, pod, vol, &p, group)
	}
	switch {
	case p.path != nil:
		err = hostPath(p.path)
	case p.below != "":
		err = v.makeLocal(p.below)
	case p.device != nil:
		err = v.mountDevice(ctx, &p)
	default:
		_, err = os.Stat(p.outside)
	}
	if err == nil {
		err = v.once(pod, vol, func() error { return errors.Join(v.setGroup(&p, pod, group), v.show(&p)) })
	}
	switch {
	case err == nil && p.local:
		return v.growLocal(ctx, pod, &p), nil
	case err == nil && p.below != "":
		return v.limit(ctx, pod, &p)
	}
	return again, err
}

// limit enforces the size of a volume below the kubelet's root, if the file system supports that. again is when to check for an expansion.
func (v *volumes) limit(ctx context.Context, pod *corev1.Pod, p *place) (again time.Time, err error) {
	end, err := v.limits.Take(ctx, p.below) // other pods may be setting it up too
	if err != nil {
		return again, err
	}
	defer end()
	size := p.size
	if volumemount.Limited(v.root, p.below) {
		ask, cancel := context.WithTimeout(ctx, apiTimeout)
		defer cancel()
		pv, err := client.For(v.client, kind.PersistentVolume).Get(ask, "", p.object)
		if err != nil {
			return time.Now().Add(republishEvery), nil // it is expanded once the API server is reachable
		}
		size = pv.Spec.Capacity.Storage().Value()
	}
	alone := pod.Status.PodIP == "" && v.users(p.below) == 1
	if limited, err := volumemount.Limit(v.root, p.below, size, alone); err != nil || !limited {
		return again, err
	}
	return time.Now().Add(republishEvery), nil
}

// setGroup applies the pod's fsGroup to a persistent volume.
func (v *volumes) setGroup(p *place, pod *corev1.Pod, group int) error {
	keepsOwner := p.readOnly || p.block || p.path != nil
	if group < 0 || keepsOwner {
		return nil
	}
	if info, err := os.Stat(p.host(v)); err != nil || !info.IsDir() {
		return err
	}
	root, err := os.OpenRoot(p.host(v))
	if err != nil {
		return err
	}
	defer func() { _ = root.Close() }()
	policy := pod.Spec.SecurityContext.FSGroupChangePolicy
	return volume.SetGroup(root, ".", group, policy != nil && *policy == corev1.FSGroupChangeOnRootMismatch)
}

// host returns the volume's path on the node.
func (p *place) host(v *volumes) string {
	return cmp.Or(p.outside, filepath.Join(v.path, filepath.FromSlash(p.below)))
}

// at returns the path of a directory in the volume, and creates it if it is missing.
func (p *place) at(v *volumes, sub string) (string, error) {
	if p.below != "" {
		return v.inside(p.below, sub, true)
	}
	if sub == "" || sub == "." {
		return p.outside, nil
	}
	root, err := os.OpenRoot(p.outside)
	if err != nil {
		return "", err
	}
	defer root.Close()
	return within(root, p.outside, sub, true)
}

// inside returns the path on the node of sub in a directory below the kubelet's root.
func (v *volumes) inside(dir, sub string, create bool) (string, error) {
	base := filepath.Join(v.path, filepath.FromSlash(dir))
	if sub == "" {
		return base, nil
	}
	root, err := v.root.OpenRoot(dir)
	if err != nil {
		return "", err
	}
	defer root.Close()
	return within(root, base, sub, create)
}

// within returns the path on the node of name in the volume root, which is at base. A link that a container planted cannot lead outside,
// such as into another pod's volumes. A missing directory is created with the mode of the volume's root.
func within(root *os.Root, base, name string, create bool) (string, error) {
	// Stat through the root rejects links that leave it. A file of a ConfigMap is a link to the current version.
	if _, err := root.Stat(name); errors.Is(err, fs.ErrNotExist) && create {
		top, err := root.Stat(".")
		if err != nil {
			return "", err
		}
		for i := range len(name) + 1 {
			if i < len(name) && name[i] != '/' {
				continue
			}
			err := root.Mkdir(name[:i], 0o700)
			if err == nil {
				err = root.Chmod(name[:i], top.Mode()) // regardless of the umask
			}
			if err != nil && !errors.Is(err, fs.ErrExist) {
				return "", err
			}
		}
	} else if err != nil {
		return "", err
	}
	return filepath.EvalSymlinks(filepath.Join(base, filepath.FromSlash(name)))
}
