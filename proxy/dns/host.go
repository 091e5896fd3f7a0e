package dns

import (
	"net"
	"net/netip"
	"slices"

	"github.com/miekg/dns"

	"github.com/keelson-dev/keelson/internal/host/hostnet"
)

// HostResolvConf is the file that lists this machine's name servers, for Config.ResolvConf.
const HostResolvConf = "/etc/resolv.conf"

func hostUpstreams(file, addr string) []string {
	conf, err := dns.ClientConfigFromFile(file)
	if err != nil {
		return nil
	}
	self, _ := netip.ParseAddrPort(addr)
	var out []string
	for _, server := range conf.Servers {
		at := net.JoinHostPort(server, conf.Port)
		if other, err := netip.ParseAddrPort(at); err == nil && listensAt(self, other) {
			continue
		}
		out = append(out, at)
	}
	return out
}

func listensAt(self, other netip.AddrPort) bool {
	return other.Port() == self.Port() && (other.Addr() == self.Addr() || (self.Addr().IsUnspecified() && isOwn(other.Addr())))
}

// isOwn reports whether an address is this machine's.
func isOwn(a netip.Addr) bool { return a.IsLoopback() || slices.Contains(hostnet.AllIPs(), a) }
