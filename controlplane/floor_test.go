package controlplane_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controlplane"
	"github.com/keelson-dev/keelson/store"
)

// outdatedLevel is what a member of the release before 896201d6 reports.
const outdatedLevel = "keelson://level/3"

// restartAs starts a stopped member. It does not wait.
func (f *fleet) restartAs(host string, outdated bool) *plane {
	f.adjust = func(_ string, cfg *controlplane.Config) {
		if outdated {
			cfg.Store = func(c *store.Config) { c.ClientURLs = []string{outdatedLevel} }
		}
	}
	return f.start(host, controlplane.JoinConfig{})
}

// problemsOfMembers returns the problems that the first member reports, by name.
func (f *fleet) problemsOfMembers() map[string]string {
	members, err := f.planes[first].Members(f.t.Context())
	require.NoError(f.t, err)
	all := map[string]string{}
	for _, m := range members {
		if !m.Healthy {
			all[m.Name] = m.Problem
		}
	}
	return all
}

func TestAMemberDoesNotStartBesideAnOutdatedOne(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFleet(t)
		f.startThree()
		require.NoError(t, f.planes["c"].stop())
		require.NoError(t, f.restartAs("c", true).ready())
		time.Sleep(5 * time.Second)
		require.Equal(t, map[string]string{"c": "it runs a release of Keelson older than 896201d6: upgrade it"}, f.problemsOfMembers())

		require.NoError(t, f.planes["b"].stop())
		const refusal = "cannot run with the member c, because it runs a release of Keelson older than 896201d6: upgrade all members"
		require.ErrorContains(t, f.restartAs("b", false).ready(), refusal)

		// The level of a member that is down says nothing about its next start.
		require.NoError(t, f.planes["c"].stop())
		require.NoError(t, f.restartAs("b", false).ready())
		require.NoError(t, f.restartAs("c", false).ready())
		time.Sleep(5 * time.Second)
		require.Empty(t, f.problemsOfMembers())
	})
}

func TestAnOutdatedMemberLosesTheControllers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFleet(t)
		f.startThree()
		require.NoError(t, f.planes["c"].stop())
		require.NoError(t, f.restartAs("c", true).ready())
		time.Sleep(time.Minute)

		leases := client.For(f.planes[first].Client(), kind.Lease)
		lease, err := leases.Get(t.Context(), "kube-system", "keelson")
		require.NoError(t, err)
		lease.Spec.HolderIdentity = new("c")
		_, err = leases.Update(t.Context(), lease)
		require.NoError(t, err)
		time.Sleep(time.Minute)
		lease, err = leases.Get(t.Context(), "kube-system", "keelson")
		require.NoError(t, err)
		require.Contains(t, []string{first, "b"}, *lease.Spec.HolderIdentity)
	})
}

func TestColdUpgradeOfOutdatedMembers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f, hosts := newFleet(t), []string{first, "b", "c"}
		stopAll := func() {
			for _, host := range hosts {
				require.NoError(t, f.planes[host].stop())
			}
		}
		f.startThree()
		stopAll()
		for _, host := range hosts {
			f.restartAs(host, true)
		}
		time.Sleep(10 * time.Second)
		s, err := f.planes[first].Store(t.Context())
		require.NoError(t, err)
		status, err := s.Status(t.Context())
		require.NoError(t, err)
		for _, m := range status.Members {
			require.Contains(t, m.ClientURLs, outdatedLevel, m.Name)
		}
		stopAll()

		// Two have a quorum, while the store still has the old level of the third.
		f.restartAs(first, false)
		require.NoError(t, f.restartAs("b", false).ready())
		require.NoError(t, f.planes[first].ready())
		require.Equal(t, map[string]string{"c": "it does not respond"}, f.problemsOfMembers())
		require.NoError(t, f.restartAs("c", false).ready())
		time.Sleep(5 * time.Second)
		require.Empty(t, f.problemsOfMembers())
	})
}
