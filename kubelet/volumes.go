package kubelet

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/internal/files"
	"github.com/keelson-dev/keelson/internal/node/podstate"
	"github.com/keelson-dev/keelson/internal/node/volumemount"
	"github.com/keelson-dev/keelson/kubelet/csi"
	"github.com/keelson-dev/keelson/kubelet/plugins"
	"github.com/keelson-dev/keelson/kubelet/volume"
)

// volumes prepares a pod's volumes below the agent's root.
type volumes struct {
	root    *os.Root
	path    string // of root
	client  client.Client
	name    string // of the node
	node    corev1.ResourceList
	mu      sync.Mutex
	tokens  map[string]token           // by pod uid, volume and path
	issued  map[string]*podCertificate // by pod uid, volume and number of the source
	places  map[string]place           // of persistent volumes, by pod uid and volume
	ready   map[string]bool            // volumes for which once has succeeded, by pod uid and volume
	limits  plugins.Turns              // with the sizes of volumes below the root
	objects func(ctx context.Context, pod *corev1.Pod) lookup
	support func(ctx context.Context) (*features, error)                    // of the runtime
	warn    func(pod *corev1.Pod, kind, reason, format string, args ...any) // as Kubelet.event

	standard bool // Config.StandardLayout

	clockJumps atomic.Int64 // credentials that were issued before the last one are renewed

	machine fs.FS // its root, to see what SELinux wants
	csi     *csi.Manager
	drivers *csi.Drivers
	used    func(ctx context.Context) error // tells the API which volumes have to stay attached
}

// prepare makes all volumes of a pod, or brings them up to date. again is when that has to be repeated; zero means only
// when something the pod refers to changes. A volume that fails or is slow does not hold back the others.
func (v *volumes) prepare(ctx context.Context, pod *corev1.Pod) (again time.Time, err error) {
	if len(pod.Spec.Volumes) == 0 {
		return again, nil
	}
	f, err := v.support(ctx)
	if err != nil {
		return again, err
	}
	group := v.groupOf(pod, f)
	due, errs := make([]time.Time, len(pod.Spec.Volumes)), make([]error, len(pod.Spec.Volumes))
	var mounting sync.WaitGroup
	for i := range pod.Spec.Volumes {
		vol := &pod.Spec.Volumes[i]
		refresh := func() {
			if due[i], errs[i] = v.one(ctx, pod, vol, f, group); errs[i] != nil {
				errs[i] = fmt.Errorf("volume %q: %w", vol.Name, errs[i])
			}
		}
		if vol.PersistentVolumeClaim != nil || vol.Ephemeral != nil || vol.CSI != nil {
			mounting.Go(refresh) // a driver may take minutes to answer
		} else {
			refresh()
		}
	}
	mounting.Wait()
	for _, at := range due {
		again = podstate.Earliest(again, at)
	}
	return again, errors.Join(errs...)
}

func (v *volumes) one(ctx context.Context, pod *corev1.Pod, vol *corev1.Volume, f *features, group int) (time.Time, error) {
	dir := v.dir(pod, vol)
	in := payload{volumes: v, ctx: ctx, pod: pod, objects: v.objects(ctx, pod), volume: vol.Name, files: volume.Files{}, group: group, owners: map[string]int{}}
	in.size.limit = maxVolumeBytes
	var err error
	if vol.Secret != nil || vol.Projected != nil {
		if err := v.inMemory(pod, dir, f); err != nil {
			return time.Time{}, err
		}
	}
	switch {
	case vol.EmptyDir != nil:
		return v.emptyDir(pod, vol, f, group)
	case vol.HostPath != nil:
		return time.Time{}, hostPath(vol.HostPath)
	case vol.PersistentVolumeClaim != nil, vol.Ephemeral != nil, vol.CSI != nil:
		return v.mount(ctx, pod, vol, group)
	case vol.Image != nil && f.containers:
		return time.Time{}, nil // the runtime mounts it
	case vol.ConfigMap != nil:
		s := vol.ConfigMap
		err = in.configMap(s.Name, s.Items, optional(s.Optional), mode(s.DefaultMode))
	case vol.Secret != nil:
		s := vol.Secret
		err = in.secret(s.SecretName, s.Items, optional(s.Optional), mode(s.DefaultMode))
	case vol.DownwardAPI != nil:
		err = in.downward(vol.DownwardAPI.Items, mode(vol.DownwardAPI.DefaultMode))
	case vol.Projected != nil:
		err = in.projected(vol.Projected)
	default:
		err = errors.New("this agent knows emptyDir, hostPath, configMap, secret, downwardAPI, projected, persistentVolumeClaim, ephemeral and csi volumes, and in containers image, only; use a CSI driver for other types")
	}
	if err != nil {
		return time.Time{}, err
	}
	_, err = volume.WriteOwned(v.root, dir, in.files, group, in.owners)
	return in.again, err
}

