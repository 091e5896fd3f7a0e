package builtin

import (
	"net/netip"

	"github.com/keelson-dev/keelson/apiserver/admission"
	"github.com/keelson-dev/keelson/apiserver/client"
)

// Plugins is the chain that the built-in kinds rely on, in its order, for apiserver.Config.AdmissionFrom. services is the
// range of cluster IPs; the zero prefix allocates none. nodePorts is the range of node ports, zero for the usual one. Quotas belong at the
// end of the whole chain.
func Plugins(services netip.Prefix, nodePorts PortRange) func(client.Client) []admission.Plugin {
	return DualStackPlugins(services, netip.Prefix{}, nodePorts)
}

// DualStackPlugins is [Plugins] for a cluster with two Service CIDRs. Services that ask for no family get an address of primary.
// secondary is ignored unless it is of the other IP family.
func DualStackPlugins(primary, secondary netip.Prefix, nodePorts PortRange) func(client.Client) []admission.Plugin {
	services := []netip.Prefix{primary}
	if secondary.IsValid() && secondary.Addr().Is4() != primary.Addr().Is4() {
		services = append(services, secondary)
	}
	return func(c client.Client) []admission.Plugin {
		chain := []admission.Plugin{
			admission.NamespaceLifecycle(c),
			LimitRanges(c),
			ServiceAccount(c),
			TopologyLabels(c),
			Priority(c),
			DefaultTolerations(),
			RuntimeClasses(c),
			DefaultClasses(c),
			ClaimGrowth(c),
			feasibleResizes(c),
			DeviceAdmins(c),
			claimStatusWriters(c),
			Requester(),
		}
		held := newHolders(c)
		if primary.IsValid() {
			chain = append(chain, clusterIPs(services, held))
		}
		return append(chain, clusterNodePorts(nodePorts, held), appArmorWarnings())
	}
}
