package store_test

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/store"
)

const forkMessage = "the cluster has replaced them"

func (f *fleet) putMany(t *testing.T, member, prefix string, n int) {
	t.Helper()
	for i := range n {
		f.put(t, member, fmt.Sprint(prefix, i), "v")
	}
}

func countKeys(t *testing.T, s *store.Store, prefix string) int {
	t.Helper()
	res, err := s.Range(t.Context(), store.RangeRequest{Key: []byte(prefix), End: []byte(prefix + "\xff"), CountOnly: true})
	require.NoError(t, err)
	return int(res.Count)
}

// loseWrites commits writes with a and b alone, and returns a's disk from before. c is closed.
func (f *fleet) loseWrites(t *testing.T, writes int) *store.MemoryDisk {
	f.found(t, "a", "b", "c")
	require.NoError(t, f.members["a"].TransferLeadership(t.Context(), "a"))
	time.Sleep(time.Second)
	f.close(t, "c")
	earlier := f.disks["a"].Copy()
	f.putMany(t, "a", "lost", writes)
	time.Sleep(200 * time.Millisecond)
	return earlier
}

func TestMemberKeepsCommittedEntries(t *testing.T) {
	for name, c := range map[string]struct {
		writes   int
		end      string // of the member that has the only copy
		newTerms int    // that it has seen and the others have not
		snapshot bool   // the others' log no longer reaches back to the fork
		deaf     bool   // it hears the leader, and cannot introduce itself
	}{
		"one write":                       {writes: 1, end: "close"},
		"crash":                           {writes: 5, end: "crash"},
		"crash after a pause":             {writes: 1, end: "pause and crash"},
		"told by Raft alone":              {writes: 5, end: "close", deaf: true},
		"told by Raft alone, crash":       {writes: 5, end: "crash", deaf: true},
		"snapshot":                        {writes: 5, end: "close", snapshot: true},
		"snapshot, told by Raft alone":    {writes: 5, end: "close", snapshot: true, deaf: true},
		"no restart":                      {writes: 5, end: "partition"},
		"no restart, snapshot":            {writes: 5, end: "partition", snapshot: true},
		"the others repeat its term":      {writes: 0, end: "close", newTerms: 1},
		"the others stay behind its term": {writes: 0, end: "close", newTerms: 4},
	} {
		t.Run(name, func(t *testing.T) {
			inFleet(t, func(t *testing.T, f *fleet) {
				earlier := f.loseWrites(t, c.writes)
				for i := range c.newTerms {
					require.NoError(t, f.members["a"].TransferLeadership(t.Context(), []string{"b", "a"}[i%2]))
					f.put(t, "b", fmt.Sprint("lost", i), "v")
				}
				in, out := around("b")
				f.net.block(append(in, out...)...)
				switch c.end {
				case "pause and crash":
					time.Sleep(3 * time.Second)
					fallthrough
				case "crash":
					f.disks["b"] = f.disks["b"].Copy()
					fallthrough
				case "close":
					f.close(t, "b")
				}
				f.close(t, "a")
				f.disks["a"] = earlier
				f.open(t, "a", nil)
				f.open(t, "c", nil)
				f.put(t, "a", "new", "v")
				require.Zero(t, countKeys(t, f.members["a"], "lost"))
				if c.snapshot {
					f.putMany(t, "a", "new", 2*store.Trailing)
					require.NoError(t, f.members[statusOf(t, f.members["a"]).LeaderName].Compacting())
				}
				f.net.freeAll(true)
				var edit func(*store.Config)
				if c.deaf {
					f.net.block(direction{"nowhere", "a"}, direction{"nowhere", "c"})
					edit = func(cfg *store.Config) { cfg.Dial = f.net.dial("nowhere") }
				}
				if f.members["b"] == nil {
					f.open(t, "b", edit)
				}
				if c.deaf && c.snapshot { // it cannot tell, so it waits
					time.Sleep(20 * time.Second)
					require.Less(t, statusOf(t, f.members["b"]).Revision, int64(store.Trailing))
					f.net.freeAll(true)
				}
				f.stops(t, "b", store.ErrDiverged, forkMessage)
				for range 2 {
					_, err := store.Open(t.Context(), f.config("b"))
					require.ErrorIs(t, err, store.ErrDiverged)
					require.ErrorContains(t, err, forkMessage)
				}
				f.close(t, "a") // the others keep running, even through an election
				f.open(t, "a", nil)
				f.hasData(t, "a")
			})
		})
	}
}