// once calls setUp for a volume until it has succeeded, and never for a pod that has a sandbox: from then on, the modes and owners
// of its files are for its processes to decide.
func (v *volumes) once(pod *corev1.Pod, vol *corev1.Volume, setUp func() error) error {
	key := path.Join(string(pod.UID), vol.Name)
	v.mu.Lock()
	done := v.ready[key]
	v.mu.Unlock()
	if !done && pod.Status.PodIP == "" {
		if err := setUp(); err != nil {
			return err
		}
	}
	v.mu.Lock()
	defer v.mu.Unlock()
	if v.ready == nil {
		v.ready = map[string]bool{}
	}
	v.ready[key] = true
	return nil
}

// renewDuring keeps a pod's tokens and certificates valid while stop runs, which can take the whole grace period.
func (v *volumes) renewDuring(ctx context.Context, pod *corev1.Pod, stop func()) {
	projected := *pod
	projected.Spec.Volumes = slices.DeleteFunc(slices.Clone(pod.Spec.Volumes), func(vol corev1.Volume) bool { return vol.Projected == nil })
	ctx, cancel := context.WithCancel(ctx)
	var renewing sync.WaitGroup
	defer renewing.Wait()
	defer cancel()
	renewing.Go(func() {
		ticker := time.NewTicker(tokenRetry)
		defer ticker.Stop()
		for {
			select {
			case <-ctx.Done():
				return
			case <-ticker.C:
			}
			if _, err := v.prepare(ctx, &projected); err != nil && ctx.Err() == nil {
				v.warn(pod, corev1.EventTypeWarning, "FailedMount", "Error: %v", err)
			}
		}
	})
	stop()
}

func mode(m *int32) fs.FileMode {
	if m == nil {
		return 0o644
	}
	return fs.FileMode(*m).Perm()
}

// hostPath checks, or makes, what a hostPath volume names.
func hostPath(h *corev1.HostPathVolumeSource) error {
	if h.Type == nil || *h.Type == corev1.HostPathUnset {
		return nil
	}
	switch *h.Type {
	case corev1.HostPathDirectoryOrCreate:
		return files.MkdirAll(h.Path, 0o755)
	case corev1.HostPathFileOrCreate:
		_, missing := os.Stat(h.Path)
		f, err := os.OpenFile(h.Path, os.O_CREATE|os.O_RDONLY, 0o644)
		if err != nil {
			return err
		}
		if missing != nil {
			_ = f.Chmod(0o644) // whatever the umask; some file systems have fixed modes
		}
		return f.Close()
	}
	info, err := os.Stat(h.Path)
	if err != nil {
		return err
	}
	m := info.Mode()
	fits := map[corev1.HostPathType]bool{
		corev1.HostPathDirectory: m.IsDir(), corev1.HostPathFile: m.IsRegular(), corev1.HostPathSocket: m&fs.ModeSocket != 0,
		corev1.HostPathCharDev: m&fs.ModeCharDevice != 0, corev1.HostPathBlockDev: m&fs.ModeDevice != 0 && m&fs.ModeCharDevice == 0,
	}
	if !fits[*h.Type] {
		return fmt.Errorf("hostPath %s is a %v, want %s", h.Path, m.Type(), *h.Type)
	}
	return nil
}

