package store_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/store"
)

// listing returns an edit of a Config that sets its Peers.
func listing(names ...string) func(*store.Config) {
	return func(cfg *store.Config) { cfg.Peers = newFleet(names...).peers }
}

// stops requires that a member stops within 15 seconds with an error, and closes it.
func (f *fleet) stops(t *testing.T, name string, kind error, text string) {
	t.Helper()
	ctx, cancel := contextWithTimeout(t, 15*time.Second)
	defer cancel()
	err := f.members[name].Wait(ctx)
	require.ErrorIs(t, err, kind, name)
	require.ErrorContains(t, err, text, name)
	_, err = f.members[name].Revision(ctx)
	require.ErrorIs(t, err, kind, name)
	f.close(t, name)
}

func inFleet(t *testing.T, test func(*testing.T, *fleet)) {
	synctest.Test(t, func(t *testing.T) {
		f := newFleet("a", "b", "c")
		defer f.closeAll(t)
		test(t, f)
	})
}

func (f *fleet) found(t *testing.T, names ...string) {
	t.Helper()
	for _, name := range names {
		f.open(t, name, nil)
	}
	f.put(t, names[0], "k", "v")
	time.Sleep(3 * time.Second)
}

func (f *fleet) hasData(t *testing.T, name string) {
	t.Helper()
	ctx, cancel := contextWithTimeout(t, time.Minute)
	defer cancel()
	_, found, err := f.members[name].Get(ctx, []byte("k"))
	require.NoError(t, err, name)
	require.True(t, found, name)
}

func TestEmptyMembersDoNotFoundBesideACluster(t *testing.T) {
	for name, added := range map[string]bool{"unknown to it": false, "added, but without Join": true} {
		t.Run(name, func(t *testing.T) {
			inFleet(t, func(t *testing.T, f *fleet) {
				f.open(t, "a", listing("a"))
				f.put(t, "a", "k", "v")
				f.close(t, "a")
				a := f.open(t, "a", nil)
				dirs := map[string]string{"b": t.TempDir(), "c": t.TempDir()}
				open := func(name string, join bool) {
					f.open(t, name, func(cfg *store.Config) { cfg.Join, cfg.MemoryDisk, cfg.Dir = join, nil, dirs[name] })
				}
				for _, p := range f.peers[1:] {
					if added {
						require.NoError(t, a.AddMember(t.Context(), p))
					}
					open(p.Name, false)
				}
				for _, p := range f.peers[1:] {
					f.stops(t, p.Name, store.ErrConfig, "start it with Join")
				}
				for _, p := range f.peers[1:] { // correcting the Config is enough
					require.NoError(t, a.AddMember(t.Context(), p))
					open(p.Name, true)
					f.hasData(t, p.Name)
				}
			})
		})
	}
}

func TestMemberStopsWhenItsPeersFoundedWithoutIt(t *testing.T) {
	inFleet(t, func(t *testing.T, f *fleet) {
		f.open(t, "a", listing("a"))
		f.close(t, "a")
		f.found(t, "b", "c")
		a, err := store.Open(t.Context(), f.config("a"))
		if err != nil { // the peers can answer before Open returns
			require.ErrorIs(t, err, store.ErrConfig)
			require.ErrorContains(t, err, "has founded a second one")
			return
		}
		f.members["a"] = a
		f.stops(t, "a", store.ErrConfig, "has founded a second one")
	})
}

func TestLoneDataTakeOnlyThemselvesAsPeers(t *testing.T) {
	inFleet(t, func(t *testing.T, f *fleet) {
		dir := t.TempDir()
		lone, err := store.Open(t.Context(), store.Config{Dir: dir})
		require.NoError(t, err)
		_, err = lone.Put(t.Context(), store.PutRequest{Key: []byte("k")})
		require.NoError(t, err)
		require.NoError(t, lone.Close())
		cfg := f.config("a")
		cfg.MemoryDisk, cfg.Dir = nil, dir
		_, err = store.Open(t.Context(), cfg)
		require.ErrorIs(t, err, store.ErrConfig)
		require.ErrorContains(t, err, `only "a" in Peers`)
		f.open(t, "a", func(cfg *store.Config) { cfg.MemoryDisk, cfg.Dir, cfg.Peers = nil, dir, f.peers[:1] })
		f.hasData(t, "a")
	})
}

