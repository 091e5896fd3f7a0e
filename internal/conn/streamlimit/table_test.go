package streamlimit

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestShares(t *testing.T) {
	var table Table
	var releases []func()
	take := func(machine, id string, c Claim) error {
		release, err := table.Take(machine, id, c)
		if err == nil {
			releases = append(releases, release)
		}
		return err
	}
	for step, tc := range []struct {
		machine string
		claim   Claim
		gets    int
		message string
	}{
		{"a", Claim{"alice", PerUser, "web"}, 250, "for alice: the limit is 250"},
		{"a", Claim{"alice", PerUser, "db"}, 0, "for alice: the limit is 250"},
		{"a", Claim{"admin", PerAdministrator, "web"}, 250, "for web: the limit is 500"},
		{"a", Claim{"admin", PerAdministrator, "db"}, 450, "for all users together: the limit is 950"},
		{"a", Claim{}, 50, "the limit is 1000"},
		{"b", Claim{"alice", PerUser, "cache"}, 250, "for alice"},
	} {
		for i := range 2 * tc.gets {
			require.NoError(t, take(tc.machine, fmt.Sprint(step, i/2), tc.claim), "two attempts count once")
		}
		require.ErrorContains(t, take(tc.machine, "more", tc.claim), tc.message)
	}
	releases[0]()
	releases[0]()
	require.Error(t, take("a", "more", Claim{}), "the other attempt still holds the stream")
	for _, release := range releases {
		release()
	}
	require.Empty(t, table.machines)
}

func TestCapacityIsSharedAcrossMachines(t *testing.T) {
	table := Table{Capacity: 100, Scope: MemberMemory}
	var releases []func()
	for _, tc := range []struct {
		claim   Claim
		gets    int
		message string
	}{
		{Claim{"alice", PerUser, "web"}, 50, "for alice: the control plane's memory allows 50"},
		{Claim{"gateway", PerGateway, "web"}, 45, "for all users together: the control plane's memory allows 95"},
		{Claim{}, 5, "allows 100"},
	} {
		for i := range tc.gets {
			release, err := table.Take(fmt.Sprint(i), tc.claim.User, tc.claim)
			require.NoError(t, err)
			releases = append(releases, release)
		}
		_, err := table.Take("other", "more", tc.claim)
		require.ErrorContains(t, err, tc.message)
		require.Equal(t, MemberMemory, ScopeOf(err))
	}
	for _, release := range releases {
		release()
	}
	require.Zero(t, table.open)
	require.Empty(t, table.byUser)
}
