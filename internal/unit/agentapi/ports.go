package agentapi

import (
	"context"
	"net"
	"net/http"
	"net/netip"
)

// StatusRefused is an agent's response to a dial if the unit accepts no connection.
const StatusRefused = http.StatusFailedDependency

// IsUnitIP reports whether the address of a unit's port may have an IP address.
func IsUnitIP(ip netip.Addr) bool {
	return ip.Zone() == "" && (ip.IsGlobalUnicast() || ip.IsLoopback())
}

// Network has the sockets of a machine's units. Its TCP connections have a method CloseWrite.
type Network interface {
	Listen(address string) (net.Listener, error)
	ListenPacket(address string) (net.PacketConn, error)
	Dial(ctx context.Context, network, address string) (net.Conn, error)
}

type networkKey struct{}

type machineNetwork struct {
	network Network
	ip      netip.Addr
}

// WithNetwork returns a context for an agent's Run with which a test keeps the ports of units in memory. ip is the machine's.
func WithNetwork(ctx context.Context, network Network, ip netip.Addr) context.Context {
	return context.WithValue(ctx, networkKey{}, machineNetwork{network, ip})
}

// NetworkOf returns the arguments of WithNetwork, or zero values.
func NetworkOf(ctx context.Context) (Network, netip.Addr) {
	m, _ := ctx.Value(networkKey{}).(machineNetwork)
	return m.network, m.ip
}
