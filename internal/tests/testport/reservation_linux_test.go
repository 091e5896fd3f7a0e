package testport

import (
	"net"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestServerRestartsOnAReservedPort(t *testing.T) {
	address := Reserve(t).String()
	for range 2 {
		_, err := net.Dial("tcp", address)
		require.ErrorIs(t, err, syscall.ECONNREFUSED)
		l, err := net.Listen("tcp", address)
		require.NoError(t, err)
		conn, err := net.Dial("tcp", address)
		require.NoError(t, err)
		require.NoError(t, conn.Close())
		require.NoError(t, l.Close())
	}
}

// Without reservations, dozens of these listeners would get one of the ports.
func TestKernelAssignsNoReservedPort(t *testing.T) {
	reserved := map[string]bool{}
	for range 200 {
		reserved[Reserve(t).String()] = true
	}
	require.Len(t, reserved, 200)
	for range 2000 {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		require.NoError(t, err)
		require.NoError(t, l.Close())
		require.False(t, reserved[l.Addr().String()], l.Addr())
	}
}
