package sandbox

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os/exec"
	"slices"
	"strings"
)

// Firewall isolates a sandbox. Its rules are in the sandbox's own network namespace, so they work with any CNI plugin, outlast the agent,
// and survive a reload of the machine's firewall. The container must have neither CAP_NET_ADMIN nor CAP_NET_RAW.
//
// These rules know the machine only as it was when they were applied. A [Guard] covers the addresses that it gains later.
type Firewall struct {
	Address netip.Addr    `json:"address"`       // the sandbox's
	TCP     []int32       `json:"tcp,omitempty"` // the ports that accept connections from outside
	UDP     []int32       `json:"udp,omitempty"`
	Allowed []Destination `json:"allowed,omitempty"` // in addition to the internet
}

// Destination is where packets may go.
type Destination struct {
	Prefix netip.Prefix `json:"prefix"`
	Port   uint16       `json:"port,omitempty"` // of TCP and UDP; 0 means all, and all protocols
}

// ParseDestination accepts a CIDR, an IP address, or an IP address with a port.
func ParseDestination(text string) (d Destination, ok bool) {
	if prefix, err := netip.ParsePrefix(text); err == nil {
		return Destination{Prefix: prefix.Masked()}, true
	}
	ip, _ := netip.ParseAddr(text) // it is checked below
	if address, err := netip.ParseAddrPort(text); err == nil && address.Port() != 0 {
		ip, d.Port = address.Addr(), address.Port()
	}
	d.Prefix = netip.PrefixFrom(ip.Unmap(), ip.Unmap().BitLen())
	return d, ip.IsValid()
}

// Subnets returns the subnets of the caller's network interfaces and the destinations of its local routes, in order and without overlaps.
// It leaves out those that are never reachable, such as the link-local ones, which come and go with each container.
func Subnets() ([]netip.Prefix, error) {
	subnets, err := localRoutes()
	if err != nil {
		return nil, err
	}
	addresses, err := net.InterfaceAddrs()
	for _, address := range addresses {
		if prefix, err := netip.ParsePrefix(address.String()); err == nil {
			subnets = append(subnets, prefix.Masked())
		}
	}
	return disjoint(slices.DeleteFunc(subnets, func(p netip.Prefix) bool {
		ip := p.Addr()
		return ip.IsLoopback() || ip.IsLinkLocalUnicast()
	})), err
}

// Apply installs or replaces the rules in one transaction. machine is the result of Subnets.
func (f *Firewall) Apply(ctx context.Context, n Network, machine []netip.Prefix) error {
	unsupported := errors.New("that needs containerd with runc")
	if n == "" {
		return unsupported
	}
	return n.Enter(func() error {
		own, err := Subnets()
		if err != nil {
			return err
		}
		if !slices.ContainsFunc(own, func(p netip.Prefix) bool { return p.Contains(f.Address) }) {
			return unsupported // a replacement of runc has moved the address to a network stack of its own
		}
		return runNft(ctx, f.rules(slices.Concat(machine, own)))
	})
}

// The output chain denies what it does not accept:
//
//   - Allowed cannot open the machine's loopback addresses, which a socket that is bound to an interface would reach if the machine has
//     route_localnet set (CVE-2020-8558). Nor does it permit a forged source address, which IP_FREEBIND offers to any user.
//   - Only replies pass because of their connection, so new rules also apply to the connections that the container already has.
//   - The rest must go to the unicast addresses of the internet, which include the prefix of NAT64 (RFC 6052).
const ruleset = `add table inet keelson
delete table inet keelson
table inet keelson {
	chain neighbors {
		icmpv6 type { nd-neighbor-solicit, nd-neighbor-advert, mld-listener-query, mld-listener-report, mld2-listener-report } accept
	}
	chain deny {
		meta l4proto tcp reject with tcp reset
		reject
	}
	chain input {
		type filter hook input priority 0; policy drop;
		iif lo accept
		ct state established,related accept
		jump neighbors
		%s
		goto deny
	}
	chain output {
		type filter hook output priority 0; policy drop;
		oif lo accept
		jump neighbors
		ip daddr { 0.0.0.0/8, 127.0.0.0/8 } goto deny
		fib saddr type != local goto deny
		ct state related accept
		ct direction reply accept
		%s
		ip daddr { %s } goto deny
		ip6 daddr { %s } goto deny
		ip daddr 1.0.0.0-223.255.255.255 accept
		ip6 daddr { 64:ff9b::/96, 2000::/3 } accept
		goto deny
	}
}
`

