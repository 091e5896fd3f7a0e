package store_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/store"
	"github.com/keelson-dev/keelson/store/storetest"
)

func hasLease(t *testing.T, s *store.Store, id int64) bool {
	t.Helper()
	ids, err := s.Leases(t.Context())
	require.NoError(t, err)
	return slices.Contains(ids, id)
}

func remaining(t *testing.T, s *store.Store, id int64) float64 {
	t.Helper()
	status, err := s.TimeToLive(t.Context(), id)
	require.NoError(t, err)
	return status.Remaining.Seconds()
}

func TestLongLeaseExpiresAlthoughLeadersChange(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const unrenewed, renewed, short = 1, 2, 3
		names := []string{"a", "b", "c"}
		c := storetest.NewCluster(t, nil, names...)
		s := c.Member("a")
		for id, ttl := range map[int64]time.Duration{unrenewed: time.Minute, renewed: time.Minute, short: 29 * time.Second} {
			_, err := s.Grant(t.Context(), id, ttl)
			require.NoError(t, err)
		}
		_, err := s.KeepAlive(t.Context(), renewed)
		require.NoError(t, err)

		var left [][]int64
		for range 4 {
			time.Sleep(25 * time.Second)
			next := names[(slices.Index(names, c.Leader())+1)%len(names)]
			require.NoError(t, s.TransferLeadership(t.Context(), next))
			ids, err := s.Leases(t.Context())
			require.NoError(t, err)
			left = append(left, ids)
		}
		require.Equal(t, [][]int64{{unrenewed, renewed, short}, {unrenewed, renewed, short}, {renewed, short}, {renewed, short}}, left)
	})
}

func TestLongLeaseKeepsItsAgeAcrossRestarts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cfg := store.Config{Dir: t.TempDir(), SnapshotEntries: 10}
		open := func() *store.Store {
			s, err := store.Open(t.Context(), cfg)
			require.NoError(t, err)
			return s
		}
		s := open()
		defer func() { require.NoError(t, s.Close()) }()
		lease, err := s.Grant(t.Context(), 0, 10*time.Minute)
		require.NoError(t, err)
		for round := range 4 {
			for range 20 * (round % 2) { // enough for a snapshot
				_, err = s.Put(t.Context(), store.PutRequest{Key: []byte("key"), Lease: lease.ID})
				require.NoError(t, err)
			}
			time.Sleep(2 * time.Minute)
			require.NoError(t, s.Close())
			time.Sleep(time.Hour)
			s = open()
			require.InDelta(t, 603-120*(round+1), remaining(t, s, lease.ID), 1, "round %d", round)
		}

		time.Sleep(time.Minute)
		synctest.Wait() // the ages are saved at this very time
		image := filepath.Join(t.TempDir(), "image")
		require.NoError(t, os.CopyFS(image, os.DirFS(cfg.Dir)))
		require.NoError(t, s.Close())
		cfg.Dir = image
		s = open()
		require.InDelta(t, 63+7.5, remaining(t, s, lease.ID), 8, "a crash loses at most 15 seconds")

		require.NoError(t, s.Close())
		require.NoError(t, os.WriteFile(filepath.Join(image, "lease-ages"), []byte("corrupt"), 0o600))
		s = open()
		require.InDelta(t, 600, remaining(t, s, lease.ID), 1)
	})
}

func TestRenewedLeaseOfTenMinutesExpiresAlthoughTheStoreRestarts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const ttl = 10 * time.Minute
		c := storetest.NewCluster(t, nil, "a")
		s := c.Member("a")
		time.Sleep(time.Minute) // a new member writes its attributes, which must not be counted below
		lease, err := s.Grant(t.Context(), 0, ttl)
		require.NoError(t, err)
		before, err := s.Status(t.Context())
		require.NoError(t, err)
		for range 4 { // the first and the last are written
			time.Sleep(4 * time.Minute)
			_, err = s.KeepAlive(t.Context(), lease.ID)
			require.NoError(t, err)
		}
		after, err := s.Status(t.Context())
		require.NoError(t, err)
		require.EqualValues(t, 2, after.Applied-before.Applied)
		time.Sleep(9 * time.Minute)
		_, err = s.KeepAlive(t.Context(), lease.ID)
		require.NoError(t, err)

		var left []bool
		for range 4 {
			c.Stop("a")
			s = c.Start("a")
			time.Sleep(3 * time.Minute)
			left = append(left, hasLease(t, s, lease.ID))
		}
		require.Equal(t, []bool{true, true, true, false}, left)
	})
}

