package ipvs

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"slices"

	"go.uber.org/zap"
	corev1 "k8s.io/api/core/v1"

	"github.com/keelson-dev/keelson/proxy"
	"github.com/keelson-dev/keelson/proxy/internal/machine"
)

// ErrUnsupported is the sentinel for a machine that has no IPVS, or does not let us use it.
var ErrUnsupported = errors.New("IPVS is not usable on this machine")

// Config adjusts a dataplane. The zero Config works.
type Config struct {
	// Interface names the dummy interface, which the dataplane owns; empty means keelson-ipvs0.
	Interface string

	// Kernel carries out steps; nil means this machine's.
	Kernel Kernel

	Logger *zap.Logger // nil means none
}

// Kernel is what the dataplane needs of the machine. Each call is one change.
type Kernel interface {
	// Read says what there is: the interface's addresses and all virtual servers.
	Read() (State, error)
	Bind(addr netip.Addr) error
	Unbind(addr netip.Addr) error
	// Put makes a virtual server, or changes it to be so.
	Put(v VirtualServer) error
	Remove(v VirtualServer) error
	Close() error
}

// Dataplane keeps virtual servers. Create it with [New].
type Dataplane struct {
	kernel Kernel
	apply  chan struct{} // held (by its one token) by who uses kernel
	closed bool

	asked *asked // for; nil when nothing was
}

// asked is what the kernel was last given.
type asked struct {
	servers map[endpoint]VirtualServer
	uses    map[netip.Addr]int // how many servers an address has
}

type endpoint struct {
	protocol corev1.Protocol
	addr     netip.AddrPort
}

var (
	_ proxy.Dataplane = (*Dataplane)(nil)
	_ proxy.Updater   = (*Dataplane)(nil)
	_ proxy.Verifier  = (*Dataplane)(nil)
)

// New makes a dataplane. It changes nothing before the first Apply. A machine without IPVS is ErrUnsupported.
func New(cfg Config) (*Dataplane, error) {
	if cfg.Interface == "" {
		cfg.Interface = "keelson-ipvs0"
	}
	if len(cfg.Interface) > 15 {
		return nil, fmt.Errorf("ipvs.Config.Interface: %q is longer than the 15 characters that Linux allows", cfg.Interface)
	}
	if cfg.Logger == nil {
		cfg.Logger = zap.NewNop()
	}
	k := cfg.Kernel
	if k == nil {
		var err error
		if k, err = open(cfg.Interface); err != nil {
			return nil, fmt.Errorf("%w: %w", ErrUnsupported, err)
		}
	}
	return &Dataplane{kernel: k, apply: make(chan struct{}, 1)}, nil
}

// Apply carries a table out, step by step.
func (d *Dataplane) Apply(ctx context.Context, t proxy.Table) error {
	t, invalid := machine.Normalize(t)
	want, errs := Want(t)
	return errors.Join(append(errs, invalid, d.run(ctx, t, want))...)
}

// Update carries changes out, and does not read what the kernel has.
func (d *Dataplane) Update(ctx context.Context, c proxy.Changes) error {
	if err := d.lock(ctx); err != nil {
		return err
	}
	defer d.unlock()
	if d.asked == nil {
		return errors.New("ipvs: an update without the table that it changes")
	}
	before, after, invalid := machine.Tables(c)
	old, _ := Want(before)
	want, errs := Want(after)
	mine := map[endpoint]bool{}
	for i := range old.Servers {
		v := &old.Servers[i]
		if was, ok := d.asked.servers[v.endpoint()]; !ok || !was.equal(v) {
			return fmt.Errorf("ipvs: %s %s is not as the change has it", v.Protocol, v.Addr)
		}
		mine[v.endpoint()] = true
	}
	for i := range want.Servers {
		v := &want.Servers[i]
		if _, taken := d.asked.servers[v.endpoint()]; taken && !mine[v.endpoint()] {
			return fmt.Errorf("ipvs: %s %s belongs to another service port already", v.Protocol, v.Addr)
		}
	}
	d.note(old.Servers, -1)
	d.note(want.Servers, 1)
	steps := Plan(old, want)
	steps.Unbind = slices.DeleteFunc(steps.Unbind, func(a netip.Addr) bool { return d.asked.uses[a] > 0 })
	return errors.Join(append(errs, invalid, d.carryOut(after, steps))...)
}

