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

// Subnets returns the subnets of the caller's network interfaces, in order.
func Subnets() ([]netip.Prefix, error) {
	addresses, err := net.InterfaceAddrs()
	var subnets []netip.Prefix
	for _, address := range addresses {
		if prefix, err := netip.ParsePrefix(address.String()); err == nil && prefix.Addr().IsGlobalUnicast() {
			subnets = append(subnets, prefix.Masked())
		}
	}
	slices.SortFunc(subnets, netip.Prefix.Compare)
	return slices.Compact(subnets), err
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
		nft := exec.CommandContext(ctx, "nft", "-f", "-")
		nft.Stdin = strings.NewReader(f.rules(slices.Concat(machine, own)))
		if output, err := nft.CombinedOutput(); err != nil {
			return fmt.Errorf("that needs nftables: %w %s", err, bytes.TrimSpace(output))
		}
		return nil
	})
}

// The ranges are those of RFC 6890 that are private, shared or link-local, as metadata services are, and multicast. Azure serves a
// machine's configuration at the public address 168.63.129.16, and 64:ff9b:1::/48 can be translated to private addresses (RFC 8215).
const ruleset = `add table inet keelson
delete table inet keelson
table inet keelson {
	chain always {
		ct state established,related accept
		icmpv6 type { nd-neighbor-solicit, nd-neighbor-advert, mld-listener-query, mld-listener-report, mld2-listener-report } accept
	}
	chain deny {
		meta l4proto tcp reject with tcp reset
		reject
	}
	chain input {
		type filter hook input priority 0; policy drop;
		iif lo accept
		jump always
		%s
		goto deny
	}
	chain output {
		type filter hook output priority 0; policy accept;
		oif lo accept
		jump always
		%s
		ip daddr { 10.0.0.0/8, 100.64.0.0/10, 169.254.0.0/16, 172.16.0.0/12, 192.0.0.0/24, 192.168.0.0/16, 198.18.0.0/15 } goto deny
		ip daddr { 168.63.129.16/32, 224.0.0.0/3 } goto deny
		ip6 daddr { 64:ff9b:1::/48, fc00::/6 } goto deny
	}
}
`

func (f *Firewall) rules(denied []netip.Prefix) string {
	var input, output strings.Builder
	for _, port := range f.TCP {
		fmt.Fprintf(&input, "tcp dport %d accept\n", port)
	}
	for _, port := range f.UDP {
		fmt.Fprintf(&input, "udp dport %d accept\n", port)
	}
	for _, d := range f.Allowed {
		if d.Port == 0 {
			fmt.Fprintf(&output, "%s accept\n", matchDestination(d.Prefix))
		} else {
			fmt.Fprintf(&output, "%s meta l4proto { tcp, udp } th dport %d accept\n", matchDestination(d.Prefix), d.Port)
		}
	}
	for _, prefix := range denied {
		fmt.Fprintf(&output, "%s goto deny\n", matchDestination(prefix))
	}
	return fmt.Sprintf(ruleset, &input, &output)
}

func matchDestination(p netip.Prefix) string {
	if p.Addr().Is4() {
		return "ip daddr " + p.String()
	}
	return "ip6 daddr " + p.String()
}
