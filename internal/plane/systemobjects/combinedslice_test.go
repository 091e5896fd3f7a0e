package systemobjects

import (
	"fmt"
	"net/netip"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	discoveryv1 "k8s.io/api/discovery/v1"
)

func TestLargestGroup(t *testing.T) {
	for members, want := range map[string]string{
		"": "{ 0} []",
		"10.0.0.2:6443 10.0.0.1:6443 10.0.0.2:6443":   "{IPv4 6443} [10.0.0.1 10.0.0.2]",
		"10.0.0.1:443 10.0.0.2:6443 10.0.0.3:6443":    "{IPv4 6443} [10.0.0.2 10.0.0.3]",
		"10.0.0.1:6443 10.0.0.1:6442 10.0.0.1:6441":   "{IPv4 6441} [10.0.0.1]",
		"10.0.0.1:6443 [fd00::2]:6443 [fd00::3]:6443": "{IPv6 6443} [fd00::2 fd00::3]",
		"[fd00::2]:6443 10.0.0.1:6443":                "{IPv4 6443} [10.0.0.1]",
	} {
		var all []*discoveryv1.EndpointSlice
		for i, member := range strings.Fields(members) {
			at, slice := netip.MustParseAddrPort(member), &discoveryv1.EndpointSlice{}
			slice.Name = sliceName(fmt.Sprint(i))
			setEndpoints(slice, groupOf(at), []string{at.Addr().String()})
			all = append(all, slice)
		}
		group, addresses := largestGroup(all)
		require.Equal(t, want, fmt.Sprint(group, addresses), members)
	}
}
