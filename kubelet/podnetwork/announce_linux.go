package podnetwork

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"slices"
	"syscall"

	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netlink/nl"
	"golang.org/x/sys/unix"
)

// podAddress is an address that was added to an interface in another network namespace.
type podAddress struct {
	namespace int // the ID by which this namespace knows the other one
	index     int // of the interface there
	addr      netip.Addr
}

// announce follows the addresses of all network namespaces that have a link to this one. Some releases of the CNI bridge plugin, such
// as 1.1, do not announce a pod's address, so neighbors keep sending to the previous owner's MAC address for up to a minute.
func (l *linux) announce(ctx context.Context, warn func(error)) error {
	fd, err := unix.Socket(unix.AF_NETLINK, unix.SOCK_RAW|unix.SOCK_CLOEXEC|unix.SOCK_NONBLOCK, unix.NETLINK_ROUTE)
	if err != nil {
		return fmt.Errorf("open a netlink socket: %w", err)
	}
	socket := os.NewFile(uintptr(fd), "netlink")
	defer func() { _ = socket.Close() }()
	conn, err := socket.SyscallConn()
	if err = errors.Join(err, unix.SetsockoptInt(fd, unix.SOL_NETLINK, unix.NETLINK_LISTEN_ALL_NSID, 1),
		unix.Bind(fd, &unix.SockaddrNetlink{Family: unix.AF_NETLINK, Groups: unix.RTMGRP_IPV4_IFADDR | unix.RTMGRP_IPV6_IFADDR})); err != nil {
		return fmt.Errorf("subscribe to the addresses of pods: %w", err)
	}
	defer context.AfterFunc(ctx, func() { _ = socket.Close() })()
	data, control := make([]byte, 32<<10), make([]byte, 128)
	for {
		var n, controlLen int
		var received error
		if err := conn.Read(func(fd uintptr) bool {
			n, controlLen, _, _, received = unix.Recvmsg(int(fd), data, control, 0)
			return !errors.Is(received, unix.EAGAIN)
		}); err != nil {
			return err
		}
		if errors.Is(received, unix.ENOBUFS) {
			warn(fmt.Errorf("address events were lost: %w", received))
			continue
		} else if received != nil {
			return fmt.Errorf("receive address events: %w", received)
		}
		for _, a := range podAddresses(data[:n], control[:controlLen]) {
			if err := a.announce(); err != nil {
				warn(fmt.Errorf("announce %s: %w", a.addr, err))
			}
		}
	}
}

// podAddresses decodes a netlink datagram. Events of this namespace have no control message, and yield nothing.
func podAddresses(data, control []byte) []podAddress {
	controls, _ := unix.ParseSocketControlMessage(control)
	i := slices.IndexFunc(controls, func(c unix.SocketControlMessage) bool {
		return c.Header.Level == unix.SOL_NETLINK && c.Header.Type == unix.NETLINK_LISTEN_ALL_NSID && len(c.Data) >= 4
	})
	if i < 0 {
		return nil
	}
	var out []podAddress
	messages, _ := syscall.ParseNetlinkMessage(data)
	for _, m := range messages {
		if m.Header.Type != unix.RTM_NEWADDR || len(m.Data) < unix.SizeofIfAddrmsg {
			continue
		}
		header := nl.DeserializeIfAddrmsg(m.Data)
		if header.Flags&unix.IFA_F_TENTATIVE != 0 {
			continue // an announcement would fail its duplicate address detection; another event follows
		}
		attributes, _ := syscall.ParseNetlinkRouteAttr(&m)
		for _, a := range attributes {
			if addr := addrOf(a.Value); a.Attr.Type == unix.IFA_ADDRESS && addr.IsGlobalUnicast() {
				out = append(out, podAddress{int(binary.NativeEndian.Uint32(controls[i].Data)), int(header.Index), addr})
			}
		}
	}
	return out
}

