package deviceplugin

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"slices"
	"sync"
	"time"

	"go.uber.org/zap"
	corev1 "k8s.io/api/core/v1"
	apiresource "k8s.io/apimachinery/pkg/api/resource"
	"k8s.io/apimachinery/pkg/types"

	"github.com/keelson-dev/keelson/internal/files"
	"github.com/keelson-dev/keelson/kubelet/plugins"
)

const (
	socketDir      = "device-plugins"      // below the root; plugins' pods mount it
	checkpointFile = "device-plugins.json" // outside socketDir

	capacityGrace = 5 * time.Minute
)

// Manager tracks the device plugins of a node and the devices of its pods.
type Manager struct {
	root    *os.Root
	log     *zap.Logger
	changed func()

	turns    plugins.Turns // by resource while it is allocated, and by checkpointFile while that is written
	watchers sync.WaitGroup

	mu        sync.Mutex // only held briefly
	closed    bool
	resources map[corev1.ResourceName]*resource
	pods      map[types.UID][]assignment // the slices are replaced, never changed
}

type resource struct {
	plugin  *plugin           // the one that registered last; nil if none has since the start
	devices map[string]Device // as last reported; replaced, never changed
	lost    time.Time         // when their plugin disconnected; zero while one is connected
}

// Device is a device of a plugin.
type Device struct {
	ID     string                      `json:"id"`
	NUMA   []int64                     `json:"numa,omitempty"`
	Health corev1.ResourceHealthStatus `json:"-"`
}

// assignment is the devices of one resource that one container has.
type assignment struct {
	Container string              `json:"container"`
	Resource  corev1.ResourceName `json:"resource"`
	IDs       []string            `json:"ids"`
	Response  []byte              `json:"response"` // a ContainerAllocateResponse
	PreStart  bool                `json:"preStart,omitempty"`

	fresh bool // the plugin has been called since the kubelet started
}

type checkpoint struct {
	Resources map[corev1.ResourceName][]Device `json:"resources"`
	Pods      map[types.UID][]assignment       `json:"pods"`
}

// New returns a Manager for the kubelet's root directory. It calls changed when the devices or their health change. A corrupt checkpoint is logged and
// ignored. The caller closes the Manager.
func New(root *os.Root, log *zap.Logger, changed func()) (*Manager, error) {
	m := &Manager{root: root, log: log, changed: changed, resources: map[corev1.ResourceName]*resource{}, pods: map[types.UID][]assignment{}}
	data, err := root.ReadFile(checkpointFile)
	if errors.Is(err, fs.ErrNotExist) {
		return m, nil
	} else if err != nil {
		return nil, fmt.Errorf("device plugins: %w", err)
	}
	var c checkpoint
	if err := json.Unmarshal(data, &c); err != nil {
		log.Error("the checkpoint of device plugins is corrupt: delete the pods that have devices, which may be assigned again", zap.String("file", checkpointFile), zap.Error(err))
		return m, nil
	}
	maps.Copy(m.pods, c.Pods)
	for name, list := range c.Resources {
		r := &resource{devices: map[string]Device{}, lost: time.Now()}
		for _, d := range list {
			r.devices[d.ID] = d
		}
		m.resources[name] = r
	}
	return m, nil
}

// Close disconnects from all plugins.
func (m *Manager) Close() {
	m.mu.Lock()
	m.closed = true
	for _, r := range m.resources {
		if r.plugin != nil {
			r.plugin.cancel()
		}
	}
	m.mu.Unlock()
	m.watchers.Wait()
}

// device returns a device with its current health.
func (r *resource) device(id string) Device {
	d, ok := r.devices[id]
	if d.ID = id; !ok || !r.lost.IsZero() {
		d.Health = corev1.ResourceHealthStatusUnknown
	}
	return d
}

func (r *resource) healthy() []Device {
	var out []Device
	for _, id := range slices.Sorted(maps.Keys(r.devices)) {
		if d := r.device(id); d.Health == corev1.ResourceHealthStatusHealthy {
			out = append(out, d)
		}
	}
	return out
}

// Healthy returns the allocatable devices of each resource, in use or not.
func (m *Manager) Healthy() map[corev1.ResourceName][]Device {
	m.mu.Lock()
	defer m.mu.Unlock()
	out := map[corev1.ResourceName][]Device{}
	for name, r := range m.resources {
		out[name] = r.healthy()
	}
	return out
}

// Capacity returns how many devices each resource has, healthy or not.
func (m *Manager) Capacity(now time.Time) corev1.ResourceList {
	m.mu.Lock()
	defer m.mu.Unlock()
	out := corev1.ResourceList{}
	for name, r := range m.resources {
		n := len(r.devices)
		if !r.lost.IsZero() && now.Sub(r.lost) >= capacityGrace {
			n = 0
		}
		out[name] = *apiresource.NewQuantity(int64(n), apiresource.DecimalSI)
	}
	return out
}

// Devices returns a pod's devices by container and resource.
func (m *Manager) Devices(pod types.UID) map[string]map[corev1.ResourceName][]Device {
	m.mu.Lock()
	defer m.mu.Unlock()
	if len(m.pods[pod]) == 0 {
		return nil
	}
	out := map[string]map[corev1.ResourceName][]Device{}
	for _, a := range m.pods[pod] {
		if out[a.Container] == nil {
			out[a.Container] = map[corev1.ResourceName][]Device{}
		}
		if r := m.resources[a.Resource]; r != nil {
			for _, id := range a.IDs {
				out[a.Container][a.Resource] = append(out[a.Container][a.Resource], r.device(id))
			}
		}
	}
	return out
}

// Pods returns the pods that have devices.
func (m *Manager) Pods() []types.UID {
	m.mu.Lock()
	defer m.mu.Unlock()
	return slices.Collect(maps.Keys(m.pods))
}

// Release frees the devices of a pod that no longer runs.
func (m *Manager) Release(ctx context.Context, pod types.UID) {
	m.mu.Lock()
	_, had := m.pods[pod]
	delete(m.pods, pod)
	m.mu.Unlock()
	if had {
		m.trySave(ctx) // if it fails, the next kubelet releases them again
	}
}

func (m *Manager) trySave(ctx context.Context) {
	if err := m.save(ctx); err != nil && ctx.Err() == nil {
		m.log.Warn("write the checkpoint of device plugins", zap.Error(err))
	}
}

func (m *Manager) save(ctx context.Context) error {
	unlock, err := m.turns.Take(ctx, checkpointFile)
	if err != nil {
		return err
	}
	defer unlock()
	m.mu.Lock()
	c := checkpoint{Resources: map[corev1.ResourceName][]Device{}, Pods: maps.Clone(m.pods)}
	for name, r := range m.resources {
		c.Resources[name] = slices.Collect(maps.Values(r.devices))
	}
	m.mu.Unlock()
	data, err := json.Marshal(c)
	if err != nil {
		return err
	}
	return files.Replace(m.root, checkpointFile, data, 0o600)
}
