package testport

import (
	"net/netip"
	"sync"
	"syscall"
)

func bind(ip netip.Addr) (_ netip.AddrPort, release func(), err error) {
	family, local := syscall.AF_INET6, syscall.Sockaddr(&syscall.SockaddrInet6{Addr: ip.As16()})
	if ip.Is4() {
		family, local = syscall.AF_INET, &syscall.SockaddrInet4{Addr: ip.As4()}
	}
	fd, err := syscall.Socket(family, syscall.SOCK_STREAM|syscall.SOCK_CLOEXEC, 0)
	if err != nil {
		return netip.AddrPort{}, nil, err
	}
	release = sync.OnceFunc(func() { _ = syscall.Close(fd) }) // it has no data to lose
	port, err := bindSocket(fd, local)
	if err != nil {
		release()
		return netip.AddrPort{}, nil, err
	}
	return netip.AddrPortFrom(ip, uint16(port)), release, nil
}

func bindSocket(fd int, local syscall.Sockaddr) (port int, err error) {
	if err := syscall.SetsockoptInt(fd, syscall.SOL_SOCKET, syscall.SO_REUSEADDR, 1); err != nil {
		return 0, err
	}
	if err := syscall.Bind(fd, local); err != nil {
		return 0, err
	}
	if local, err = syscall.Getsockname(fd); err != nil {
		return 0, err
	}
	if v4, ok := local.(*syscall.SockaddrInet4); ok {
		return v4.Port, nil
	}
	return local.(*syscall.SockaddrInet6).Port, nil
}
