package csi

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"k8s.io/apimachinery/pkg/types"

	"github.com/keelson-dev/keelson/internal/files"
	"github.com/keelson-dev/keelson/internal/node/volumemount"
	"github.com/keelson-dev/keelson/kubelet/plugins"
)

// Config configures a [Manager]. Root, Dir and Drivers are required.
type Config struct {
	// Root is the kubelet's root directory. It must be opened with the absolute path under which drivers see it.
	Root *os.Root

	// Dir is the directory, relative to Root, that holds the manager's state files.
	Dir string

	Drivers *Drivers

	// Timeout limits each call to a driver. Zero means 2 minutes.
	Timeout time.Duration
}

// Manager mounts and unmounts the CSI volumes of a node and tracks which pods use them. Create one with [New].
type Manager struct {
	config Config
	turns  plugins.Turns

	mu      sync.Mutex // only held briefly
	volumes map[string]*record
}

// record is the state of a volume. It is replaced, never modified.
type record struct {
	Driver string            `json:"driver"`
	Handle string            `json:"handle"`
	Attach bool              `json:"attach,omitempty"`
	Stage  string            `json:"stage,omitempty"` // the staging path below the root; empty if staging was not requested
	Label  string            `json:"label,omitempty"` // Volume.SELinuxContext, of all pods
	Pods   map[types.UID]use `json:"pods"`

	staged bool // the driver has confirmed it since the kubelet started
}

// use is one pod's use of a volume.
type use struct {
	Target string `json:"target,omitempty"` // the target path; empty if publishing was not requested

	done bool // the driver has confirmed it, or it was mounted when the kubelet started
}

func (r *record) with(pod types.UID, u use) *record {
	next := *r
	next.Pods = maps.Clone(r.Pods)
	next.Pods[pod] = u
	return &next
}

func keyOf(driver, handle string) string { return driver + "^" + handle }

// New returns a Manager that has loaded the existing state files. If some of them cannot be read, New returns both a
// usable Manager, which does not track the affected volumes, and an error that names the files.
func New(c Config) (*Manager, error) {
	c.Timeout = cmp.Or(c.Timeout, 2*time.Minute)
	if err := files.MkdirAllIn(c.Root, c.Dir, 0o700); err != nil {
		return nil, fmt.Errorf("csi: %w", err)
	}
	m := &Manager{config: c, volumes: map[string]*record{}}
	entries, err := fs.ReadDir(c.Root.FS(), c.Dir)
	if err != nil {
		return nil, fmt.Errorf("csi: %w", err)
	}
	var unread []error
	for _, f := range entries {
		if !strings.HasSuffix(f.Name(), ".json") {
			continue // an incomplete file
		}
		r := record{Pods: map[types.UID]use{}}
		data, err := c.Root.ReadFile(path.Join(c.Dir, f.Name()))
		if err == nil {
			err = json.Unmarshal(data, &r)
		}
		if err == nil && (r.Driver == "" || r.Pods == nil) {
			err = errors.New("the record names no driver or no pods")
		}
		if err != nil {
			unread = append(unread, fmt.Errorf("csi: %s: %w", f.Name(), err))
			continue
		}
		for pod, u := range r.Pods {
			if u.Target != "" {
				// A broken mount, such as a stale NFS handle, is published again, and still has to be unpublished.
				mounted, err := volumemount.Mounted(m.path(u.Target))
				u.done = mounted && err == nil
				r.Pods[pod] = u
			}
		}
		m.volumes[keyOf(r.Driver, r.Handle)] = &r
	}
	return m, errors.Join(unread...)
}

// path returns an absolute path, for drivers.
func (m *Manager) path(below string) string {
	return filepath.Join(m.config.Root.Name(), filepath.FromSlash(below))
}

// Pods returns the sorted UIDs of the pods that use CSI volumes on the node.
func (m *Manager) Pods() []types.UID {
	m.mu.Lock()
	defer m.mu.Unlock()
	var out []types.UID
	for _, r := range m.volumes {
		out = slices.AppendSeq(out, maps.Keys(r.Pods))
	}
	slices.Sort(out)
	return slices.Compact(out)
}

// Mounted reports whether v is mounted for the pod.
func (m *Manager) Mounted(pod types.UID, v *Volume) bool {
	r := m.find(keyOf(v.Driver, v.Handle))
	return r != nil && r.Pods[pod].done
}

// Target returns the path, relative to the kubelet's root directory, at which the pod finds v once it is mounted. It differs
// from [Volume.Target] if the volume was first published for the pod under the name of another PersistentVolume.
func (m *Manager) Target(pod types.UID, v *Volume) string {
	if r := m.find(keyOf(v.Driver, v.Handle)); r != nil && r.Pods[pod].Target != "" {
		return r.Pods[pod].Target
	}
	return v.Target(pod)
}

// SELinuxContext returns the SELinux label with which v is mounted on the node, or "" if there is none.
func (m *Manager) SELinuxContext(v *Volume) string {
	if r := m.find(keyOf(v.Driver, v.Handle)); r != nil {
		return r.Label
	}
	return ""
}

// Handle identifies a volume by its driver name and volume handle.
type Handle struct{ Driver, Handle string }

// Attached returns the volumes that must stay attached to the node because they are mounted or about to be mounted.
func (m *Manager) Attached() []Handle {
	m.mu.Lock()
	defer m.mu.Unlock()
	var out []Handle
	for _, key := range slices.Sorted(maps.Keys(m.volumes)) {
		if r := m.volumes[key]; r.Attach {
			out = append(out, Handle{r.Driver, r.Handle})
		}
	}
	return out
}

func (m *Manager) find(key string) *record {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.volumes[key]
}

func (m *Manager) file(r *record) string {
	return path.Join(m.config.Dir, path.Base(path.Dir((&Volume{Driver: r.Driver, Handle: r.Handle}).staging()))+"-"+r.Driver+".json")
}

// save writes a record atomically.
func (m *Manager) save(r *record) error {
	data, err := json.Marshal(r)
	if err != nil {
		return err
	}
	if err := files.Replace(m.config.Root, m.file(r), data, 0o600); err != nil {
		return err
	}
	m.keep(r)
	return nil
}

// keep updates a record in memory only.
func (m *Manager) keep(r *record) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.volumes[keyOf(r.Driver, r.Handle)] = r
}

// drop forgets a volume that is no longer in use.
func (m *Manager) drop(r *record) error {
	if err := m.config.Root.Remove(m.file(r)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	delete(m.volumes, keyOf(r.Driver, r.Handle))
	return nil
}
