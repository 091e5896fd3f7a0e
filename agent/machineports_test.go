package agent

import (
	"context"
	"net/netip"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/internal/conn/memnet"
)

func TestPortsOfTheKernelAreUsedLast(t *testing.T) {
	warnings := 0
	p := &machinePorts{
		first: 7000, last: 7099, firstEphemeral: 7001, lastEphemeral: 7098,
		network: &memnet.Network{}, warnEphemeral: func() { warnings++ },
	}
	host, used := p.hostAt(loopback()), map[uint16]bool{}
	p.loopbacks = p.findLoopbacks
	for range 2 {
		used[p.free(host, Port{}, used)] = true
	}
	require.Equal(t, map[uint16]bool{7000: true, 7099: true}, used)
	require.Zero(t, warnings)
	require.NotZero(t, p.free(host, Port{}, used))
	require.Equal(t, 1, warnings)
}

func TestPortsKeepTheirIPWithoutARoute(t *testing.T) {
	p := &machinePorts{network: &memnet.Network{}, server: "://no route"}
	require.Equal(t, netip.MustParseAddr("198.18.0.7"), p.host(context.Background(), "198.18.0.7:20001").ip)
	require.Equal(t, loopback(), p.host(context.Background(), "").ip)
}
