//go:build !linux

package testport

import (
	"net"
	"net/netip"
)

// bind only finds a free port, because a bound socket would keep the server from listening on these systems.
func bind(ip netip.Addr) (_ netip.AddrPort, release func(), err error) {
	l, err := net.ListenTCP("tcp", net.TCPAddrFromAddrPort(netip.AddrPortFrom(ip, 0)))
	if err != nil {
		return netip.AddrPort{}, nil, err
	}
	return netip.AddrPortFrom(ip, uint16(l.Addr().(*net.TCPAddr).Port)), func() {}, l.Close()
}
