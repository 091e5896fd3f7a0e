package sandbox

import (
	"context"
	"fmt"
	"net"
	"slices"
	"strings"
)

// Guard keeps a sandbox from the machine's own addresses with rules in the machine's network namespace. There the kernel knows what is
// local, so a new address is covered at once, also while no agent runs. A reload of the machine's firewall can remove these rules, so
// they add to a [Firewall] and do not replace it.
//
// It recognizes the sandbox by MAC address, which the container cannot change. Unlike an IP address, that is not handed to a later
// sandbox, so rules that are never removed, as after a rollback, affect no other.
type Guard struct {
	MACs []string `json:"macs"`
}

// NewGuard returns the guard of a sandbox. It leaves out the interfaces that have no MAC address, or one of the machine's, as with ipvlan.
func NewGuard(n Network) (Guard, error) {
	machine, err := macAddresses()
	if err != nil {
		return Guard{}, err
	}
	var own []string
	err = n.Enter(func() (err error) {
		own, err = macAddresses()
		return err
	})
	return Guard{MACs: slices.DeleteFunc(own, func(mac string) bool { return slices.Contains(machine, mac) })}, err
}

// Install adds or replaces the rules in one transaction. allowed is that of the sandbox's Firewall.
func (g Guard) Install(ctx context.Context, allowed []Destination) error {
	script := guardTable + guardHooks
	for _, mac := range g.MACs {
		script += fmt.Sprintf(addSandbox+sandboxRules, guardChain(mac), mac, acceptRules(allowed))
	}
	return runNft(ctx, script)
}

// Installed reports whether the rules are still there.
func (g Guard) Installed() bool {
	return !slices.ContainsFunc(g.MACs, func(mac string) bool { return !hasRules(guardTableName, guardChain(mac)) })
}

// Remove removes the rules, if they exist. The sandbox must have stopped.
func (g Guard) Remove(ctx context.Context) error {
	script := guardTable
	for _, mac := range g.MACs {
		script += fmt.Sprintf(addSandbox+deleteSandbox, guardChain(mac), mac) // nft cannot delete what does not exist
	}
	return runNft(ctx, script)
}

// All sandboxes and agents of a machine share one table, so the cost of a packet does not grow with their number.
const (
	guardTableName = "keelson-isolation"
	inGuardTable   = "inet " + guardTableName

	guardTable = `table ` + inGuardTable + ` {
	map sandboxes { type ether_addr : verdict; }
	chain prerouting { type filter hook prerouting priority -190; }
	chain input { type filter hook input priority 0; }
	chain to-machine { }
}
`

	// prerouting comes after connection tracking and before DNAT, so it also covers the ports that other containers publish. Its lookup
	// misses the local routes of other routing tables, which input covers. A packet for the internet that arrives there translated or
	// marked was diverted by the machine's own firewall, such as to a transparent proxy.
	//
	// A TCP connection can look new in its middle, if it is older than the machine's connection tracking. Neighbor discovery is untracked,
	// and so is what the machine's firewall exempts: such a datagram may be a reply if it goes to the address of the sandbox's own link.
	// The verdict is drop, because older kernels cannot reject in prerouting.
	guardHooks = `flush chain ` + inGuardTable + ` prerouting
flush chain ` + inGuardTable + ` input
flush chain ` + inGuardTable + ` to-machine
table ` + inGuardTable + ` {
	chain prerouting {
		ct state established,related accept
		fib daddr type { local, broadcast, anycast, multicast } goto to-machine
	}
	chain input {
		ct state established,related accept
		ct status dnat accept
		meta mark 0 goto to-machine
	}
	chain to-machine {
		tcp flags & (syn | ack) != syn accept
		ct state untracked meta l4proto ipv6-icmp accept
		ct state untracked meta l4proto udp fib daddr . iif type local accept
		ether saddr vmap @sandboxes
	}
}
`

	// The arguments are the sandbox's chain, its MAC address and its accept rules.
	addSandbox = `add chain ` + inGuardTable + ` %[1]s
add element ` + inGuardTable + ` sandboxes { %[2]s : goto %[1]s }
flush chain ` + inGuardTable + ` %[1]s
`
	sandboxRules = `table ` + inGuardTable + ` {
	chain %[1]s {
		%[3]s
		drop
	}
}
`
	deleteSandbox = `delete element ` + inGuardTable + ` sandboxes { %[2]s }
delete chain ` + inGuardTable + ` %[1]s
`
)

func guardChain(mac string) string { return "sandbox-" + strings.ReplaceAll(mac, ":", "") }

// macAddresses returns the MAC addresses of the caller's Ethernet interfaces.
func macAddresses() ([]string, error) {
	const ethernetLength = 6
	interfaces, err := net.Interfaces()
	var macs []string
	for _, i := range interfaces {
		if len(i.HardwareAddr) == ethernetLength {
			macs = append(macs, i.HardwareAddr.String())
		}
	}
	slices.Sort(macs)
	return slices.Compact(macs), err
}
