package storagequota

import (
	"testing"

	"github.com/stretchr/testify/require"
)

const mib = 1 << 20

func TestRollingUpgrade(t *testing.T) {
	large, small := Offer{Memory: 8192 * mib}, Offer{Memory: 1024 * mib}
	f := floor{Awaited: []string{"a", "b", "c"}}.next("a", 300*mib, large.Memory)
	require.EqualValues(t, 2016*mib, quota([]Offer{large}, f), "members of an earlier release do not count")
	f = f.next("b", 330*mib, small.Memory)
	require.EqualValues(t, 440*mib, quota([]Offer{large, small}, f), "a smaller member must not cut off the data")
	f = f.next("c", 360*mib, small.Memory)
	require.EqualValues(t, 480*mib, quota([]Offer{large, small, large}, f), "the last old member has accepted more")
	for _, member := range []string{"a", "b", "c", "joiner"} {
		require.Equal(t, f, f.next(member, 480*mib, small.Memory), "nothing raises it again")
	}
	require.EqualValues(t, 240*mib, quota([]Offer{{Memory: 512 * mib}}, f), "a restore to a smaller machine")
	require.EqualValues(t, 5*mib, quota([]Offer{small, {Memory: small.Memory, Bytes: 5 * mib}}, f), "a configured quota has no floor")
	require.EqualValues(t, 224*mib, quota([]Offer{small}, f.next("a", 100*mib, small.Memory)), "the data fits now")
}

func TestCheckJoiner(t *testing.T) {
	voters := []Offer{{Memory: 4096 * mib}, {Memory: 1024 * mib}}
	require.ErrorContains(t, checkJoiner(Offer{Memory: 512 * mib}, voters, 100*mib), "give the new control plane 605 MiB")
	require.NoError(t, checkJoiner(Offer{Memory: 605 * mib / 8 * 7}, voters, 100*mib), "the advice can be followed")
	require.NoError(t, checkJoiner(Offer{Memory: 512 * mib}, voters, 90*mib))
	require.NoError(t, checkJoiner(Offer{Memory: 1000 * mib}, voters, 900*mib), "a replacement joins a full cluster")
	require.NoError(t, checkJoiner(Offer{Memory: 512 * mib, Bytes: -1}, voters, 100*mib))
	require.NoError(t, checkJoiner(Offer{Memory: 512 * mib}, nil, 100*mib), "voters of an earlier release")
}
