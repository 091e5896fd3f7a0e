package devices

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"

	"go.uber.org/zap"
	"google.golang.org/grpc/connectivity"
	drav1 "k8s.io/kubelet/pkg/apis/dra/v1"
	registration "k8s.io/kubelet/pkg/apis/pluginregistration/v1"

	"github.com/keelson-dev/keelson/kubelet/plugins"
)

// Registry tracks external DRA drivers, which register through sockets in a directory. Create one with [NewRegistry] or
// [RegistryOf], and call Close when done.
type Registry struct {
	watcher *plugins.Watcher

	mu      sync.Mutex // only held briefly
	drivers map[string]*program
}

// NewRegistry returns a Registry for dir, which need not exist. The directory is not read until the first scan.
func NewRegistry(dir string, log *zap.Logger) *Registry {
	return RegistryOf(plugins.NewWatcher(dir, log))
}

// RegistryOf returns a Registry of the DRA drivers discovered by w, which may also handle other plugin types.
func RegistryOf(w *plugins.Watcher) *Registry {
	r := &Registry{watcher: w, drivers: map[string]*program{}}
	w.Handle(registration.DRAPlugin, plugins.Handler{Register: r.register, Leave: func(name string) { r.put(name, nil) }})
	return r
}

// Driver returns the registered driver with the given name. If there is none, it scans the directory first, in case the
// driver has just started.
func (r *Registry) Driver(ctx context.Context, name string) (Driver, error) {
	for range 2 {
		r.mu.Lock()
		p := r.drivers[name]
		r.mu.Unlock()
		if p != nil {
			return p, nil
		}
		if err := r.Scan(ctx); err != nil {
			return nil, err
		}
	}
	return nil, fmt.Errorf("driver %s is not registered on this node (no socket in %s)", name, r.watcher.Dir())
}

// Connected returns the sorted names of the registered drivers, except those that no longer accept connections: a driver that
// crashed leaves its socket behind.
func (r *Registry) Connected() []string {
	r.mu.Lock()
	defer r.mu.Unlock()
	var names []string
	for name, p := range r.drivers {
		p.conn.Connect() // does not block; a later call sees the result
		if p.conn.GetState() != connectivity.TransientFailure {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return names
}

// Scan registers the drivers of new sockets and removes the drivers whose sockets are gone. A socket that does not
// respond is retried by the next scan.
func (r *Registry) Scan(ctx context.Context) error { return r.watcher.Scan(ctx) }

func (r *Registry) register(_ context.Context, p plugins.Plugin) error {
	if !slices.Contains(p.Versions, drav1.DRAPluginService) {
		return fmt.Errorf("driver %s supports %v, must support %s", p.Name, p.Versions, drav1.DRAPluginService)
	}
	service, err := plugins.Dial(p.Endpoint)
	if err != nil {
		return err
	}
	r.put(p.Name, &program{conn: service, client: drav1.NewDRAPluginClient(service)})
	return nil
}

// put replaces a driver; nil removes it.
func (r *Registry) put(name string, p *program) {
	r.mu.Lock()
	old := r.drivers[name]
	if p != nil {
		r.drivers[name] = p
	} else {
		delete(r.drivers, name)
	}
	r.mu.Unlock()
	if old != nil {
		_ = old.conn.Close() // calls in progress fail, and are retried
	}
}

// Close closes the connections to all drivers.
func (r *Registry) Close() error {
	r.mu.Lock()
	defer r.mu.Unlock()
	var errs []error
	for _, p := range r.drivers {
		errs = append(errs, p.conn.Close())
	}
	clear(r.drivers)
	return errors.Join(errs...)
}