// source is where a volume mount of a container comes from.
type source struct {
	host     string // path on the node; else:
	image    string // what the runtime mounts
	volume   string // path on the node of the whole volume, if this is a part of it
	sub      string // the part of the volume or image
	payload  string // the directory, relative to the root, of a volume that volume.Write writes
	readOnly bool   // nobody writes to it, whatever the mount says
	relabel  bool   // it is the pod's own, and gets the label that SELinux wants
}

func volumeNamed(pod *corev1.Pod, name string) *corev1.Volume {
	for i := range pod.Spec.Volumes {
		if pod.Spec.Volumes[i].Name == name {
			return &pod.Spec.Volumes[i]
		}
	}
	return nil
}

// hostOf finds what a volume mount of a container names, subPath included.
func (v *volumes) hostOf(ctx context.Context, pod *corev1.Pod, m *corev1.VolumeMount, find func(string) (string, bool)) (source, error) {
	vol := volumeNamed(pod, m.Name)
	if vol == nil {
		return source{}, fmt.Errorf("volumeMount %q: the pod has no such volume", m.Name)
	}
	sub, err := subPathOf(m, find)
	if err != nil {
		return source{}, fmt.Errorf("volumeMount %q: %w", m.Name, err)
	}
	out := source{relabel: true, sub: sub}
	switch {
	case vol.HostPath != nil:
		return source{host: filepath.Join(vol.HostPath.Path, filepath.FromSlash(sub)), volume: vol.HostPath.Path, sub: sub}, nil
	case vol.Image != nil:
		return source{image: vol.Image.Reference, sub: sub, readOnly: true}, nil
	case vol.PersistentVolumeClaim != nil, vol.Ephemeral != nil, vol.CSI != nil:
		var p place
		if p, err = v.persistent(ctx, pod, vol); err == nil && p.block {
			err = errors.New("the volume is a block device: want it in volumeDevices")
		} else if err == nil {
			out.readOnly, out.relabel = p.readOnly, p.path == nil && (p.driven == nil || v.csi.SELinuxContext(&p.driven.volume) == "")
			out.volume = p.host(v)
			out.host, err = p.at(v, sub)
		}
	default:
		dir := v.dir(pod, vol)
		out.readOnly, out.volume = vol.EmptyDir == nil, filepath.Join(v.path, filepath.FromSlash(dir))
		if vol.EmptyDir == nil {
			out.payload = dir
			if sub != "" && !strings.HasPrefix(sub, "..") {
				out.sub = path.Join("..data", sub) // a missing subPath is created there, where it cannot hide a key that arrives later
			}
		}
		out.host, err = v.inside(dir, out.sub, true)
	}
	if err != nil {
		return source{}, fmt.Errorf("volumeMount %q: %w", m.Name, err)
	}
	return out, nil
}

// subPathOf returns a mount's subPath in its shortest form; empty means the whole volume.
func subPathOf(m *corev1.VolumeMount, find func(string) (string, bool)) (string, error) {
	sub := m.SubPath
	if m.SubPathExpr != "" {
		var missing []string
		var err error
		size := allowance{limit: maxSubPath}
		sub, err = size.expand(m.SubPathExpr, func(name string) (string, bool) {
			value, ok := find(name)
			if !ok || value == "" { // the container would get more of the volume than intended
				missing = append(missing, name)
			}
			return value, true
		})
		if err != nil {
			return "", fmt.Errorf("subPathExpr: %w", err)
		}
		if len(missing) > 0 {
			return "", fmt.Errorf("subPathExpr %q: missing value for %s", m.SubPathExpr, strings.Join(missing, ", "))
		}
	}
	if path.IsAbs(sub) || slices.Contains(strings.Split(sub, "/"), "..") {
		return "", fmt.Errorf("subPath %q: want a relative path that has no .. in it", sub)
	}
	if sub = path.Clean(sub); sub == "." {
		return "", nil
	}
	return sub, nil
}

func subPathsDir(uid, container string) string { return path.Join(podDir(uid), "subpaths", container) }

