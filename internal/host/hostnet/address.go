package hostnet

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"net/url"
	"slices"

	utilnet "k8s.io/apimachinery/pkg/util/net"
)

// IP returns the address at which other machines reach this one: that of the default route's interface, or else any
// global unicast address. It is invalid if there is none.
func IP() netip.Addr {
	if out, err := utilnet.ChooseHostInterface(); err == nil {
		ip, _ := netip.AddrFromSlice(out)
		return ip.Unmap()
	}
	if ip := defaultRouteIP(); ip.IsValid() {
		return ip
	}
	for _, ip := range IPs() {
		return ip
	}
	return netip.Addr{}
}

// IPOfFamily is like [IP], but returns only an IPv6 or only an IPv4 address.
func IPOfFamily(v6 bool) netip.Addr {
	wildcard := net.IPv4zero
	if v6 {
		wildcard = net.IPv6unspecified
	}
	preferred, _ := utilnet.ResolveBindAddress(wildcard) // nil without a default route
	first, _ := netip.AddrFromSlice(preferred)
	for _, ip := range append([]netip.Addr{first.Unmap(), defaultRouteIP()}, IPs()...) {
		if ip.IsValid() && ip.Is6() == v6 {
			return ip
		}
	}
	return netip.Addr{}
}

// IsWildcard reports whether a listening address stands for all addresses of the machine.
func IsWildcard(a net.Addr) bool {
	at, err := netip.ParseAddrPort(a.String())
	return err == nil && at.Addr().IsUnspecified()
}

// IPs returns all global unicast addresses of this machine.
func IPs() []netip.Addr {
	return slices.DeleteFunc(AllIPs(), func(ip netip.Addr) bool { return !ip.IsGlobalUnicast() })
}

// AllIPs returns all addresses of this machine, including loopback and link-local ones.
func AllIPs() []netip.Addr {
	addrs, err := net.InterfaceAddrs()
	if err != nil {
		return ipsWithoutNetlink()
	}
	var ips []netip.Addr
	for _, a := range addrs {
		if p, err := netip.ParsePrefix(a.String()); err == nil {
			ips = append(ips, p.Addr())
		}
	}
	return ips
}

// SourceIP returns the address from which this machine reaches the server at a URL. It sends no packet to the server.
func SourceIP(ctx context.Context, server string) (string, error) {
	u, err := url.Parse(server)
	if err != nil {
		return "", err
	}
	port := u.Port()
	if port == "" {
		port = "443"
	}
	conn, err := new(net.Dialer).DialContext(ctx, "udp", net.JoinHostPort(u.Hostname(), port))
	if err != nil {
		return "", err
	}
	return conn.LocalAddr().(*net.UDPAddr).IP.String(), conn.Close()
}

// Dialable turns a listening address into one to dial from this machine: a wildcard address becomes loopback.
func Dialable(a net.Addr) string {
	ap, err := netip.ParseAddrPort(a.String())
	if err != nil || !ap.Addr().IsUnspecified() {
		return a.String()
	}
	if ap.Addr().Is4() || !hasIPv6Loopback() {
		return netip.AddrPortFrom(netip.AddrFrom4([4]byte{127, 0, 0, 1}), ap.Port()).String()
	}
	return netip.AddrPortFrom(netip.IPv6Loopback(), ap.Port()).String()
}

// hasIPv6Loopback reports whether ::1 exists. Where a sysctl disables IPv6, Go still listens on [::], and only IPv4 reaches that socket.
func hasIPv6Loopback() bool {
	conn, err := net.DialUDP("udp6", nil, &net.UDPAddr{IP: net.IPv6loopback, Port: 9}) // sends no packet
	if err != nil {
		return false
	}
	defer func() { _ = conn.Close() }()
	return conn.LocalAddr().(*net.UDPAddr).IP.IsLoopback()
}

// CheckAddress reports whether an address to listen on is empty or a host and a port.
func CheckAddress(address string) error {
	if address == "" {
		return nil
	}
	_, port, err := net.SplitHostPort(address)
	if err == nil {
		_, err = net.LookupPort("tcp", port)
	}
	if err != nil {
		return fmt.Errorf("%q, want host:port such as 127.0.0.1:6443: %w", address, err)
	}
	return nil
}
