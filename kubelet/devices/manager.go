package devices

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"runtime/debug"
	"slices"
	"strings"
	"sync"

	resourcev1 "k8s.io/api/resource/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/keelson-dev/keelson/internal/files"
	"github.com/keelson-dev/keelson/kubelet/plugins"
)

// Manager prepares and unprepares the ResourceClaims of a node and tracks which pods use them. Create one with [New].
type Manager struct {
	root    *os.Root
	dir     string
	drivers func(ctx context.Context, name string) (Driver, error)

	mu     sync.Mutex // only held briefly
	claims map[types.UID]*record
	turns  plugins.Turns
}

// record is the state of a claim. It is replaced, never modified.
type record struct {
	Claim   Claim       `json:"claim"`
	Pods    []types.UID `json:"pods"`
	Drivers []string    `json:"drivers"` // to call once the claim is no longer in use
	Devices []Device    `json:"devices"`

	ready bool // the drivers have confirmed it since the kubelet started
}

// New returns a Manager that keeps its state files in dir under root and has loaded the existing ones. The drivers
// function looks up a driver by name. If some state files cannot be read, New returns both a usable Manager, which does
// not track the affected claims, and an error that names the files.
func New(root *os.Root, dir string, drivers func(ctx context.Context, name string) (Driver, error)) (*Manager, error) {
	if err := files.MkdirAllIn(root, dir, 0o700); err != nil {
		return nil, fmt.Errorf("devices: %w", err)
	}
	m := &Manager{root: root, dir: dir, drivers: drivers, claims: map[types.UID]*record{}}
	entries, err := fs.ReadDir(root.FS(), dir)
	if err != nil {
		return nil, fmt.Errorf("devices: %w", err)
	}
	var unread []error
	for _, f := range entries {
		if !strings.HasSuffix(f.Name(), ".json") {
			continue // an incomplete file
		}
		var r record
		data, err := root.ReadFile(path.Join(dir, f.Name()))
		if err == nil {
			err = json.Unmarshal(data, &r)
		}
		if err != nil {
			unread = append(unread, fmt.Errorf("devices: %s: %w", f.Name(), err))
			continue
		}
		m.claims[r.Claim.UID] = &r
	}
	return m, errors.Join(unread...)
}

// Pods returns the sorted UIDs of the pods that use claims on the node.
func (m *Manager) Pods() []types.UID {
	m.mu.Lock()
	defer m.mu.Unlock()
	var out []types.UID
	for _, r := range m.claims {
		out = append(out, r.Pods...)
	}
	slices.Sort(out)
	return slices.Compact(out)
}

// Of returns the prepared devices of a pod, keyed by claim name.
func (m *Manager) Of(pod types.UID) map[string][]Device {
	m.mu.Lock()
	defer m.mu.Unlock()
	out := map[string][]Device{}
	for _, r := range m.claims {
		if slices.Contains(r.Pods, pod) {
			out[r.Claim.Name] = r.Devices
		}
	}
	return out
}