// private returns the IPv4 CIDRs of RFC 6890 that are private, shared, loopback or link-local, as metadata services are. Azure serves a
// machine's configuration at the public address 168.63.129.16.
func private() (prefixes []netip.Prefix) {
	for _, text := range []string{
		"0.0.0.0/8", "10.0.0.0/8", "100.64.0.0/10", "127.0.0.0/8", "168.63.129.16/32", "169.254.0.0/16", "172.16.0.0/12", "192.0.0.0/24",
		"192.168.0.0/16", "198.18.0.0/15",
	} {
		prefixes = append(prefixes, netip.MustParsePrefix(text))
	}
	return prefixes
}

func (f *Firewall) rules(denied []netip.Prefix) string {
	var input strings.Builder
	for _, port := range f.TCP {
		fmt.Fprintf(&input, "tcp dport %d accept\n", port)
	}
	for _, port := range f.UDP {
		fmt.Fprintf(&input, "udp dport %d accept\n", port)
	}
	denied = slices.Concat(denied, private())
	var translated []netip.Prefix
	for _, prefix := range denied {
		if prefix.Addr().Is4() {
			translated = append(translated, netip.PrefixFrom(netip.MustParseAddr("64:ff9b::"+prefix.Addr().String()), 96+prefix.Bits()))
		}
	}
	var v4, v6 []string
	for _, prefix := range disjoint(slices.Concat(denied, translated)) {
		if prefix.Addr().Is4() {
			v4 = append(v4, prefix.String())
		} else {
			v6 = append(v6, prefix.String())
		}
	}
	return fmt.Sprintf(ruleset, &input, acceptRules(f.Allowed), strings.Join(v4, ", "), strings.Join(v6, ", "))
}

// disjoint sorts prefixes and removes those that another contains, which nft would reject in a set.
func disjoint(prefixes []netip.Prefix) (outermost []netip.Prefix) {
	for _, prefix := range slices.SortedFunc(slices.Values(prefixes), netip.Prefix.Compare) {
		if len(outermost) == 0 || !outermost[len(outermost)-1].Overlaps(prefix) {
			outermost = append(outermost, prefix)
		}
	}
	return outermost
}

func acceptRules(allowed []Destination) string {
	var rules strings.Builder
	for _, d := range allowed {
		if d.Port == 0 {
			fmt.Fprintf(&rules, "%s accept\n", matchDestination(d.Prefix))
		} else {
			fmt.Fprintf(&rules, "%s meta l4proto { tcp, udp } th dport %d accept\n", matchDestination(d.Prefix), d.Port)
		}
	}
	return rules.String()
}

func matchDestination(p netip.Prefix) string {
	if p.Addr().Is4() {
		return "ip daddr " + p.String()
	}
	return "ip6 daddr " + p.String()
}

// runNft runs a script as one transaction, in the caller's network namespace.
func runNft(ctx context.Context, script string) error {
	nft := exec.CommandContext(ctx, "nft", "-f", "-")
	nft.Stdin = strings.NewReader(script)
	if output, err := nft.CombinedOutput(); err != nil {
		return fmt.Errorf("that needs nftables, with the kernel module nft_fib_inet: %w %s", err, bytes.TrimSpace(output))
	}
	return nil
}
