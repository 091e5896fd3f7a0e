package container

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"net"
	"slices"
	"strconv"

	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

	"github.com/keelson-dev/keelson/agent"
)

// ports returns the ports of the unit's binding.
func (u *unit) ports() []agent.Port {
	if u.status.Keelson == nil {
		return nil
	}
	return u.status.Keelson.Ports
}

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
	for _, port := range r.ports() {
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

// PortAddress implements agentapi.Engine. It needs no port mapping.
func (e *engine) PortAddress(runID, name string) (address string, own bool) {
	found, ok := e.runs.Load(runID)
	if !ok {
		return "", true // it has ended, and the number on the machine may never have been its own
	}
	r := found.(*run)
	return net.JoinHostPort(r.state.Address, strconv.Itoa(r.ownPort(name))), r.state.Address != ""
}
