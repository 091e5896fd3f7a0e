package csi

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	spec "github.com/container-storage-interface/spec/lib/go/csi"
	registration "k8s.io/kubelet/pkg/apis/pluginregistration/v1"

	"github.com/keelson-dev/keelson/kubelet/plugins"
)

// Drivers tracks the CSI drivers of a node. Create one with [NewDrivers], and call Close when done.
type Drivers struct {
	watcher *plugins.Watcher
	own     map[string]Driver
	turns   plugins.Turns

	mu    sync.Mutex // only held briefly
	known map[string]*connection
}

// NewDrivers returns a Drivers that tracks the drivers discovered by w and the in-process drivers in own, which is
// keyed by driver name. An external driver cannot register under the name of an in-process driver.
func NewDrivers(w *plugins.Watcher, own map[string]Driver) *Drivers {
	d := &Drivers{watcher: w, own: own, known: map[string]*connection{}}
	w.Handle(registration.CSIPlugin, plugins.Handler{Register: d.register, Leave: func(name string) {
		if own[name] == nil {
			d.put(name, nil)
		}
	}})
	return d
}

// Scan connects to new drivers and removes those whose sockets are gone.
func (d *Drivers) Scan(ctx context.Context) error {
	var errs []error
	for _, name := range slices.Sorted(maps.Keys(d.own)) {
		errs = append(errs, d.open(ctx, name))
	}
	return errors.Join(errors.Join(errs...), d.watcher.Scan(ctx))
}

// open connects an in-process driver, unless it is already connected.
func (d *Drivers) open(ctx context.Context, name string) error {
	end, err := d.turns.Take(ctx, name)
	if err != nil {
		return err
	}
	defer end()
	if d.find(name) != nil {
		return nil
	}
	conn, stop, err := serve(name, d.own[name])
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, connectTimeout)
	defer cancel()
	c, err := connect(ctx, name, conn, stop)
	if err != nil {
		stop()
		return err
	}
	d.put(name, c)
	return nil
}

// connectTimeout bounds how long a driver may take to identify itself, since other drivers wait for it.
const connectTimeout = 10 * time.Second

// register adds a driver that runs as a separate process.
func (d *Drivers) register(ctx context.Context, p plugins.Plugin) error {
	if d.own[p.Name] != nil {
		return fmt.Errorf("driver %s: the agent has one of that name already, in its CSIDrivers", p.Name)
	}
	if !slices.ContainsFunc(p.Versions, func(v string) bool { return strings.HasPrefix(strings.TrimPrefix(v, "v"), "1.") }) {
		return fmt.Errorf("driver %s supports %v, must support 1.0.0", p.Name, p.Versions)
	}
	conn, err := plugins.Dial(p.Endpoint)
	if err != nil {
		return err
	}
	end := func() { _ = conn.Close() } // calls in progress fail, and are retried
	c, err := connect(ctx, p.Name, conn, end)
	if err != nil {
		end()
		return err
	}
	d.put(p.Name, c)
	return nil
}

// put replaces a driver; nil removes it.
func (d *Drivers) put(name string, c *connection) {
	d.mu.Lock()
	old := d.known[name]
	if c != nil {
		d.known[name] = c
	} else {
		delete(d.known, name)
	}
	d.mu.Unlock()
	if old != nil {
		old.end()
	}
}

func (d *Drivers) find(name string) *connection {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.known[name]
}

// driver returns the named driver. It scans for a driver that may have just started.
func (d *Drivers) driver(ctx context.Context, name string) (*connection, error) {
	if c := d.find(name); c != nil {
		return c, nil
	}
	err := d.Scan(ctx)
	if c := d.find(name); c != nil {
		return c, nil
	}
	if d.own[name] != nil && err != nil {
		return nil, err
	}
	return nil, errors.Join(fmt.Errorf("CSI driver %s is not registered on this node (no socket in %s)", name, d.watcher.Dir()), err)
}

// Can reports whether the named driver has a capability.
func (d *Drivers) Can(ctx context.Context, name string, what Capability) (bool, error) {
	c, err := d.driver(ctx, name)
	if err != nil {
		return false, err
	}
	return c.can[what], nil
}

// Refresh calls NodeGetInfo again and updates the driver's MaxVolumes in the result of [Drivers.List].
func (d *Drivers) Refresh(ctx context.Context, name string) error {
	c, err := d.driver(ctx, name)
	if err != nil {
		return err
	}
	info, err := c.node.NodeGetInfo(ctx, &spec.NodeGetInfoRequest{})
	if err != nil {
		return fmt.Errorf("driver %s: NodeGetInfo: %w", name, err)
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	c.info.MaxVolumes = info.MaxVolumesPerNode
	return nil
}

// List returns information about the connected drivers, sorted by name.
func (d *Drivers) List() []Info {
	d.mu.Lock()
	defer d.mu.Unlock()
	var out []Info
	for _, name := range slices.Sorted(maps.Keys(d.known)) {
		out = append(out, d.known[name].info)
	}
	return out
}

// Close closes the connections to all drivers.
func (d *Drivers) Close() {
	d.mu.Lock()
	known := d.known
	d.known = map[string]*connection{}
	d.mu.Unlock()
	for _, c := range known {
		c.end()
	}
}
