package agent

import (
	"bufio"
	"cmp"
	"context"
	"fmt"
	"net"
	"net/netip"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/keelson-dev/keelson/internal/rungroup"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
)

// The pause between checks of where a unit listens doubles until the unit is listening.
const (
	firstAddressCheck = 2 * time.Second
	lastAddressCheck  = time.Hour
)

// endpoint is a TCP port of a run, as dials, probes and the check of its address see it.
type endpoint struct {
	machine *machinePorts
	sandbox agentapi.Sandbox
	outer   netip.Addr // where connections from other machines arrive; zero if that is not known
	number  uint16
	private bool
}

// endpointOf returns a port of Needs.Ports.
func (a *attempt) endpointOf(ctx context.Context, name string) (endpoint, error) {
	port, _, number, err := a.find(name, false)
	if err != nil {
		return endpoint{}, err
	}
	var sandbox agentapi.Sandbox
	if a.runner.backend != nil {
		running := a.started.isSet()
		if running {
			sandbox, number, running = a.engine.Locate(a.id, name, number)
		}
		if !running { // the number on the machine may never have been its own
			return endpoint{}, errNotStarted
		}
	}
	e := a.endpointAt(ctx, sandbox, number)
	e.private = port.Private
	return e, nil
}

func (a *attempt) endpointAt(ctx context.Context, sandbox agentapi.Sandbox, number uint16) endpoint {
	e := endpoint{machine: a.ports.machine, sandbox: sandbox, outer: sandbox.IP, number: number}
	if sandbox.IP.IsValid() {
		return e
	}
	if a.machineIP.Load() == nil {
		a.machineIP.Store(new(a.ports.ipOf(ctx, a.binding.status(a.unit))))
	}
	if host := e.machine.hostAt(*a.machineIP.Load()); host.local { // another machine may have it by now
		e.outer = host.ip
	}
	return e
}

// addresses returns where the unit may be listening, the likeliest first. A server that listens on all interfaces is found at each.
func (e endpoint) addresses() (all []netip.AddrPort) {
	ips := []netip.Addr{e.outer}
	switch {
	case e.sandbox.Enter != nil:
		ips = append(ips, loopback(), netip.IPv6Loopback())
	case e.sandbox.IP.IsValid(): // the machine's loopback interface is not the container's
	case e.private:
		ips = slices.Concat(e.machine.loopbacks(), ips)
	default:
		ips = append(ips, e.machine.loopbacks()...)
	}
	for _, ip := range ips {
		if address := netip.AddrPortFrom(ip, e.number); ip.IsValid() && !slices.Contains(all, address) {
			all = append(all, address)
		}
	}
	return all
}

// dial returns the error of the first address if none accepts.
func (e endpoint) dial(ctx context.Context) (conn net.Conn, first error) {
	for _, address := range e.addresses() {
		connect := func() (err error) {
			conn, err = e.machine.network.Dial(ctx, "tcp", address.String())
			return err
		}
		var err error
		if e.sandbox.Isolated || address.Addr() != e.outer {
			err = e.inside(connect)
		} else {
			err = connect() // this needs no privileges
		}
		if err == nil {
			return conn, nil
		}
		first = cmp.Or(first, err)
	}
	return nil, first
}

// inside calls f in the unit's network.
func (e endpoint) inside(f func() error) error {
	if e.sandbox.Enter == nil {
		return f()
	}
	return e.sandbox.Enter(f)
}

// listening returns the addresses that are taken. It does not connect, since some servers accept only one connection.
func (e endpoint) listening() (taken []netip.AddrPort) {
	addresses := e.addresses()
	_ = e.inside(func() error { // if that fails, nothing is known
		taken = slices.DeleteFunc(addresses, func(address netip.AddrPort) bool {
			return e.machine.canBind(address.String(), false) || !e.machine.hostAt(address.Addr()).local
		})
		return nil
	})
	return taken
}

// unused reports whether Linux lists no listener on the port. Unlike listening, it does not bind the port even briefly, which could make a
// server that is still starting fail to bind it.
func (e endpoint) unused() (unused bool) {
	if _, onMachine := e.machine.network.(sockets); !onMachine {
		return false
	}
	_ = e.inside(func() error { // if that fails, nothing is known
		if v4, err := hasListener("/proc/thread-self/net/tcp", e.number); v4 || err != nil {
			return err
		}
		v6, _ := hasListener("/proc/thread-self/net/tcp6", e.number) // IPv6 may be disabled
		unused = !v6
		return nil
	})
	return unused
}

// hasListener searches a table of proc_pid_net(5). Listeners come first, so it does not read the connections. It can still take
// milliseconds, since the kernel scans a hash table for the first of those.
func hasListener(table string, number uint16) (bool, error) {
	const local, state, listen = 1, 3, "0A"
	f, err := os.Open(table)
	if err != nil {
		return false, err
	}
	defer func() { _ = f.Close() }()
	lines, suffix := bufio.NewScanner(f), fmt.Sprintf(":%04X", number)
	lines.Scan() // the heading
	for lines.Scan() {
		switch fields := strings.Fields(lines.Text()); {
		case len(fields) <= state || fields[state] != listen:
			return false, nil
		case strings.HasSuffix(fields[local], suffix):
			return true, nil
		}
	}
	return false, lines.Err()
}

// checkAddresses warns once about each port on which a ready unit listens at an address other than the one in its status.
func checkAddresses(a *attempt) {
	ports := slices.DeleteFunc(slices.Clone(portsOf(a.binding.status(a.unit))), func(p Port) bool { return p.UDP })
	for pause := firstAddressCheck; len(ports) > 0 && rungroup.Sleep(a.ctx, pause); pause = min(2*pause, lastAddressCheck) {
		if a.ready.Load() {
			ports = slices.DeleteFunc(ports, func(p Port) bool { return checkAddress(a, p.Name) })
		}
	}
}

// checkAddress reports false if the unit does not listen yet.
func checkAddress(a *attempt, name string) bool {
	if _, own := a.sockets.ports.Load(name); own { // the agent has chosen the address
		return true
	}
	e, err := a.endpointOf(a.ctx, name)
	if err != nil || e.unused() || len(e.listening()) == 0 {
		return false
	}
	taken := e.listening() // again, since it may have begun in the middle of the first pass
	if len(taken) == 0 || a.ctx.Err() != nil {
		return false
	}
	outer := netip.AddrPortFrom(e.outer, e.number)
	onNetwork := !e.sandbox.IP.IsValid() && !e.outer.IsLoopback()
	switch open := slices.Contains(taken, outer); {
	case !e.outer.IsValid():
	case !e.private && !open:
		a.binding.warn("PortUnreachable", fmt.Sprintf("The unit listens at %s, so only dials reach its port %s: "+
			"let it listen at %s, or make the port private", taken[0], name, outer))
	case e.private && open && onNetwork:
		a.binding.warn("PortExposed", fmt.Sprintf("The private port %s is open to the network at %s: "+
			"let the unit listen only at its address in the status", name, outer))
	}
	return true
}
