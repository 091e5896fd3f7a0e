package sandbox

import (
	"encoding/binary"
	"fmt"
	"net/netip"
	"slices"
	"syscall"

	"golang.org/x/sys/unix"
)

// localRoutes returns the destinations that the caller's network namespace delivers to itself, from all of its routing tables.
func localRoutes() ([]netip.Prefix, error) {
	var prefixes []netip.Prefix
	for _, family := range []byte{unix.AF_INET, unix.AF_INET6} {
		for _, routeType := range []byte{unix.RTN_LOCAL, unix.RTN_ANYCAST, unix.RTN_BROADCAST} {
			const familyAt, bitsAt, typeAt = 0, 1, 7 // in struct rtmsg
			request := make([]byte, unix.SizeofRtMsg)
			request[familyAt], request[typeAt] = family, routeType
			err := dump(unix.NETLINK_ROUTE, unix.RTM_GETROUTE, request, func(route *syscall.NetlinkMessage) error {
				if route.Data[familyAt] != family || route.Data[typeAt] != routeType { // Linux filters only since 4.20
					return nil
				}
				attributes, err := syscall.ParseNetlinkRouteAttr(route)
				for _, attribute := range attributes {
					// A default route has no RTA_DST, and is left out: it hands the internet's traffic to a transparent proxy.
					if ip, ok := netip.AddrFromSlice(attribute.Value); ok && attribute.Attr.Type == unix.RTA_DST {
						prefixes = append(prefixes, netip.PrefixFrom(ip, int(route.Data[bitsAt])))
					}
				}
				return err
			})
			if err != nil {
				return nil, fmt.Errorf("list the local routes: %w", err)
			}
		}
	}
	return prefixes, nil
}

// hasRules reports whether a chain of an inet table exists and has rules. Unlike the command nft, it is cheap enough for polling.
func hasRules(table, chain string) bool {
	header := []byte{unix.NFPROTO_INET, unix.NFNETLINK_V0, 0, 0} // struct nfgenmsg
	request := slices.Concat(header, stringAttribute(unix.NFTA_RULE_TABLE, table), stringAttribute(unix.NFTA_RULE_CHAIN, chain))
	found := false
	err := dump(unix.NETLINK_NETFILTER, unix.NFNL_SUBSYS_NFTABLES<<8|unix.NFT_MSG_GETRULE, request, func(*syscall.NetlinkMessage) error {
		found = true
		return nil
	})
	return found && err == nil
}

func stringAttribute(attributeType uint16, value string) []byte {
	length := unix.SizeofNlAttr + len(value) + 1
	attribute := make([]byte, (length+unix.NLA_ALIGNTO-1)&^(unix.NLA_ALIGNTO-1))
	binary.NativeEndian.PutUint16(attribute, uint16(length))
	binary.NativeEndian.PutUint16(attribute[2:], attributeType)
	copy(attribute[unix.SizeofNlAttr:], value)
	return attribute
}

// dump sends a dump request to the kernel, and calls visit with each message of the response. See netlink(7).
func dump(protocol int, messageType uint16, request []byte, visit func(*syscall.NetlinkMessage) error) error {
	fd, err := unix.Socket(unix.AF_NETLINK, unix.SOCK_RAW|unix.SOCK_CLOEXEC, protocol)
	if err != nil {
		return err
	}
	defer func() { _ = unix.Close(fd) }()
	_ = unix.SetsockoptInt(fd, unix.SOL_NETLINK, unix.NETLINK_GET_STRICT_CHK, 1) // so that a router does not send all of its routes
	header := unix.NlMsghdr{Len: uint32(unix.SizeofNlMsghdr + len(request)), Type: messageType, Flags: unix.NLM_F_REQUEST | unix.NLM_F_DUMP}
	message, err := binary.Append(nil, binary.NativeEndian, header)
	if err != nil {
		return err
	}
	if _, err := unix.Write(fd, append(message, request...)); err != nil {
		return err
	}
	buffer := make([]byte, 32<<10) // the most that the kernel sends at once
	for {
		n, err := unix.Read(fd, buffer)
		if err != nil {
			return err
		}
		messages, err := syscall.ParseNetlinkMessage(buffer[:n])
		if err != nil {
			return err
		}
		for _, m := range messages {
			if m.Header.Type == unix.NLMSG_DONE || m.Header.Type == unix.NLMSG_ERROR { // both begin with a negated errno
				if code := int32(binary.NativeEndian.Uint32(m.Data)); code < 0 {
					return unix.Errno(-code)
				}
				return nil
			}
			if err := visit(&m); err != nil {
				return err
			}
		}
	}
}