// begin locks a claim and returns its record, or nil if there is none. end releases the lock.
func (m *Manager) begin(ctx context.Context, uid types.UID) (known *record, end func(), err error) {
	if end, err = m.turns.Take(ctx, string(uid)); err != nil {
		return nil, nil, err
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.claims[uid], end, nil
}

// Prepare prepares the devices of a pod's claims. Every claim must be allocated.
func (m *Manager) Prepare(ctx context.Context, pod types.UID, claims []*resourcev1.ResourceClaim) error {
	for _, c := range claims {
		if err := m.prepare(ctx, pod, c); err != nil {
			return fmt.Errorf("resourceclaim %s: %w", c.Name, err)
		}
	}
	return nil
}

func (m *Manager) prepare(ctx context.Context, pod types.UID, claim *resourcev1.ResourceClaim) error {
	known, end, err := m.begin(ctx, claim.UID)
	if err != nil {
		return err
	}
	defer end()
	next := record{Claim: Claim{claim.Namespace, claim.Name, claim.UID}}
	if known != nil {
		next = *known
	}
	if !slices.Contains(next.Pods, pod) {
		next.Pods = append(slices.Clone(next.Pods), pod)
	}
	if next.ready {
		return m.save(next)
	}
	prepares, unprepares := driversOf(claim)
	drivers := map[string]Driver{}
	for _, name := range prepares { // before the record, or the pod's deletion would wait for a driver that was never called
		if drivers[name], err = m.drivers(ctx, name); err != nil {
			return err
		}
	}
	next.Drivers = unprepares
	if err := m.save(next); err != nil {
		return err
	}
	next.Devices = nil
	for _, name := range prepares {
		var ready []Device
		if err := ask(ctx, name, func() (err error) {
			ready, err = drivers[name].Prepare(ctx, claim)
			return err
		}); err != nil {
			return err
		}
		for _, d := range ready {
			d.Driver = name
			next.Devices = append(next.Devices, d)
		}
	}
	next.ready = true
	return m.save(next)
}

// ask calls a driver, and adds its name to errors. A panic becomes an error: otherwise it would crash the process, and any control plane in
// it.
func ask(ctx context.Context, name string, call func() error) (err error) {
	defer func() {
		switch p := recover(); {
		case p != nil:
			err = fmt.Errorf("driver %s panicked: %v\n%s", name, p, debug.Stack())
		case err != nil && ctx.Err() != nil:
			err = fmt.Errorf("driver %s did not respond in time: %w", name, err)
		case err != nil:
			err = fmt.Errorf("driver %s: %w", name, err)
		}
	}()
	return call()
}

// driversOf returns the drivers of a claim's devices that must be called before and after the devices are used.
func driversOf(claim *resourcev1.ResourceClaim) (prepares, unprepares []string) {
	for _, d := range claim.Status.Allocation.Devices.Results {
		wants := func(op resourcev1.SkipNodeOperation) bool {
			return !slices.Contains(d.SkipNodeOperations, op) && !slices.Contains(d.SkipNodeOperations, resourcev1.SkipNodeOperationAll)
		}
		if wants(resourcev1.SkipNodeOperationNodePrepareResources) && !slices.Contains(prepares, d.Driver) {
			prepares = append(prepares, d.Driver)
		}
		if wants(resourcev1.SkipNodeOperationNodeUnprepareResources) && !slices.Contains(unprepares, d.Driver) {
			unprepares = append(unprepares, d.Driver)
		}
	}
	return prepares, unprepares
}

// Release unprepares the claims of a terminated pod that no other pod on the node uses. If it fails, calling it again
// retries the remaining work.
func (m *Manager) Release(ctx context.Context, pod types.UID) error {
	m.mu.Lock()
	var own []types.UID
	for uid, r := range m.claims {
		if slices.Contains(r.Pods, pod) {
			own = append(own, uid)
		}
	}
	m.mu.Unlock()
	var errs []error
	for _, uid := range own {
		errs = append(errs, m.release(ctx, pod, uid))
	}
	return errors.Join(errs...)
}

func (m *Manager) release(ctx context.Context, pod, uid types.UID) error {
	known, end, err := m.begin(ctx, uid)
	if err != nil {
		return err
	}
	defer end()
	if known == nil || !slices.Contains(known.Pods, pod) {
		return nil // another call was quicker
	}
	next := *known
	next.Pods = slices.DeleteFunc(slices.Clone(next.Pods), func(p types.UID) bool { return p == pod })
	if len(next.Pods) > 0 {
		return m.save(next)
	}
	var errs []error
	for _, name := range next.Drivers {
		driver, err := m.drivers(ctx, name)
		if err == nil {
			err = ask(ctx, name, func() error { return driver.Unprepare(ctx, next.Claim) })
		}
		if err != nil {
			errs = append(errs, fmt.Errorf("resourceclaim %s: %w", next.Claim.Name, err))
		}
	}
	if err := errors.Join(errs...); err != nil {
		return err
	}
	if err := m.root.Remove(m.file(uid)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	m.mu.Lock()
	delete(m.claims, uid)
	m.mu.Unlock()
	return nil
}

func (m *Manager) file(uid types.UID) string { return path.Join(m.dir, string(uid)+".json") }

// save writes a record atomically.
func (m *Manager) save(r record) error {
	data, err := json.Marshal(r)
	if err != nil {
		return err
	}
	if err := files.Replace(m.root, m.file(r.Claim.UID), data, 0o600); err != nil {
		return err
	}
	m.mu.Lock()
	m.claims[r.Claim.UID] = &r
	m.mu.Unlock()
	return nil
}