// A member that returns finds a fork by where the leader's terms begin.
func TestSnapshotKeepsTheBeginningOfATerm(t *testing.T) {
	inFleet(t, func(t *testing.T, f *fleet) {
		f.found(t, "a", "b", "c")
		time.Sleep(5 * time.Second)
		for _, leader := range []string{"a", "b", "c"} {
			require.NoError(t, f.members["a"].TransferLeadership(t.Context(), leader))
			f.putMany(t, leader, "k", 5)
			require.NoError(t, f.members[leader].Compacting())
			require.Zero(t, f.members[leader].CommittedGaps(), leader)
		}
	})
}

func TestRecoverFromAMemberThatKeptItsEntries(t *testing.T) {
	for name, openLog := range map[string]func(string) (store.LogStore, error){"wal": nil, "bolt": store.OpenBoltLog} {
		t.Run(name, func(t *testing.T) {
			inFleet(t, func(t *testing.T, f *fleet) {
				root := t.TempDir()
				in := func(dir string) func(*store.Config) {
					return func(cfg *store.Config) {
						cfg.MemoryDisk, cfg.Dir, cfg.OpenLog, cfg.MinFreeBytes = nil, filepath.Join(root, dir), openLog, -1
					}
				}
				f.open(t, "a", nil)
				f.open(t, "b", in("b"))
				f.open(t, "c", nil)
				f.put(t, "a", "k", "v")
				time.Sleep(3 * time.Second)
				f.close(t, "c")
				f.put(t, "a", "k", "v")
				earlier := f.disks["a"].Copy()
				f.putMany(t, "b", "lost", 5)
				synctest.Wait()
				require.NoError(t, os.CopyFS(filepath.Join(root, "crashed"), os.DirFS(filepath.Join(root, "b"))))
				f.closeAll(t)
				f.disks["a"] = earlier
				f.open(t, "a", nil)
				f.open(t, "c", nil)
				f.put(t, "a", "new", "v")
				for _, dir := range []string{"b", "crashed"} {
					f.open(t, "b", in(dir))
					f.stops(t, "b", store.ErrDiverged, forkMessage)
					cfg := f.config("b")
					in(dir)(&cfg)
					_, err := store.Open(t.Context(), cfg)
					require.ErrorIs(t, err, store.ErrDiverged)

					_, err = store.Recover(t.Context(), cfg.Dir, store.RecoverOptions{Name: "b", Addr: "B"})
					require.NoError(t, err)
					require.Equal(t, 5, countKeys(t, f.openAt(t, "b", "B", in(dir)), "lost"))
					f.close(t, "b")
				}
			})
		})
	}
}

func TestRevertedMemberRejoins(t *testing.T) {
	for _, name := range []string{"a", "b"} { // the leader, and a follower of which it remembers more
		for _, snapshot := range []bool{false, true} {
			inFleet(t, func(t *testing.T, f *fleet) {
				f.found(t, "a", "b", "c")
				require.NoError(t, f.members["a"].TransferLeadership(t.Context(), "a"))
				earlier := f.disks[name].Copy()
				f.putMany(t, name, "later", 2*store.Trailing)
				if snapshot {
					for _, s := range f.members {
						require.NoError(t, s.Compacting())
					}
				}
				f.close(t, name)
				f.disks[name] = earlier
				require.Equal(t, 2*store.Trailing, countKeys(t, f.open(t, name, nil), "later"))
				f.close(t, "c")
				f.put(t, name, "k", "v")
			})
		}
	}
}

// The member that has the writes responds, but cannot be elected. Raft alone would let the other two elect one of themselves.
func TestRevertedMemberDoesNotElectALeaderThatLacksEntries(t *testing.T) {
	inFleet(t, func(t *testing.T, f *fleet) {
		earlier := f.loseWrites(t, 5)
		f.closeAll(t)
		f.disks["a"] = earlier
		f.net.block(direction{"nowhere", "a"}, direction{"nowhere", "c"})
		f.open(t, "b", func(cfg *store.Config) { cfg.Dial = f.net.dial("nowhere") })
		f.open(t, "a", nil)
		f.open(t, "c", nil)
		time.Sleep(30 * time.Second)
		require.False(t, f.members["a"].HasLeader())
		f.net.freeAll(true)
		for _, s := range f.members {
			require.Equal(t, 5, countKeys(t, s, "lost"))
		}
	})
}