// announce replaces stale neighbor entries for the address, if its interface is connected to the bridge.
func (a podAddress) announce() error {
	br, mac, err := a.locate()
	if errors.As(err, new(netlink.LinkNotFoundError)) || errors.Is(err, unix.ENODEV) || errors.Is(err, unix.EINVAL) {
		return nil // there is no bridge, or the pod or its namespace is gone already
	} else if err != nil || mac == nil {
		return err
	}
	// The node does not receive what it sends on the bridge.
	err = netlink.NeighDel(&netlink.Neigh{LinkIndex: br, IP: a.addr.AsSlice()})
	if errors.Is(err, unix.ENOENT) {
		err = nil
	}
	if a.addr.Is4() {
		return errors.Join(err, gratuitousARP(br, a.addr, mac))
	}
	return errors.Join(err, advertiseNeighbor(br, a.addr, mac))
}

// locate returns the index of the bridge and the MAC address of the pod's interface, which is nil unless its peer is a port of the bridge.
func (a podAddress) locate() (int, net.HardwareAddr, error) {
	br, err := netlink.LinkByName(Bridge)
	if err != nil {
		return 0, nil, err
	}
	request, query := nl.NewNetlinkRequest(unix.RTM_GETLINK, unix.NLM_F_ACK), nl.NewIfInfomsg(unix.AF_UNSPEC)
	query.Index = int32(a.index)
	request.AddData(query)
	request.AddData(nl.NewRtAttr(unix.IFLA_TARGET_NETNSID, nl.Uint32Attr(uint32(a.namespace))))
	replies, err := request.Execute(unix.NETLINK_ROUTE, unix.RTM_NEWLINK)
	if err != nil || len(replies) == 0 {
		return 0, nil, err
	}
	inside, err := netlink.LinkDeserialize(nil, replies[0])
	if err != nil || inside.Type() != "veth" {
		return 0, nil, err
	}
	port, err := netlink.LinkByIndex(inside.Attrs().ParentIndex)
	if err != nil || port.Attrs().MasterIndex != br.Attrs().Index || port.Attrs().NetNsID != a.namespace {
		return 0, nil, err
	}
	return br.Attrs().Index, inside.Attrs().HardwareAddr, nil
}

// gratuitousARP broadcasts an ARP announcement (RFC 5227, section 2.3) on an interface.
func gratuitousARP(index int, addr netip.Addr, mac net.HardwareAddr) error {
	fd, err := unix.Socket(unix.AF_PACKET, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return err
	}
	defer func() { _ = unix.Close(fd) }()
	header := []byte{0, 1, 8, 0, 6, 4, 0, 1} // Ethernet, IPv4, the lengths of their addresses, request
	return unix.Sendto(fd, slices.Concat(header, mac, addr.AsSlice(), make([]byte, 6), addr.AsSlice()), 0, &unix.SockaddrLinklayer{
		Protocol: binary.NativeEndian.Uint16(binary.BigEndian.AppendUint16(nil, unix.ETH_P_ARP)),
		Ifindex:  index, Halen: 6, Addr: [8]byte{0xff, 0xff, 0xff, 0xff, 0xff, 0xff},
	})
}

// advertiseNeighbor sends an unsolicited neighbor advertisement (RFC 4861, section 7.2.6) on an interface.
func advertiseNeighbor(index int, addr netip.Addr, mac net.HardwareAddr) error {
	fd, err := unix.Socket(unix.AF_INET6, unix.SOCK_RAW|unix.SOCK_CLOEXEC, unix.IPPROTO_ICMPV6)
	if err != nil {
		return err
	}
	defer func() { _ = unix.Close(fd) }()
	if err := unix.SetsockoptInt(fd, unix.IPPROTO_IPV6, unix.IPV6_MULTICAST_HOPS, 255); err != nil {
		return err
	}
	header := []byte{136, 0, 0, 0, 0x20, 0, 0, 0} // type, code, a checksum that the kernel fills in, the override flag
	option := []byte{2, 1}                        // target link-layer address, 8 bytes long
	err = unix.Sendto(fd, slices.Concat(header, addr.AsSlice(), option, mac), 0, &unix.SockaddrInet6{
		Addr: netip.IPv6LinkLocalAllNodes().As16(), ZoneId: uint32(index),
	})
	if errors.Is(err, unix.EADDRNOTAVAIL) || errors.Is(err, unix.ENETUNREACH) {
		return nil // the bridge has just come up with its first pod, so there is no other pod to tell
	}
	return err
}
