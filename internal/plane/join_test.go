package plane

import (
	"net/netip"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestChooseAddress(t *testing.T) {
	var none netip.Addr
	old, moved, bridge := netip.MustParseAddr("10.0.0.1"), netip.MustParseAddr("10.0.0.2"), netip.MustParseAddr("172.17.0.1")
	require.Equal(t, old, chooseAddress(old, moved, moved, []netip.Addr{moved, old}))
	require.Equal(t, moved, chooseAddress(old, moved, bridge, []netip.Addr{bridge, moved}), "the machine has a new address")
	require.Equal(t, old, chooseAddress(old, none, bridge, []netip.Addr{bridge}), "the network is not up yet")
	require.Equal(t, old, chooseAddress(old, none, none, nil))
	require.Equal(t, moved, chooseAddress(none, none, moved, []netip.Addr{moved}), "the first member")
}
