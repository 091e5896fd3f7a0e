package agent

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/internal/tests/testport"
)

func TestUnusedPortIsFoundWithoutBindingIt(t *testing.T) {
	address := testport.Reserve(t)
	e := endpoint{machine: &machinePorts{network: sockets{}}, number: address.Port()}
	require.True(t, e.unused())
	listener, err := sockets{}.Listen(address.String())
	require.NoError(t, err)
	defer func() { require.NoError(t, listener.Close()) }()
	require.False(t, e.unused())
}