func TestFoundersWithDifferentLists(t *testing.T) {
	t.Run("two majorities", func(t *testing.T) {
		inFleet(t, func(t *testing.T, f *fleet) {
			f.open(t, "b", nil)
			f.open(t, "c", listing("b", "c", "d"))
			f.open(t, "a", nil)
			f.open(t, "d", listing("b", "c", "d"))
			time.Sleep(time.Minute)
			clusters, stopped := map[uint64]bool{}, 0
			for _, s := range f.members {
				if status := statusOf(t, s); status.Failure != nil {
					require.ErrorContains(t, status.Failure, "the same names in Peers")
					stopped++
				} else if status.ClusterID != 0 {
					clusters[status.ClusterID] = true
				}
			}
			require.LessOrEqual(t, len(clusters), 1)
			require.NotZero(t, stopped)
		})
	})
	t.Run("one is wrong", func(t *testing.T) {
		inFleet(t, func(t *testing.T, f *fleet) {
			f.open(t, "c", listing("a", "b", "c", "d"))
			f.found(t, "a", "b")
			f.stops(t, "c", store.ErrConfig, "the same names in Peers")
			f.open(t, "c", nil)
			f.hasData(t, "c")
		})
	})
}

func TestFoundersStartOneByOne(t *testing.T) {
	inFleet(t, func(t *testing.T, f *fleet) {
		f.open(t, "a", nil)
		time.Sleep(time.Hour)
		f.found(t, "b")
		f.close(t, "b")
		f.close(t, "a")
		f.open(t, "a", nil)
		f.open(t, "c", nil)
		f.hasData(t, "c")
	})
}

func TestWipedMemberDoesNotReturn(t *testing.T) {
	for name, tc := range map[string]struct{ join, restart bool }{
		"as a founder": {}, "with Join": {join: true}, "while the others have no quorum": {restart: true},
	} {
		t.Run(name, func(t *testing.T) {
			inFleet(t, func(t *testing.T, f *fleet) {
				f.found(t, "a", "b", "c")
				f.close(t, "c")
				if tc.restart {
					f.close(t, "a")
					f.close(t, "b")
					f.open(t, "a", nil)
				}
				delete(f.disks, "c")
				f.open(t, "c", func(cfg *store.Config) { cfg.Join = tc.join })
				f.stops(t, "c", store.ErrConfig, "has seen it take part")
			})
		})
	}
}

func TestRemovedMemberStops(t *testing.T) {
	for _, when := range []string{"running", "leading", "closed", "cut off"} {
		t.Run(when, func(t *testing.T) {
			inFleet(t, func(t *testing.T, f *fleet) {
				f.found(t, "a", "b", "c")
				leader := "a"
				if when == "leading" {
					leader = "c"
				}
				require.NoError(t, f.members["a"].TransferLeadership(t.Context(), leader))
				switch when {
				case "closed":
					f.close(t, "c")
				case "cut off":
					f.net.block(direction{"c", "a"}, direction{"c", "b"})
				}
				require.NoError(t, f.members["a"].RemoveMember(t.Context(), "c"))
				switch when {
				case "closed":
					f.open(t, "c", nil)
				case "cut off":
					time.Sleep(time.Minute)
					require.NoError(t, statusOf(t, f.members["c"]).Failure, "it can't know")
					f.net.freeAll(true)
				}
				f.stops(t, "c", store.ErrNotMember, "was removed")
				f.close(t, "b")
				f.open(t, "b", nil) // with the stale list
				f.hasData(t, "b")
			})
		})
	}
}