// fixed is the path on the node of a part of a volume that no program of the pod can exchange for a link while its container is made. It is there until
// loose. An agent that may not mount has to give the path in the volume.
func (v *volumes) fixed(pod *corev1.Pod, container string, i int, src *source) (string, error) {
	root, err := os.OpenRoot(src.volume)
	if err != nil {
		return "", err
	}
	defer func() { _ = root.Close() }()
	real, err := within(root, src.volume, src.sub, true)
	if err != nil {
		return "", err
	}
	base, err := filepath.EvalSymlinks(src.volume)
	if err != nil {
		return "", err
	}
	name, err := filepath.Rel(base, real)
	if err != nil {
		return "", err
	}
	at := path.Join(subPathsDir(string(pod.UID), container), strconv.Itoa(i))
	switch err := volumemount.Bind(root, filepath.ToSlash(name), v.root, at); {
	case errors.Is(err, fs.ErrPermission), errors.Is(err, errors.ErrUnsupported):
		return real, nil
	case err != nil:
		return "", err
	}
	return filepath.Join(v.path, filepath.FromSlash(at)), nil
}

// loose ends what fixed has mounted for a container, which has mounts of its own once it runs. Whoever removes the agent's directory by hand must not find
// a volume's data in it.
func (v *volumes) loose(pod *corev1.Pod, container string) {
	if err := volumemount.Unmount(filepath.Join(v.path, filepath.FromSlash(subPathsDir(string(pod.UID), container)))); err != nil {
		v.warn(pod, corev1.EventTypeWarning, "FailedUnmount", "%v", err)
	}
}

// file reads a file in an emptyDir volume, which some container has written.
func (v *volumes) file(pod *corev1.Pod, name, file string) ([]byte, error) {
	vol := volumeNamed(pod, name)
	if vol == nil {
		return nil, fmt.Errorf("the pod has no volume %q", name)
	}
	inside, err := v.root.OpenRoot(v.dir(pod, vol))
	if err != nil {
		return nil, err
	}
	defer func() { _ = inside.Close() }()
	text, err := readEnd(inside, file, maxEnvFile+1)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, errAbsent
	}
	if len(text) > maxEnvFile {
		return nil, fmt.Errorf("it is larger than %d bytes", maxEnvFile)
	}
	return text, err
}

// tearDown removes the volumes of a pod that has ended, and with them the memory and disk space that they hold. Those of CSI drivers are
// left to releaseLost, so that a driver that hangs does not delay this.
func (v *volumes) tearDown(uid string) error {
	v.dropState(uid)
	parent := path.Join(podDir(uid), "volumes")
	entries, err := fs.ReadDir(v.root.FS(), parent)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	errs := []error{err}
	for _, e := range entries {
		if e.Name() == "kubernetes.io~csi" {
			continue
		}
		dir := path.Join(parent, e.Name())
		err := volumemount.Unmount(filepath.Join(v.path, filepath.FromSlash(dir)))
		if err == nil {
			err = volume.Remove(v.root, dir)
		}
		errs = append(errs, err)
	}
	return errors.Join(errs...)
}

// forget removes what a pod has below the root.
func (v *volumes) forget(uid string) error {
	v.dropState(uid)
	if err := volumemount.Unmount(filepath.Join(v.path, "pods", uid)); err != nil {
		return err
	}
	return volume.Remove(v.root, podDir(uid))
}

// dropState discards what is kept in memory about a pod's volumes.
func (v *volumes) dropState(uid string) {
	v.mu.Lock()
	defer v.mu.Unlock()
	maps.DeleteFunc(v.tokens, func(key string, _ token) bool { return strings.HasPrefix(key, uid+"/") })
	maps.DeleteFunc(v.issued, func(key string, _ *podCertificate) bool { return strings.HasPrefix(key, uid+"/") })
	maps.DeleteFunc(v.places, func(key string, _ place) bool { return strings.HasPrefix(key, uid+"/") })
	maps.DeleteFunc(v.ready, func(key string, _ bool) bool { return strings.HasPrefix(key, uid+"/") })
}
