package testport

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"testing"
)

// Reserve returns an address at 127.0.0.1 that is reserved until the test ends.
func Reserve(t testing.TB) netip.AddrPort {
	t.Helper()
	return ReserveAt(t, netip.MustParseAddr("127.0.0.1"))
}

// ReserveAt is Reserve for any IP address of the machine. The unspecified address reserves a port at all of them.
func ReserveAt(t testing.TB, ip netip.Addr) netip.AddrPort {
	t.Helper()
	address, release, err := Hold(ip)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(release)
	return address
}

// Hold reserves a port until release is called or the process exits.
func Hold(ip netip.Addr) (address netip.AddrPort, release func(), err error) {
	if !ip.IsValid() {
		return address, nil, errors.New("reserve a port: the IP address is the zero value")
	}
	const attempts = 100
	for range attempts {
		if address, release, err = bind(ip.Unmap()); err != nil {
			break
		}
		if err = checkUDP(address); err == nil {
			return address, release, nil
		}
		release()
	}
	return netip.AddrPort{}, nil, fmt.Errorf("reserve a port at %s: %w", ip, err)
}

func checkUDP(address netip.AddrPort) error {
	conn, err := net.ListenUDP("udp", net.UDPAddrFromAddrPort(address))
	if err != nil {
		return err
	}
	return conn.Close()
}
