package agent

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"os"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"github.com/keelson-dev/keelson/internal/node/nodebootstrap"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
)

const (
	// defaultPortRange is below the ephemeral ports of all supported systems, and below the node ports of Kubernetes.
	defaultPortRange = "20000-29999"

	// hostLifetime is how long the machine's IP address is cached.
	hostLifetime = time.Minute
)

// machinePorts describes the addresses and port numbers that are available to the machine's units.
type machinePorts struct {
	first, last uint16
	ip          netip.Addr // Config.AdvertiseIP, if that is set
	server      string

	// These are set by open.
	network                       agentapi.Network
	firstEphemeral, lastEphemeral int
	loopbacks                     func() []netip.Addr // where servers listen by default; the first is for private ports
	warnEphemeral                 func()

	picking chan struct{} // holds a value while a worker picks numbers
	cached  atomic.Pointer[portHost]
}

// portHost is the IP address in the addresses of units.
type portHost struct {
	ip    netip.Addr
	local bool // the machine has it; otherwise a router forwards it
	found time.Time
}

func newMachinePorts(cfg *Config) (*machinePorts, error) {
	from, to, _ := strings.Cut(cmp.Or(cfg.PortRange, defaultPortRange), "-")
	first, errFirst := strconv.ParseUint(from, 10, 16)
	last, errLast := strconv.ParseUint(to, 10, 16)
	ip, errIP := netip.ParseAddr(cfg.AdvertiseIP)
	validRange := errFirst == nil && errLast == nil && first != 0 && first <= last
	switch {
	case !validRange:
		return nil, fmt.Errorf("PortRange: %q, want the first and the last of numbers from 1 to 65535, such as %s",
			cfg.PortRange, defaultPortRange)
	case cfg.AdvertiseIP != "" && (errIP != nil || !agentapi.IsUnitIP(ip)):
		return nil, fmt.Errorf("AdvertiseIP: %q, want the IP address at which clients reach this machine, without a port", cfg.AdvertiseIP)
	case (cfg.PortRange != "" || cfg.AdvertiseIP != "") && len(cfg.Runners) == 0:
		return nil, errors.New("Runners: required with PortRange or AdvertiseIP")
	}
	return &machinePorts{first: uint16(first), last: uint16(last), ip: ip.Unmap(), picking: make(chan struct{}, 1)}, nil
}

// open is called before any unit starts. ctx is the context of Agent.Run.
func (p *machinePorts) open(ctx context.Context, cfg *Config) {
	p.server = cfg.Servers[0]
	p.warnEphemeral = sync.OnceFunc(func() {
		cfg.Logger.Warn("a unit gets a port that the kernel also gives to outgoing connections: choose another range of ports, "+
			"or add it to net.ipv4.ip_local_reserved_ports", zap.Int("from", p.firstEphemeral), zap.Int("to", p.lastEphemeral))
	})
	if network, ip := agentapi.NetworkOf(ctx); network != nil {
		p.network, p.ip = network, cmp.Or(p.ip, ip)
		b := ip.As16()
		own := netip.AddrFrom4([4]byte{127, b[13], b[14], b[15]}) // all machines share that network
		p.loopbacks = func() []netip.Addr { return []netip.Addr{own, loopback()} }
		return
	}
	p.loopbacks = sync.OnceValue(p.findLoopbacks)
	p.network, p.firstEphemeral, p.lastEphemeral = sockets{}, 49152, 65535 // RFC 6335, which Windows and macOS follow
	if text, err := os.ReadFile("/proc/sys/net/ipv4/ip_local_port_range"); err == nil {
		_, _ = fmt.Sscan(string(text), &p.firstEphemeral, &p.lastEphemeral) // the kernel writes two numbers
	}
}

func (p *machinePorts) isEphemeral(number uint16) bool {
	return int(number) >= p.firstEphemeral && int(number) <= p.lastEphemeral
}

// host returns the machine's IP address. Without a route to the control plane, it returns the IP of an earlier address, which may be empty,
// or else the loopback address.
func (p *machinePorts) host(ctx context.Context, earlier string) portHost {
	cached := p.cached.Load()
	if cached != nil && time.Since(cached.found) < hostLifetime {
		return *cached
	}
	ip := p.ip
	if !ip.IsValid() {
		ctx, cancel := context.WithTimeout(ctx, time.Second) // the server's name may have to be resolved
		defer cancel()
		text, _ := nodebootstrap.SourceIP(ctx, p.server) // it is empty after an error
		ip, _ = netip.ParseAddr(text)
	}
	switch {
	case ip.IsValid():
		found := p.hostAt(ip)
		p.cached.Store(&found)
		return found
	case cached != nil:
		return p.hostAt(cached.ip)
	}
	address, _ := netip.ParseAddrPort(earlier)
	return p.hostAt(cmp.Or(address.Addr(), loopback()))
}

func (p *machinePorts) hostAt(ip netip.Addr) portHost {
	return portHost{ip: ip, local: p.canBind(netip.AddrPortFrom(ip, 0).String(), true), found: time.Now()}
}

func loopback() netip.Addr { return netip.AddrFrom4([4]byte{127, 0, 0, 1}) }

// findLoopbacks returns the addresses of localhost, and the one that Debian gives the machine's name.
func (p *machinePorts) findLoopbacks() []netip.Addr {
	found := []netip.Addr{loopback()}
	for _, ip := range []netip.Addr{netip.IPv6Loopback(), netip.AddrFrom4([4]byte{127, 0, 1, 1})} {
		if p.hostAt(ip).local {
			found = append(found, ip)
		}
	}
	return found
}

// hostFor returns the IP address of a port, given the machine's.
func (p *machinePorts) hostFor(port Port, public portHost) portHost {
	if port.Private {
		return portHost{ip: p.loopbacks()[0], local: true}
	}
	return public
}

// bindIP returns the IP address at which a unit listens, or "" for all.
func (h portHost) bindIP() string {
	if !h.local {
		return ""
	}
	return h.ip.String()
}

func (h portHost) bindAddress(number uint16) string {
	return net.JoinHostPort(h.bindIP(), strconv.Itoa(int(number)))
}

func (p *machinePorts) canBind(address string, udp bool) bool {
	socket, err := p.bind(address, udp)
	return err == nil && socket.Close() == nil
}

// bind returns a net.Listener or a net.PacketConn.
func (p *machinePorts) bind(address string, udp bool) (io.Closer, error) {
	if udp {
		return p.network.ListenPacket(address)
	}
	return p.network.Listen(address)
}

// sockets is the machine's agentapi.Network.
type sockets struct{}

func (sockets) Listen(address string) (net.Listener, error) {
	return new(net.ListenConfig).Listen(context.Background(), "tcp", address)
}

func (sockets) ListenPacket(address string) (net.PacketConn, error) {
	return new(net.ListenConfig).ListenPacket(context.Background(), "udp", address)
}

func (sockets) Dial(ctx context.Context, network, address string) (net.Conn, error) {
	return new(net.Dialer).DialContext(ctx, network, address)
}
