package agent

import (
	"context"
	"fmt"
	"maps"
	"math/rand/v2"
	"net/netip"
	"slices"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/rungroup"
	"github.com/keelson-dev/keelson/internal/unit/unitstate"
)

// portPatience is how long a unit waits for a free port number on its machine. It may be placed on that machine again.
const portPatience = 30 * time.Second

// Port is a named port of a unit.
type Port struct {
	// Name is unique in the unit, and a DNS label.
	Name string `json:"name"`

	// UDP is set for a UDP port. Otherwise it is a TCP port.
	UDP bool `json:"udp,omitempty"`

	// Private keeps a TCP port off the network, so that clients need a dial or a gateway. Its address is on the loopback interface, where a
	// process must then listen, and a container with its own network gets no port mapping. Other processes and containers of the machine
	// can still connect, unless the unit has container.IsolatedNetwork.
	Private bool `json:"private,omitempty"`

	// Public publishes a TCP port of a kind that the application's gateway.Define serves. Other TCP ports of that kind are private, so that
	// no client bypasses the route. Ports of other kinds, and UDP ports, are published without it.
	//
	// A unit of that kind with Needs.Peers must mark a TCP port: either those of its peers as Public, or else those of the gateway as
	// Private, which publishes the others. A unit's status shows only the result, in Private.
	Public bool `json:"public,omitempty"`
}

// Address returns the IP address and number of a port of Needs.Ports, such as 10.0.0.7:20417, or "" if it has none. Task.Unit always has
// them. The API has them from the unit's first start until it is unbound or ends.
func (s UnitStatus) Address(name string) string {
	if s.Keelson == nil {
		return ""
	}
	return s.Keelson.Addresses[name]
}

// Port returns the number in [UnitStatus.Address], or 0.
func (s UnitStatus) Port(name string) int {
	address, _ := netip.ParseAddrPort(s.Address(name)) // it may be empty
	return int(address.Port())
}

// portsOf returns the ports of a unit's binding.
func portsOf(s *UnitStatus) []Port {
	if s.Keelson == nil {
		return nil
	}
	return s.Keelson.Ports
}

// publishesPrivatePort reports whether a run was started with a public port that has become private, as after a start while offline.
func publishesPrivatePort(run, now *UnitStatus) bool {
	return slices.ContainsFunc(portsOf(now), func(p Port) bool { return p.Private && slices.Contains(portsOf(run), Port{Name: p.Name}) })
}

// publicAddress returns the address of a port that is not private, or "".
func publicAddress(s *UnitStatus) string {
	for _, port := range portsOf(s) {
		if !port.Private {
			return s.Address(port.Name)
		}
	}
	return ""
}

// unitPorts manages the ports of a binding. It is safe for concurrent use.
type unitPorts struct {
	*binding
	machine  *machinePorts
	inUse    func(own *unitPorts) map[uint16]bool
	prepared func() kind.Instance       // the version that was last prepared, or nil
	assigned atomic.Pointer[assignment] // nil until a start of a unit that has ports
}

// assignment holds the addresses of a binding. It is immutable, and is not stored separately: it is in the unit's status, and in the copies
// of the unit from which a later process starts it offline or adopts it.
type assignment struct {
	host    portHost
	numbers map[string]uint16
}

// assign gives the unit's ports their numbers. If none becomes free within portPatience, the unit must return to the queue.
func (u *unitPorts) assign(*start) error {
	err := u.pick(u.status(u.unit()))
	if err == nil {
		return nil
	}
	u.log.Warn("waiting for a free port", zap.Error(err))
	ctx, cancel := context.WithTimeout(u.wanted, portPatience)
	defer cancel()
	u.reportReason(ctx, err.reason, err.message)
	for rungroup.Sleep(ctx, retryDelay) {
		if u.pick(u.status(u.unit())) == nil {
			return nil
		}
	}
	return err
}

