package hostnet

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestLocalAddresses(t *testing.T) {
	const trie = `Main:
  +-- 0.0.0.0/0 3 0 4
     |-- 0.0.0.0
        /0 universe UNICAST
     |-- 127.0.0.0
        /8 host LOCAL
     |-- 192.0.2.10
        /32 host LOCAL
     |-- 192.0.2.255
        /32 link BROADCAST
Local:
     |-- 192.0.2.10
        /32 host LOCAL
`
	const inet6 = "20010db8000000000000000000000001 02 40 00 80     eth0\n"
	require.Equal(t, "[192.0.2.10 2001:db8::1]", fmt.Sprint(localAddresses(trie, inet6)))
	require.Empty(t, localAddresses("", ""))
}

func TestDefaultInterface(t *testing.T) {
	const local = "Iface Destination Gateway Flags RefCnt Use Metric Mask MTU Window IRTT\nbr0 000200C0 00000000 0001 0 0 0 00FFFFFF 0 0 0\n"
	require.Empty(t, defaultInterface(local))
	require.Equal(t, "eth0", defaultInterface(local+`wlan0 00000000 010200C0 0003 0 0 600 00000000 0 0 0
* 00000000 00000000 0201 0 0 0 00000000 0 0 0
eth0 00000000 010200C0 0003 0 0 100 00000000 0 0 0
`))
}
