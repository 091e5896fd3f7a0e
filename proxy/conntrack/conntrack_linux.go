package conntrack

import (
	"errors"
	"net/netip"
	"syscall"

	"github.com/vishvananda/netlink"

	"github.com/keelson-dev/keelson/proxy"
)

// Forget deletes the conntrack entries of UDP flows for which stale returns true, so that the client's next datagram is
// routed by the current rules.
func Forget(stale func(proxy.Flow) bool) error {
	var errs []error
	for _, family := range []netlink.InetFamily{syscall.AF_INET, syscall.AF_INET6} {
		_, err := netlink.ConntrackDeleteFilters(netlink.ConntrackTable, family, staleFlows(stale))
		errs = append(errs, err)
	}
	return errors.Join(errs...)
}

// staleFlows is a netlink conntrack filter.
type staleFlows func(proxy.Flow) bool

// MatchConntrackFlow reports whether a conntrack entry should be deleted.
func (stale staleFlows) MatchConntrackFlow(f *netlink.ConntrackFlow) bool {
	to, _ := netip.AddrFromSlice(f.Forward.DstIP)
	backend, _ := netip.AddrFromSlice(f.Reverse.SrcIP)
	return f.Forward.Protocol == syscall.IPPROTO_UDP &&
		stale(proxy.Flow{To: netip.AddrPortFrom(to.Unmap(), f.Forward.DstPort), Backend: netip.AddrPortFrom(backend.Unmap(), f.Reverse.SrcPort)})
}
