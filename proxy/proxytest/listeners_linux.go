package proxytest

import (
	"net/netip"
	"os"
	"strconv"

	"golang.org/x/sys/unix"
)

// listensAt reports whether this process has a listening socket with an address.
func listensAt(address netip.AddrPort) bool {
	open, _ := os.ReadDir("/proc/self/fd") // without it, the dataplane counts as one in the kernel
	for _, entry := range open {
		fd, _ := strconv.Atoi(entry.Name())
		if listens, _ := unix.GetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_ACCEPTCONN); listens != 1 {
			continue
		}
		var bound netip.AddrPort
		switch name, _ := unix.Getsockname(fd); name := name.(type) {
		case *unix.SockaddrInet4:
			bound = netip.AddrPortFrom(netip.AddrFrom4(name.Addr), uint16(name.Port))
		case *unix.SockaddrInet6:
			bound = netip.AddrPortFrom(netip.AddrFrom16(name.Addr), uint16(name.Port))
		}
		if bound == address {
			return true
		}
	}
	return false
}