// pick gives a number to each port in a status that has none yet. It prefers those that an earlier process has picked.
func (u *unitPorts) pick(s *UnitStatus) *interruption {
	ports, known := portsOf(s), []*UnitStatus{s}
	if len(ports) == 0 {
		return nil
	}
	if prepared := u.prepared(); prepared != nil {
		known = append(known, u.status(prepared))
	}
	p := u.machine
	next := &assignment{host: p.host(u.wanted, publicAddress(s)), numbers: map[string]uint16{}}
	p.picking <- struct{}{}
	defer func() { <-p.picking }()
	if current := u.assigned.Load(); current != nil {
		maps.Copy(next.numbers, current.numbers)
	}
	var used map[uint16]bool
	for _, port := range ports {
		if next.numbers[port.Name] != 0 {
			continue
		}
		if used == nil {
			used = u.inUse(u)
		}
		at := slices.IndexFunc(known, func(s *UnitStatus) bool { return s.Port(port.Name) != 0 && !used[uint16(s.Port(port.Name))] })
		if at >= 0 {
			next.numbers[port.Name] = uint16(known[at].Port(port.Name))
		} else if next.numbers[port.Name] = p.free(next.host, port, used); next.numbers[port.Name] == 0 {
			message := fmt.Sprintf("no number from %d to %d is free for the port %s on %s", p.first, p.last, port.Name, u.link.id.Name)
			return interrupt(unitstate.ReasonNoFreePort, message)
		}
		used[next.numbers[port.Name]] = true
	}
	u.assigned.Store(next)
	return nil
}

// ipOf returns the machine's IP address for a run that was started with a status.
func (u *unitPorts) ipOf(ctx context.Context, s *UnitStatus) netip.Addr {
	if assigned := u.assigned.Load(); assigned != nil {
		return assigned.host.ip
	}
	if address, err := netip.ParseAddrPort(publicAddress(s)); err == nil { // the run is adopted
		return address.Addr()
	}
	return u.machine.host(ctx, "").ip
}

// portsInUse returns the numbers that a binding has picked, and those of the agent's other units. TCP and UDP share them.
func (a *Agent) portsInUse(own *unitPorts) map[uint16]bool {
	used := map[uint16]bool{}
	for other := range a.workers {
		switch assigned := other.ports.assigned.Load(); {
		case other.finished.isSet():
		case assigned != nil:
			for _, number := range assigned.numbers {
				used[number] = true
			}
		case other.ports != own: // it is adopted, or has yet to start again
			status := other.status(other.unit())
			for _, port := range portsOf(status) {
				used[uint16(status.Port(port.Name))] = true
			}
		}
	}
	return used
}

// free returns a port number that neither a unit nor another process uses, or 0. The search starts at a random number, so that a client
// with an outdated address is unlikely to reach another unit.
func (p *machinePorts) free(host portHost, port Port, used map[uint16]bool) uint16 {
	size := int(p.last-p.first) + 1
	start := rand.IntN(size)
	unbound := func(number uint16) bool { // a dial must not find another process at any address that it tries
		return p.canBind(host.bindAddress(number), port.UDP) && (port.UDP || len(endpoint{machine: p, number: number}.listening()) == 0)
	}
	for _, ephemeral := range []bool{false, true} {
		for i := range size {
			number := p.first + uint16((start+i)%size)
			if !used[number] && p.isEphemeral(number) == ephemeral && unbound(number) {
				if ephemeral {
					p.warnEphemeral()
				}
				return number
			}
		}
	}
	return 0
}

// report adds the addresses to the status of a start.
func (u *unitPorts) report(s *UnitStatus) error {
	assigned := u.assigned.Load()
	lacksNumber := func(p Port) bool { return assigned == nil || assigned.numbers[p.Name] == 0 }
	if slices.ContainsFunc(portsOf(s), lacksNumber) { // the watch is behind
		if err := u.pick(s); err != nil {
			return err
		}
	}
	u.setAddresses(s)
	return nil
}

// withAddresses returns a version of the unit with the addresses that this worker has picked, if any. It may return its argument.
func (u *unitPorts) withAddresses(unit kind.Instance) kind.Instance {
	if u.assigned.Load() != nil {
		unit = u.kind.Copy(unit)
		u.setAddresses(u.status(unit))
	}
	return unit
}

func (u *unitPorts) setAddresses(s *UnitStatus) {
	assigned := u.assigned.Load()
	if assigned == nil || len(portsOf(s)) == 0 {
		return
	}
	s.Keelson.Addresses = map[string]string{}
	for _, port := range portsOf(s) {
		if number := assigned.numbers[port.Name]; number != 0 {
			s.Keelson.Addresses[port.Name] = netip.AddrPortFrom(u.machine.hostFor(port, assigned.host).ip, number).String()
		}
	}
}