func TestAgesOfALostHistoryAreDropped(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir, earlier := t.TempDir(), filepath.Join(t.TempDir(), "earlier")
		// run opens a directory, and returns the time that a lease has left after a minute.
		run := func(dir string, grant bool) float64 {
			s, err := store.Open(t.Context(), store.Config{Dir: dir})
			require.NoError(t, err)
			defer func() { require.NoError(t, s.Close()) }()
			if grant {
				_, err = s.Grant(t.Context(), 1, time.Hour)
				require.NoError(t, err)
			}
			time.Sleep(time.Minute)
			return remaining(t, s, 1)
		}
		run(dir, true)
		require.NoError(t, os.CopyFS(earlier, os.DirFS(dir)))
		for range 5 {
			run(dir, false)
		}
		require.NoError(t, os.Rename(filepath.Join(dir, "lease-ages"), filepath.Join(earlier, "lease-ages")))
		require.InDelta(t, 3600-60, run(earlier, false), 1)
		require.InDelta(t, 3603-120, run(earlier, false), 1)
	})
}

func TestTimeWithoutALeaderDoesNotAgeALease(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := storetest.NewCluster(t, nil, "a", "b", "c")
		lease, err := c.Member("a").Grant(t.Context(), 0, time.Minute)
		require.NoError(t, err)
		time.Sleep(20 * time.Second)
		c.Isolate("a")
		c.Isolate("b")
		time.Sleep(5 * time.Minute)
		c.Heal()
		require.InDelta(t, 41, remaining(t, c.Member(c.Leader()), lease.ID), 3)
	})
}

func TestLeaseStartsOverAfterALeaderOfAnEarlierRelease(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		names := []string{"a", "b", "c"}
		c := storetest.NewCluster(t, nil, names...)
		s := c.Member("a")
		require.NoError(t, s.TransferLeadership(t.Context(), "a"))
		lease, err := s.Grant(t.Context(), 0, time.Minute)
		require.NoError(t, err)
		time.Sleep(50 * time.Second)
		for _, name := range names {
			c.Member(name).LeadLikeEarlierRelease(lease.ID)
		}
		require.NoError(t, s.TransferLeadership(t.Context(), "b"))
		require.InDelta(t, 60, remaining(t, c.Member("b"), lease.ID), 1)
	})
}

// TestLongLeasesNeverExpireEarly renews leases at random, while leaders change and members restart.
func TestLongLeasesNeverExpireEarly(t *testing.T) {
	for seed := range uint64(4) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				const leases, ttl, renewing, steps = 12, 30 * time.Second, 100, 150
				names, random := []string{"a", "b", "c"}, rand.New(rand.NewPCG(seed, 0))
				c := storetest.NewCluster(t, func(cfg *store.Config) { cfg.SnapshotEntries = 10 }, names...)
				promised := map[int64]time.Time{}
				for step := range steps {
					name := names[random.IntN(len(names))]
					if step%8 == 0 && step < renewing {
						disturb(t.Context(), c, name, random)
					}
					s := c.Member(name)
					for id := int64(1); id <= leases; id++ {
						if !hasLease(t, s, id) {
							require.False(t, time.Now().Before(promised[id]), "lease %d has expired early", id)
						}
						if step < renewing && random.Int64N(3*id) == 0 {
							promised[id] = renewOrGrant(t, s, id, ttl)
						}
					}
					time.Sleep(time.Second)
				}
				ids, err := c.Member("a").Leases(t.Context())
				require.NoError(t, err)
				require.Empty(t, ids)
			})
		})
	}
}

func disturb(ctx context.Context, c *storetest.Cluster, name string, random *rand.Rand) {
	switch random.IntN(3) {
	case 0:
		_ = c.Member(name).TransferLeadership(ctx, name) // it may lag behind
	case 1:
		leader := c.Leader()
		c.Stop(leader)
		c.Start(leader)
	default:
		c.Isolate(c.Leader())
		c.Leader()
		c.Heal()
	}
	c.Leader()
}

// renewOrGrant returns the time before which the lease must not expire.
func renewOrGrant(t *testing.T, s *store.Store, id int64, ttl time.Duration) time.Time {
	t.Helper()
	began := time.Now()
	if _, err := s.KeepAlive(t.Context(), id); err != nil {
		require.ErrorIs(t, err, store.ErrLeaseNotFound)
		_, err = s.Grant(t.Context(), id, ttl)
		require.NoError(t, err)
	}
	return began.Add(ttl)
}
