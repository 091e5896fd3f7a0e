package unitstate

import (
	"fmt"
	"maps"
	"net/netip"
	"slices"

	"k8s.io/apimachinery/pkg/util/validation"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/internal/agentapi"
)

// maxPorts keeps one unit from taking all numbers of a machine.
const maxPorts = 32

// ValidatePorts checks Needs.Ports.
func ValidatePorts(ports []agent.Port) error {
	if len(ports) > maxPorts {
		return fmt.Errorf("it has %d ports, want at most %d", len(ports), maxPorts)
	}
	for i, port := range ports {
		if len(validation.IsDNS1123Label(port.Name)) > 0 {
			return fmt.Errorf("it has a port with the name %q, want a DNS label in lowercase, such as http", port.Name)
		}
		if hasPort(ports[:i], port.Name) {
			return fmt.Errorf("it has two ports with the name %s, want a name for each, also for TCP and UDP", port.Name)
		}
	}
	return nil
}

func hasPort(ports []agent.Port, name string) bool {
	return slices.ContainsFunc(ports, func(p agent.Port) bool { return p.Name == name })
}

// SamePorts reports whether two valid lists differ at most in their order.
func SamePorts(a, b []agent.Port) bool {
	return len(a) == len(b) && !slices.ContainsFunc(a, func(p agent.Port) bool { return !slices.Contains(b, p) })
}

// setPorts gives a unit the ports of its next start. No write may change them while the unit is bound, but a new release of the
// application can.
func setPorts(s *agent.UnitStatus, ports []agent.Port) {
	if s.Phase != agent.Bound || SamePorts(Extended(s).Ports, ports) || ValidatePorts(ports) != nil {
		return
	}
	changeExtended(s, func(e *agent.ExtendedStatus) {
		e.Ports, e.Addresses = slices.Clone(ports), maps.Clone(e.Addresses)
		maps.DeleteFunc(e.Addresses, func(name, _ string) bool { return !hasPort(ports, name) })
		if len(e.Addresses) == 0 {
			e.Addresses = nil
		}
	})
}

// ValidAddresses reports whether an agent's report has only addresses of the unit's ports.
func ValidAddresses(s *agent.UnitStatus) bool {
	e := Extended(s)
	for name, text := range e.Addresses {
		address, err := netip.ParseAddrPort(text)
		if err != nil || address.Port() == 0 || !agentapi.IsUnitIP(address.Addr()) || !hasPort(e.Ports, name) {
			return false
		}
	}
	return true
}
