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
