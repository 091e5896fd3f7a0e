package dns

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"syscall"

	"github.com/keelson-dev/keelson/internal/host/hostnet"
)

// listen binds one port for both UDP and TCP. If a port that is free for one is taken for the other, it tries another.
func listen(ctx context.Context, addr string) (net.PacketConn, net.Listener, error) {
	at, err := netip.ParseAddrPort(addr)
	if err != nil {
		return nil, nil, err
	}
	var lc net.ListenConfig
	for try := 0; ; try++ {
		ln, err := lc.Listen(ctx, "tcp", addr)
		if err != nil {
			return nil, nil, hostnet.ExplainListen(err)
		}
		pc, err := lc.ListenPacket(ctx, "udp", ln.Addr().String())
		if err == nil {
			return pc, ln, nil
		}
		_ = ln.Close()
		if at.Port() != 0 || try == 20 {
			return nil, nil, err
		}
	}
}

// listenError describes a failure to listen on addr. If the address is in use, it suggests one with the same port that is free.
func listenError(ctx context.Context, addr string, err error) error {
	at, invalid := netip.ParseAddrPort(addr)
	if invalid != nil || !errors.Is(err, syscall.EADDRINUSE) {
		return fmt.Errorf("dns: listen on %s: %w", addr, err)
	}
	cause := "another process uses this address"
	if at.Addr().IsUnspecified() {
		cause = fmt.Sprintf("a wildcard address needs port %d on every address, and another process uses it on at least one (systemd-resolved uses 127.0.0.53:53)", at.Port())
	}
	advice := "use another port"
	for _, other := range alternatives(at.Addr()) {
		candidate := netip.AddrPortFrom(other, at.Port())
		if pc, ln, err := listen(ctx, candidate.String()); err == nil {
			_, _ = pc.Close(), ln.Close()
			advice = "use " + candidate.String() + ", which is free"
			break
		}
	}
	return fmt.Errorf("dns: listen on %s: %w: %s; %s", addr, err, cause, advice)
}

// alternatives returns addresses that the clients of addr can probably reach too.
func alternatives(addr netip.Addr) (out []netip.Addr) {
	if !addr.IsLoopback() {
		out = slices.DeleteFunc(hostnet.AllIPs(), func(a netip.Addr) bool { return !a.IsGlobalUnicast() || a.Is4() != addr.Is4() })
	}
	if addr.IsLoopback() || addr.IsUnspecified() {
		for last := range byte(8) {
			out = append(out, netip.AddrFrom4([4]byte{127, 0, 0, last + 1}))
		}
	}
	return out
}
