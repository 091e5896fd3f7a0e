package clustercli

import (
	"net"
	"testing"

	"github.com/stretchr/testify/require"
	"go.uber.org/zap"

	"github.com/keelson-dev/keelson/internal/tests/testport"
)

func TestDefaultHealthzAddressGivesWay(t *testing.T) {
	other, err := net.Listen("tcp", testport.Reserve(t).String())
	require.NoError(t, err)
	at := other.Addr().(*net.TCPAddr).AddrPort()
	require.Zero(t, healthzAddress(at, false, zap.NewNop()))
	require.Equal(t, at, healthzAddress(at, true, zap.NewNop()), "the proxy reports an address that was asked for")
	require.NoError(t, other.Close())
	require.Equal(t, at, healthzAddress(at, false, zap.NewNop()))
}
