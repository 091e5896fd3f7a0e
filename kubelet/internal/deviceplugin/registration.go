package deviceplugin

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
	"strings"
	"time"

	"go.uber.org/zap"
	"google.golang.org/grpc"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/util/validation"
	api "k8s.io/kubelet/pkg/apis/deviceplugin/v1beta1"
	registration "k8s.io/kubelet/pkg/apis/pluginregistration/v1"

	"github.com/keelson-dev/keelson/internal/files"
	"github.com/keelson-dev/keelson/kubelet/internal/unixsocket"
	"github.com/keelson-dev/keelson/kubelet/plugins"
)

const (
	connectTimeout = 10 * time.Second
	reconnectDelay = 5 * time.Second
)

// plugin is a connection to a registered plugin.
type plugin struct {
	client  api.DevicePluginClient
	options *api.DevicePluginOptions
	cancel  context.CancelFunc // disconnects
}

// Serve accepts registrations at device-plugins/kubelet.sock until stop is called. It first removes the sockets in that directory, which is how
// running plugins learn that they have to register again.
func (m *Manager) Serve() (stop func(), err error) {
	if err := files.MkdirAllUnsyncedIn(m.root, socketDir, 0o750); err != nil {
		return nil, err
	}
	entries, err := fs.ReadDir(m.root.FS(), socketDir)
	if err != nil {
		return nil, err
	}
	for _, e := range entries {
		if e.Type()&fs.ModeSocket == 0 {
			continue
		}
		if err := m.root.Remove(path.Join(socketDir, e.Name())); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return nil, err
		}
	}
	server := grpc.NewServer(grpc.WaitForHandlers(true))
	api.RegisterRegistrationServer(server, &registrar{manager: m})
	return unixsocket.Serve(server, filepath.Join(m.root.Name(), socketDir, path.Base(api.KubeletSocket)))
}

type registrar struct {
	api.UnimplementedRegistrationServer
	manager *Manager
}

// Register implements the Registration service.
func (r *registrar) Register(ctx context.Context, req *api.RegisterRequest) (*api.Empty, error) {
	m := r.manager
	err := fmt.Errorf("endpoint %q: want the name of a socket in %s", req.GetEndpoint(), api.DevicePluginPath)
	if filepath.IsLocal(req.GetEndpoint()) {
		err = m.register(ctx, plugins.Plugin{Name: req.GetResourceName(), Endpoint: filepath.Join(m.root.Name(), socketDir, req.GetEndpoint()), Versions: []string{req.GetVersion()}})
	}
	if err != nil {
		m.log.Warn("registering a device plugin failed", zap.String("resource", req.GetResourceName()), zap.Error(err))
	}
	return &api.Empty{}, err
}

// Watch accepts the plugins that register through the plugin registry.
func (m *Manager) Watch(w *plugins.Watcher) {
	w.Handle(registration.DevicePlugin, plugins.Handler{Register: m.register, Leave: func(string) {}}) // ListAndWatch ends sooner
}

// register connects to a plugin, which replaces any other for its resource.
func (m *Manager) register(ctx context.Context, info plugins.Plugin) error {
	if !slices.Contains(info.Versions, api.Version) {
		return fmt.Errorf("the plugin supports the API versions %v: want %s", info.Versions, api.Version)
	}
	if n := info.Name; !isExtendedResource(n) {
		return fmt.Errorf("resource name %q: want an extended resource, such as example.com/gpu", n)
	}
	conn, err := unixsocket.Dial(info.Endpoint)
	if err != nil {
		return err
	}
	p := &plugin{client: api.NewDevicePluginClient(conn)}
	bounded, cancel := context.WithTimeout(ctx, connectTimeout)
	defer cancel()
	if p.options, err = p.client.GetDevicePluginOptions(bounded, &api.Empty{}, grpc.WaitForReady(true)); err != nil {
		return errors.Join(fmt.Errorf("GetDevicePluginOptions at %s: %w", info.Endpoint, err), conn.Close())
	}
	name := corev1.ResourceName(info.Name)
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.closed {
		return errors.Join(errors.New("the kubelet is stopping"), conn.Close())
	}
	r := m.resources[name]
	if r == nil {
		r = &resource{lost: time.Now()}
		m.resources[name] = r
	}
	if r.plugin != nil {
		r.plugin.cancel()
	}
	ctx, p.cancel = context.WithCancel(context.WithoutCancel(ctx))
	r.plugin = p
	m.watchers.Go(func() {
		defer func() { _ = conn.Close() }()
		m.follow(ctx, name, p, info.Endpoint)
	})
	return nil
}

func isExtendedResource(name string) bool {
	return strings.Contains(name, "/") && !strings.Contains(name, corev1.ResourceDefaultNamespacePrefix) &&
		!strings.HasPrefix(name, corev1.DefaultResourceRequestsPrefix) &&
		len(validation.IsQualifiedName(corev1.DefaultResourceRequestsPrefix+name)) == 0
}

// follow keeps a resource's devices up to date for as long as the plugin's socket exists.
func (m *Manager) follow(ctx context.Context, name corev1.ResourceName, p *plugin, socket string) {
	for {
		stream, err := p.client.ListAndWatch(ctx, &api.Empty{})
		for err == nil {
			var list *api.ListAndWatchResponse
			if list, err = stream.Recv(); err == nil {
				m.update(ctx, name, p, list.GetDevices())
			}
		}
		if ctx.Err() != nil {
			return
		}
		m.mu.Lock()
		r := m.resources[name]
		lost := r.plugin == p && r.lost.IsZero()
		if lost {
			r.lost = time.Now()
		}
		m.mu.Unlock()
		if lost {
			m.log.Warn("lost the connection to a device plugin", zap.String("resource", string(name)), zap.Error(err))
			m.changed()
		}
		select {
		case <-ctx.Done():
			return
		case <-time.After(reconnectDelay):
		}
		if _, err := os.Stat(socket); err != nil {
			return
		}
	}
}

func (m *Manager) update(ctx context.Context, name corev1.ResourceName, p *plugin, list []*api.Device) {
	devices := map[string]Device{}
	for _, d := range list {
		device := Device{ID: d.GetID(), Health: corev1.ResourceHealthStatusUnhealthy}
		if d.GetHealth() == api.Healthy {
			device.Health = corev1.ResourceHealthStatusHealthy
		}
		for _, node := range d.GetTopology().GetNodes() {
			device.NUMA = append(device.NUMA, node.GetID())
		}
		devices[device.ID] = device
	}
	m.mu.Lock()
	r := m.resources[name]
	current, old, wasLost := r.plugin == p, r.devices, !r.lost.IsZero()
	if current {
		r.devices, r.lost = devices, time.Time{}
	}
	m.mu.Unlock()
	if !current {
		return
	}
	if old == nil || !maps.EqualFunc(old, devices, func(a, b Device) bool { return slices.Equal(a.NUMA, b.NUMA) }) {
		m.trySave(ctx)
	}
	if wasLost || !maps.EqualFunc(old, devices, func(a, b Device) bool { return a.Health == b.Health }) { // some plugins repeat their list every second
		m.changed()
	}
}