// Raft knows the candidate that has its vote only by its address.
func TestNoSecondVoteForAnAddress(t *testing.T) {
	inFleet(t, func(t *testing.T, f *fleet) {
		f.found(t, "a", "b", "c")
		term := statusOf(t, f.members["c"]).Term + 10
		f.close(t, "a")
		f.close(t, "b")
		for _, candidate := range []string{"a", "b"} {
			header := raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(candidate), Addr: []byte("a")}
			request := &raft.RequestVoteRequest{RPCHeader: header, Term: term, LastLogTerm: term - 1, LeadershipTransfer: true}
			response, err := f.members["c"].Hear(t.Context(), request, false)
			require.NoError(t, err)
			require.Equal(t, candidate == "a", response.(*raft.RequestVoteResponse).Granted, candidate)
		}
	})
}

// A member compares a snapshot with its committed entries first, and for that it has to reach the leader.
func TestSnapshotIsInstalledAfterTheComparison(t *testing.T) {
	for name, meanwhile := range map[string]func(*testing.T, *fleet){
		"all others have moved": func(t *testing.T, f *fleet) {
			f.close(t, "a")
			f.close(t, "b")
			f.openAt(t, "a", "A", nil)
			f.openAt(t, "b", "B", nil, "A")
			f.settles(t, map[string]string{"a": "A", "b": "B", "c": "c"})
		},
		"a new connection takes long": func(_ *testing.T, f *fleet) {
			f.net.slow(600*time.Millisecond, direction{"c", "a"}, direction{"c", "b"})
		},
	} {
		t.Run(name, func(t *testing.T) {
			inFleet(t, func(t *testing.T, f *fleet) {
				f.found(t, "a", "b", "c")
				f.close(t, "c")
				meanwhile(t, f)
				f.putMany(t, "a", "new", 2*store.Trailing)
				time.Sleep(20 * time.Second) // until the others rarely search for it
				for _, s := range f.members {
					require.NoError(t, s.Compacting())
				}
				want, s := statusOf(t, f.members["a"]).Revision, f.open(t, "c", nil)
				f.until(t, "it has caught up", func() bool { return statusOf(t, s).Revision == want })
			})
		})
	}
}

// Such a member leads by itself, and has the cluster's ID.
func TestFirstMemberRevertedToWhenItWasAlone(t *testing.T) {
	inFleet(t, func(t *testing.T, f *fleet) {
		f.disks["a"] = &store.MemoryDisk{}
		f.openAt(t, "a", "a", nil)
		f.put(t, "a", "k", "v")
		earlier := f.disks["a"].Copy()
		for _, name := range []string{"b", "c"} {
			require.NoError(t, f.members["a"].AddMember(t.Context(), store.Peer{Name: name, Addr: name}))
			f.open(t, name, func(cfg *store.Config) { cfg.Join = true })
		}
		f.until(t, "all vote", func() bool { return len(voters(t, f.members["b"])) == 3 })
		f.put(t, "b", "later", "v")
		time.Sleep(time.Second)
		f.close(t, "a")
		f.close(t, "c")
		f.disks["a"] = earlier

		f.openAt(t, "a", "a", nil) // it knows of nobody to ask
		f.putMany(t, "a", "other", 50)
		time.Sleep(10 * time.Second)
		ctx, cancel := contextWithTimeout(t, time.Second)
		defer cancel()
		require.NoError(t, f.members["b"].Health(ctx).Stopped)
		f.close(t, "a")

		a, err := store.Open(t.Context(), f.config("a"))
		if err == nil { // it stops during Open or just after
			ctx, cancel := contextWithTimeout(t, time.Minute)
			defer cancel()
			err = a.Wait(ctx)
			require.NoError(t, a.Close())
		}
		require.ErrorIs(t, err, store.ErrConfig)
		require.ErrorContains(t, err, "from before the others joined")
		f.open(t, "c", nil)
		require.Equal(t, 1, countKeys(t, f.members["b"], "later"))
	})
}
