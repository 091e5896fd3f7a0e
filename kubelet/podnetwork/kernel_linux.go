package podnetwork

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
	"sigs.k8s.io/knftables"

	"github.com/keelson-dev/keelson/internal/host/netsysctl"
)

// protocol marks the routes that this package owns (rtm_protocol); iproute2 has no name for the number.
const protocol = 75

// table is the nftables table that this package owns.
const table = "keelson-pods"

type linux struct{ nft knftables.Interface }

func newKernel() (kernel, error) {
	if err := unix.Access("/proc/sys/net/ipv4/ip_forward", unix.W_OK); err != nil {
		return nil, fmt.Errorf("routes between nodes need root: /proc/sys/net/ipv4/ip_forward: %w", err)
	}
	nft, err := knftables.New(knftables.InetFamily, table)
	if err != nil {
		return nil, fmt.Errorf("masquerading the traffic of pods requires nft: %w", err)
	}
	return &linux{nft}, nil
}

func (l *linux) apply(ctx context.Context, p plan) error {
	return errors.Join(route(p), l.masquerade(ctx, p), netsysctl.Kernel.FilterBridges(ctx))
}

func (l *linux) prepare(p plan) error {
	errs := []error{releaseOrphans(reservations)}
	for _, r := range p.own {
		v6 := r.Addr().Is6()
		errs = append(errs, enableForwarding(v6), allowForwarding(v6))
	}
	return errors.Join(errs...)
}

// enableForwarding turns routing on without losing a default route that came from an IPv6 router advertisement.
func enableForwarding(v6 bool) error {
	if netsysctl.Kernel.Forwards(v6) {
		return nil
	}
	routes, err := netlink.RouteListFiltered(netlink.FAMILY_V6, &netlink.Route{Protocol: unix.RTPROT_RA}, netlink.RT_FILTER_PROTOCOL)
	if err != nil && v6 {
		return fmt.Errorf("list routes: %w", err)
	}
	var autoconfigured []string
	for _, r := range routes {
		if link, err := netlink.LinkByIndex(r.LinkIndex); err == nil {
			autoconfigured = append(autoconfigured, link.Attrs().Name)
		}
	}
	return netsysctl.Kernel.EnableForwarding(v6, autoconfigured)
}

func (l *linux) mtu(address netip.Addr) int {
	addrs, _ := netlink.AddrList(nil, netlink.FAMILY_ALL) // on failure, the bridge plugin's default applies
	for _, a := range addrs {
		if addrOf(a.IP) != address {
			continue
		}
		if link, err := netlink.LinkByIndex(a.LinkIndex); err == nil && link.Attrs().Flags&net.FlagLoopback == 0 {
			return link.Attrs().MTU
		}
	}
	return 0
}

// route updates this package's routes to match a plan. If one route cannot be set, the others still are.
func route(p plan) error {
	have, err := ours()
	if err != nil {
		return err
	}
	var errs []error
	kept := map[netip.Prefix]bool{}
	for _, r := range have {
		if to, via := prefixOf(r.Dst), addrOf(r.Gw); p.routes[to] == via && via.IsValid() {
			kept[to] = true
		} else if _, replaced := p.routes[to]; !replaced {
			errs = append(errs, netlink.RouteDel(&r))
		}
	}
	for to, via := range p.routes {
		if kept[to] {
			continue
		}
		err := netlink.RouteReplace(&netlink.Route{Dst: netOf(to), Gw: via.AsSlice(), Protocol: protocol})
		if err != nil {
			errs = append(errs, fmt.Errorf("route to %s via %s: %w", to, via, err))
		}
	}
	return errors.Join(errs...)
}

func ours() ([]netlink.Route, error) {
	routes, err := netlink.RouteListFiltered(netlink.FAMILY_ALL, &netlink.Route{Protocol: protocol}, netlink.RT_FILTER_PROTOCOL)
	if err != nil {
		return nil, fmt.Errorf("list routes: %w", err)
	}
	return routes, nil
}

func (l *linux) gateways() ([]netip.Prefix, error) {
	link, err := netlink.LinkByName(Bridge)
	if errors.As(err, new(netlink.LinkNotFoundError)) {
		return nil, nil // the first pod creates it
	}
	var addrs []netlink.Addr
	if err == nil {
		addrs, err = netlink.AddrList(link, netlink.FAMILY_ALL)
	}
	if err != nil {
		return nil, fmt.Errorf("list the addresses of %s: %w", Bridge, err)
	}
	var out []netip.Prefix
	for _, a := range addrs {
		if p := prefixOf(a.IPNet); p.Addr().IsGlobalUnicast() && p.Addr() == p.Masked().Addr().Next() { // the one that host-local assigns
			out = append(out, p)
		}
	}
	return out, nil
}

func (l *linux) removeGateway(gateway netip.Prefix) error {
	link, err := netlink.LinkByName(Bridge)
	if err == nil {
		err = netlink.AddrDel(link, &netlink.Addr{IPNet: netOf(gateway)})
	}
	if err != nil {
		return fmt.Errorf("remove %s from %s: %w", gateway, Bridge, err)
	}
	return nil
}

func netOf(p netip.Prefix) *net.IPNet {
	return &net.IPNet{IP: p.Addr().AsSlice(), Mask: net.CIDRMask(p.Bits(), p.Addr().BitLen())}
}

func prefixOf(n *net.IPNet) netip.Prefix {
	if n == nil {
		return netip.Prefix{}
	}
	bits, _ := n.Mask.Size()
	return netip.PrefixFrom(addrOf(n.IP), bits)
}

func addrOf(ip net.IP) netip.Addr {
	a, _ := netip.AddrFromSlice(ip)
	return a.Unmap()
}

// masquerade gives traffic from pods that leaves the cluster the machine's address, so that replies come back.
func (l *linux) masquerade(ctx context.Context, p plan) error {
	tx := l.nft.NewTransaction()
	tx.Add(&knftables.Table{})
	tx.Flush(&knftables.Table{})
	tx.Add(&knftables.Chain{Name: "out", Type: knftables.PtrTo(knftables.NATType), Hook: knftables.PtrTo(knftables.PostroutingHook), Priority: knftables.PtrTo(knftables.SNATPriority)})
	for _, family := range []struct {
		v6             bool
		set, kind, key string
	}{{false, "pods4", "ipv4_addr", "ip"}, {true, "pods6", "ipv6_addr", "ip6"}} {
		tx.Add(&knftables.Set{Name: family.set, Type: family.kind, Flags: []knftables.SetFlag{knftables.IntervalFlag}})
		tx.Flush(&knftables.Set{Name: family.set})
		for _, r := range p.pods(family.v6) {
			tx.Add(&knftables.Element{Set: family.set, Key: []string{r.String()}})
		}
		for _, r := range p.own {
			if r.Addr().Is6() == family.v6 {
				tx.Add(&knftables.Rule{Chain: "out", Rule: knftables.Concat(family.key, "saddr", r, family.key, "daddr", "!=", "@"+family.set, "oifname", "!=", Bridge, "masquerade")})
			}
		}
	}
	if err := l.nft.Run(ctx, tx); err != nil {
		return fmt.Errorf("masquerade: %w", err)
	}
	return nil
}

func (l *linux) remove(ctx context.Context) error {
	tx := l.nft.NewTransaction()
	tx.Add(&knftables.Table{}) // so that deleting a missing table is not an error
	tx.Delete(&knftables.Table{})
	return errors.Join(route(plan{}), l.nft.Run(ctx, tx), removeForwarding(false), removeForwarding(true))
}