// note adds virtual servers to what was asked for, or takes them out.
func (d *Dataplane) note(servers []VirtualServer, n int) {
	for _, v := range servers {
		if n > 0 {
			d.asked.servers[v.endpoint()] = v
		} else {
			delete(d.asked.servers, v.endpoint())
		}
		if d.asked.uses[v.Addr.Addr()] += n; d.asked.uses[v.Addr.Addr()] == 0 {
			delete(d.asked.uses, v.Addr.Addr())
		}
	}
}

// Verify looks whether the kernel has what the last Apply asked for: it has not after ipvsadm -C.
func (d *Dataplane) Verify(ctx context.Context) error {
	if err := d.lock(ctx); err != nil {
		return err
	}
	defer d.unlock()
	if d.asked == nil {
		return nil
	}
	have, err := d.kernel.Read()
	if err != nil {
		return fmt.Errorf("ipvs: %w", err)
	}
	have.sort()
	want := State{Addrs: slices.Collect(maps.Keys(d.asked.uses)), Servers: slices.Collect(maps.Values(d.asked.servers))}
	want.sort()
	if steps := Plan(have, want); !steps.Empty() {
		return fmt.Errorf("ipvs: %d addresses and %d virtual servers are not as they were left",
			len(steps.Bind)+len(steps.Unbind), len(steps.Add)+len(steps.Change)+len(steps.Remove))
	}
	return nil
}

// Remove takes all virtual servers and addresses away.
func (d *Dataplane) Remove(ctx context.Context) error { return d.run(ctx, proxy.Table{}, State{}) }

func (d *Dataplane) run(ctx context.Context, t proxy.Table, want State) error {
	if err := d.lock(ctx); err != nil {
		return err
	}
	defer d.unlock()
	d.asked = &asked{make(map[endpoint]VirtualServer, len(want.Servers)), map[netip.Addr]int{}}
	d.note(want.Servers, 1)
	have, err := d.kernel.Read()
	if err != nil {
		return fmt.Errorf("ipvs: %w", err)
	}
	have.sort()
	return d.carryOut(t, Plan(have, want))
}

func (d *Dataplane) carryOut(t proxy.Table, steps Steps) error {
	var errs []error
	ofAddr := func(what string, addr netip.Addr, err error) {
		if err != nil {
			errs = append(errs, errorsOf(t, func(a netip.AddrPort) bool { return a.Addr() == addr }, fmt.Errorf("%s %s: %w", what, addr, err)))
		}
	}
	ofServer := func(what string, v VirtualServer, err error) {
		if err != nil {
			errs = append(errs, errorsOf(t, func(a netip.AddrPort) bool { return a == v.Addr }, fmt.Errorf("%s virtual server %s %s: %w", what, v.Protocol, v.Addr, err)))
		}
	}
	for _, a := range steps.Bind {
		ofAddr("bind", a, d.kernel.Bind(a))
	}
	for _, v := range steps.Add {
		ofServer("add", v, d.kernel.Put(v))
	}
	for _, v := range steps.Change {
		ofServer("change", v, d.kernel.Put(v))
	}
	for _, v := range steps.Remove {
		ofServer("remove", v, d.kernel.Remove(v))
	}
	for _, a := range steps.Unbind {
		ofAddr("unbind", a, d.kernel.Unbind(a))
	}
	return errors.Join(errs...)
}

// lock is an error when the dataplane is closed.
func (d *Dataplane) lock(ctx context.Context) error {
	select {
	case d.apply <- struct{}{}:
	case <-ctx.Done():
		return ctx.Err()
	}
	if d.closed {
		d.unlock()
		return errors.New("ipvs dataplane: closed")
	}
	return nil
}

func (d *Dataplane) unlock() { <-d.apply }

// Close releases the handles to the kernel, which keeps the rules. See Remove.
func (d *Dataplane) Close() error {
	d.apply <- struct{}{}
	defer func() { <-d.apply }()
	if d.closed {
		return nil
	}
	d.closed = true
	return d.kernel.Close()
}
