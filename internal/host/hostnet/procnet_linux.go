package hostnet

import (
	"encoding/hex"
	"net/netip"
	"os"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"
)

// The net package lists addresses through netlink, which systemd's RestrictAddressFamilies often denies. These functions need none.

func procNet(name string) string {
	table, _ := os.ReadFile("/proc/self/net/" + name) // empty if the kernel lacks the IP family
	return string(table)
}

// ipsWithoutNetlink returns all addresses of this machine.
func ipsWithoutNetlink() []netip.Addr {
	return localAddresses(procNet("fib_trie"), procNet("if_inet6"))
}

// localAddresses parses /proc/net/fib_trie, where the routes to an address follow its line, and /proc/net/if_inet6.
func localAddresses(trie, inet6 string) []netip.Addr {
	var ips []netip.Addr
	var leaf netip.Addr
	for line := range strings.Lines(trie) {
		line = strings.TrimSpace(line)
		if text, ok := strings.CutPrefix(line, "|-- "); ok {
			leaf, _ = netip.ParseAddr(text)
		} else if line == "/32 host LOCAL" && leaf.IsValid() && !slices.Contains(ips, leaf) {
			ips = append(ips, leaf)
		}
	}
	for line := range strings.Lines(inet6) {
		text, _, _ := strings.Cut(line, " ")
		raw, _ := hex.DecodeString(text)
		if ip, ok := netip.AddrFromSlice(raw); ok {
			ips = append(ips, ip)
		}
	}
	return ips
}

// defaultRouteIP returns the global IPv4 address of the default route's interface. It is invalid if there is none.
func defaultRouteIP() netip.Addr {
	name := defaultInterface(procNet("route"))
	request, err := unix.NewIfreq(name)
	if name == "" || err != nil {
		return netip.Addr{}
	}
	fd, err := unix.Socket(unix.AF_INET, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return netip.Addr{}
	}
	defer func() { _ = unix.Close(fd) }()
	if unix.IoctlIfreq(fd, unix.SIOCGIFADDR, request) != nil {
		return netip.Addr{}
	}
	raw, _ := request.Inet4Addr()
	if ip, _ := netip.AddrFromSlice(raw); ip.IsGlobalUnicast() {
		return ip
	}
	return netip.Addr{}
}

// defaultInterface returns the interface of the default route with the lowest metric in /proc/net/route.
func defaultInterface(routes string) string {
	const metricColumn, maskColumn = 6, 7
	var name string
	var lowest int
	for line := range strings.Lines(routes) {
		fields := strings.Fields(line)
		if len(fields) <= maskColumn || fields[maskColumn] != "00000000" || fields[0] == "*" { // "*" is an unreachable or blackhole route
			continue
		}
		if metric, err := strconv.Atoi(fields[metricColumn]); err == nil && (name == "" || metric < lowest) {
			name, lowest = fields[0], metric
		}
	}
	return name
}
