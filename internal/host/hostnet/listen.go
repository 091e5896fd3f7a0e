package hostnet

import (
	"errors"
	"fmt"
	"net"
	"runtime"
	"syscall"
)

// ExplainListen adds the machine setting that causes it, if that is known, to an error from listening on a TCP address.
func ExplainListen(err error) error {
	var op *net.OpError
	if !errors.As(err, &op) || runtime.GOOS != "linux" {
		return err
	}
	at, ok := op.Addr.(*net.TCPAddr)
	if !ok {
		return err
	}
	v6 := at.IP != nil && at.IP.To4() == nil
	switch {
	case errors.Is(err, syscall.EACCES) && at.Port > 0 && at.Port < 1024:
		return fmt.Errorf("%w: use a higher port, grant CAP_NET_BIND_SERVICE or lower net.ipv4.ip_unprivileged_port_start", err)
	case errors.Is(err, syscall.EAFNOSUPPORT):
		return fmt.Errorf("%w: the kernel (ipv6.disable) or the service (RestrictAddressFamilies) denies this IP family: use the other", err)
	case errors.Is(err, syscall.EADDRNOTAVAIL) && v6 && !hasIPv6Loopback():
		return fmt.Errorf("%w: IPv6 is off: use an IPv4 address, or set net.ipv6.conf.all.disable_ipv6 to 0", err)
	}
	return err
}
