package store_test

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/store"
)

// smallDisks is three members with the default settings, each on a volume.
type smallDisks struct {
	*fleet
	t       *testing.T
	volumes map[string]*volume
}

func withSmallDisks(t *testing.T, test func(*testing.T, *smallDisks)) {
	needVolumes(t)
	synctest.Test(t, func(t *testing.T) {
		f := &smallDisks{fleet: newFleet(simNames...), t: t, volumes: map[string]*volume{}}
		defer f.closeAll(t)
		for _, name := range simNames {
			f.volumes[name] = mountVolume(t)
			f.start(name)
		}
		test(t, f)
	})
}

func (f *smallDisks) start(name string) {
	f.open(f.t, name, func(cfg *store.Config) {
		*cfg = f.volumes[name].configure(*cfg)
		cfg.Retention = 0
	})
}

func (f *smallDisks) fill(megabytes int) {
	for i := range megabytes {
		_, err := f.members["a"].Put(f.t.Context(), store.PutRequest{Key: fmt.Append(nil, "bulk/", i), Value: make([]byte, 1_000_000)})
		require.NoError(f.t, err)
	}
	time.Sleep(time.Second)
}

// recoversWhenEmptied checks that all members keep running, and accept puts again once the keys are deleted.
func (f *smallDisks) recoversWhenEmptied() {
	time.Sleep(time.Minute)
	for name, s := range f.members {
		require.NoError(f.t, statusOf(f.t, s).Failure, name)
	}

	_, err := f.members["a"].Delete(f.t.Context(), store.DeleteRequest{Key: []byte("bulk/"), End: []byte("bulk0")})
	require.NoError(f.t, err)
	time.Sleep(recoveryTime)
	for name, s := range f.members {
		require.Empty(f.t, statusOf(f.t, s).Alarms, name)
		f.put(f.t, name, "k", name)
	}
}

func TestLowDisksOfACluster(t *testing.T) {
	for _, free := range []int64{20e6, 30e6, 55e6} {
		for _, restart := range []bool{false, true} {
			t.Run(fmt.Sprintf("%d free, restart %v", free, restart), func(t *testing.T) {
				withSmallDisks(t, func(t *testing.T, f *smallDisks) {
					f.fill(40)
					for _, name := range simNames {
						f.volumes[name].leave(free, 84<<20) // an empty store then has its reserve
						if restart {
							f.close(t, name)
						}
					}
					for _, name := range simNames {
						if restart {
							f.start(name)
							time.Sleep(5 * time.Second)
						}
					}
					f.recoversWhenEmptied()
				})
			})
		}
	}
}

func TestLowDiskOfAFollowerThatHasMissedMoreThanFits(t *testing.T) {
	withSmallDisks(t, func(t *testing.T, f *smallDisks) {
		f.put(t, "c", "k", "v")
		f.close(t, "c")
		f.fill(100)
		require.NoError(t, f.volumes["c"].resize(84<<20))
		f.start("c")
		f.until(t, "the others have its alarm", func() bool { return len(statusOf(t, f.members["a"]).Alarms) == 1 })
		f.recoversWhenEmptied()
	})
}

// fillFollowers has a, which leads, append an entry for which the others have no space. It returns the outcome of that put.
func (f *smallDisks) fillFollowers() <-chan error {
	require.NoError(f.t, f.members["a"].TransferLeadership(f.t.Context(), "a"))
	f.put(f.t, "a", "k", "v")
	time.Sleep(3 * time.Second)
	f.volumes["b"].leave(600e3, 0)
	f.volumes["c"].leave(600e3, 0)

	a, outcome := f.members["a"], make(chan error, 1)
	go func() { // before the alarms arrive
		_, err := a.Put(f.t.Context(), store.PutRequest{Key: []byte("large"), Value: make([]byte, 4_150_000)})
		outcome <- err
	}()
	return outcome
}

func TestLowDisksOfBothFollowers(t *testing.T) {
	t.Run("the write fails, and deletions work", func(t *testing.T) {
		withSmallDisks(t, func(t *testing.T, f *smallDisks) {
			require.ErrorIs(t, <-f.fillFollowers(), store.ErrDiskFull)
			for name, s := range f.members {
				_, err := s.Delete(t.Context(), store.DeleteRequest{Key: []byte("k")})
				require.NoError(t, err, name)
			}
		})
	})
	t.Run("the leader closes", func(t *testing.T) {
		withSmallDisks(t, func(t *testing.T, f *smallDisks) {
			outcome := f.fillFollowers()
			time.Sleep(time.Second)
			go func() { _, _ = f.members["b"].Delete(t.Context(), store.DeleteRequest{Key: []byte("k")}) }()
			time.Sleep(time.Second)
			f.close(t, "a")
			require.ErrorIs(t, <-outcome, store.ErrUnknownOutcome)
		})
	})
	t.Run("no election is forced that cannot help", func(t *testing.T) {
		withSmallDisks(t, func(t *testing.T, f *smallDisks) {
			f.fillFollowers()
			time.Sleep(time.Second)
			f.close(t, "b")
			term := statusOf(t, f.members["a"]).Term
			time.Sleep(2 * time.Minute)
			require.Equal(t, term, statusOf(t, f.members["a"]).Term)

			require.NoError(t, f.volumes["c"].resize(roomyVolume))
			f.until(t, "a put succeeds", func() bool {
				_, err := f.members["a"].Put(t.Context(), store.PutRequest{Key: []byte("k")})
				return err == nil
			})
		})
	})
}
