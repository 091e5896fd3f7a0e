package container

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"net/netip"
	"slices"

	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

	"github.com/keelson-dev/keelson/internal/unit/agentapi"
	"github.com/keelson-dev/keelson/internal/unit/unitstatus"
)

// ownPort returns the number of a port in a network of the container's own.
func (u *unit) ownPort(name string) int { return cmp.Or(u.Ports[name], u.status.Port(name)) }

// mapPorts checks Spec.Ports, and publishes the ports of a sandbox that has a network of its own.
func (r *run) mapPorts(config *runtimeapi.PodSandboxConfig) error {
	own := config.Linux.SecurityContext.NamespaceOptions.Network == runtimeapi.NamespaceMode_POD
	for _, name := range slices.Sorted(maps.Keys(r.Ports)) {
		switch number := r.Ports[name]; {
		case r.status.Port(name) == 0:
			return fmt.Errorf("the container has the port %q, which the unit's Needs.Ports lack", name)
		case number < 1 || number > math.MaxUint16:
			return fmt.Errorf("the container has its port %s at %d, want 1 to 65535", name, number)
		case !own && number != r.status.Port(name):
			return fmt.Errorf("the container has its port %s at %d, which needs a network of its own: "+
				"in the machine's network, it must listen at UnitStatus.Port", name, number)
		}
	}
	if !own {
		return nil
	}
	for _, port := range unitstatus.Extended(&r.status).Ports {
		if port.Private {
			continue
		}
		mapping := &runtimeapi.PortMapping{
			HostIp: r.handle.BindIP(), HostPort: int32(r.status.Port(port.Name)), ContainerPort: int32(r.ownPort(port.Name)),
		}
		if port.UDP {
			mapping.Protocol = runtimeapi.Protocol_UDP
		}
		config.PortMappings = append(config.PortMappings, mapping)
	}
	return nil
}

// Locate implements agentapi.Engine.
func (e *engine) Locate(runID, name string, onMachine uint16) (agentapi.Sandbox, uint16, bool) {
	found, ok := e.runs.Load(runID)
	if !ok {
		return agentapi.Sandbox{}, 0, false
	}
	r := found.(*run)
	if r.state.Address == "" {
		return agentapi.Sandbox{}, onMachine, true
	}
	return r.ownNetwork(), uint16(r.ownPort(name)), true
}

// ownNetwork returns the zero value in the machine's network.
func (r *run) ownNetwork() agentapi.Sandbox {
	ip, _ := netip.ParseAddr(r.state.Address) // it may be empty
	own := agentapi.Sandbox{IP: ip, Isolated: r.state.Firewall != nil}
	if r.namespaceFile != "" {
		own.Enter = r.namespaceFile.Enter
	}
	return own
}
