package store_test

import (
	"context"
	"maps"
	"net"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/internal/tests/testenv"
	"github.com/keelson-dev/keelson/store"
)

// openAt opens a member at an address, with only itself in Peers.
func (f *fleet) openAt(t *testing.T, name, addr string, edit func(*store.Config), hints ...string) *store.Store {
	t.Helper()
	cfg := store.Config{
		Name: name, Peers: []store.Peer{{Name: name, Addr: addr}}, Hints: hints,
		Listener: f.net.listen(addr), Dial: f.net.dial(addr), MemoryDisk: f.disks[name], Retention: -1,
	}
	if edit != nil {
		edit(&cfg)
	}
	s, err := store.Open(t.Context(), cfg)
	require.NoError(t, err)
	f.members[name] = s
	return s
}

// blackHole makes connections to addresses time out.
func (f *fleet) blackHole(addresses ...string) {
	for _, addr := range addresses {
		f.net.listen(addr)
		for _, other := range strings.Fields("a b c d e A B C D E") {
			f.net.block(direction{other, addr})
		}
	}
}

func addressesOf(t *testing.T, s *store.Store) map[string]string {
	all := map[string]string{}
	for _, m := range statusOf(t, s).Members {
		all[m.Name] = m.Addr
	}
	return all
}

// settles requires that each open member lists these addresses, and serves.
func (f *fleet) settles(t *testing.T, want map[string]string) {
	t.Helper()
	for name, s := range f.members {
		f.until(t, name+" lists the new addresses", func() bool { return maps.Equal(want, addressesOf(t, s)) })
		f.hasData(t, name)
		f.put(t, name, "from", name)
	}
}

func TestMembersFindEachOther(t *testing.T) {
	testenv.Long(t)
	// Each member is written as its new address, followed by its hints. The members a, b, ... begin at the addresses a, b, ...
	for name, moves := range map[string]string{
		"one":                         "A, b, c",
		"two":                         "A, B, c",
		"all, with one address":       "A, B A, C A",
		"all, in a ring":              "A B, B C, C A",
		"all, and one knows the rest": "A B C, B, C",
		"four of five":                "A, B, C, D, e",
		"five, with one address":      "A A, B A, C A, D A, E A",
		"five, in a chain":            "A, B A, C B, D C, E D",
		"a swap":                      "b, a, c",
		"a rotation":                  "b, c, a",
		"a shift":                     "b, c, C",
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				places := strings.Split(moves, ",")
				names := strings.Fields("a b c d e")[:len(places)]
				f := newFleet(names...)
				defer f.closeAll(t)
				ca := newAuthority(t)
				secure := func(cfg *store.Config) {
					if len(names) == 3 { // handshakes are most of this test's CPU time
						cfg.TLS = ca.issue(t, cfg.Name)
					}
				}
				for _, name := range names {
					f.open(t, name, secure)
				}
				f.put(t, "a", "k", "v")
				time.Sleep(3 * time.Second)
				f.closeAll(t)
				want := map[string]string{}
				for i, name := range names {
					want[name] = strings.Fields(places[i])[0]
				}
				for i, name := range names {
					if !slices.Contains(slices.Collect(maps.Values(want)), name) {
						f.blackHole(name)
					}
					f.openAt(t, name, want[name], secure, strings.Fields(places[i])[1:]...)
				}
				f.settles(t, want)
				other := f.members["b"]
				go func() {
					if conn, err := other.AcceptMember(t.Context()); err == nil {
						_ = conn.Close()
					}
				}()
				conn, err := f.members["a"].DialMember(t.Context(), "b")
				require.NoError(t, err)
				require.NoError(t, conn.Close())
			})
		})
	}
}

// Raft must not send a member's messages on a pooled connection to the one that had its address before.
func TestSwapUnderARunningLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFleet("a", "b", "c", "d", "e")
		defer f.closeAll(t)
		f.found(t, "a", "b", "c", "d", "e")
		require.NoError(t, f.members["a"].TransferLeadership(t.Context(), "a"))
		f.close(t, "d")
		f.close(t, "e")
		f.openAt(t, "d", "e", nil)
		f.settles(t, map[string]string{"a": "a", "b": "b", "c": "c", "d": "e", "e": "unknown/e"})
		f.openAt(t, "e", "d", nil)
		f.settles(t, map[string]string{"a": "a", "b": "b", "c": "c", "d": "e", "e": "d"})
		f.close(t, "b")
		f.close(t, "c")
		f.hasData(t, "e")
	})
}

func TestWrongOwnAddressIsNotListed(t *testing.T) {
	for _, wrong := range []string{"b", "wildcard"} {
		inFleet(t, func(t *testing.T, f *fleet) {
			f.found(t, "a", "b", "c")
			f.close(t, "c")
			f.openAt(t, "c", "c", func(cfg *store.Config) { cfg.Peers[0].Addr = wrong })
			time.Sleep(10 * time.Second)
			f.settles(t, map[string]string{"a": "a", "b": "b", "c": "c"})
		})
	}
}

func TestOthersAtOldAddresses(t *testing.T) {
	testenv.Long(t)
	for name, secure := range map[string]func(own, foreign *authority, cfg *store.Config, ours bool){
		"no TLS": func(*authority, *authority, *store.Config, bool) {},
		"one CA": func(own, _ *authority, cfg *store.Config, _ bool) { cfg.TLS = own.issue(t, cfg.Name) },
		"another CA": func(own, foreign *authority, cfg *store.Config, ours bool) {
			cfg.TLS = map[bool]*authority{true: own, false: foreign}[ours].issue(t, cfg.Name)
		},
	} {
		t.Run(name, func(t *testing.T) {
			inFleet(t, func(t *testing.T, f *fleet) {
				own, foreign := newAuthority(t), newAuthority(t)
				ours := func(cfg *store.Config) { secure(own, foreign, cfg, true) }
				names := []string{"a", "b", "c"}
				for _, name := range names {
					f.open(t, name, ours)
				}
				f.put(t, "a", "k", "v")
				time.Sleep(time.Second)
				f.closeAll(t)

				// Another cluster with the same names takes over the addresses, and gets further.
				other := newFleet(names...)
				other.net = f.net
				defer other.closeAll(t)
				for _, name := range names {
					other.open(t, name, func(cfg *store.Config) { secure(own, foreign, cfg, false) })
				}
				for range 20 {
					other.put(t, "a", "theirs", "v")
				}
				time.Sleep(time.Second) // until each of them knows its cluster
				for _, name := range names {
					f.openAt(t, name, strings.ToUpper(name), ours, "A")
				}
				f.settles(t, map[string]string{"a": "A", "b": "B", "c": "C"})
				for _, name := range names {
					_, found, err := f.members[name].Get(t.Context(), []byte("theirs"))
					require.NoError(t, err)
					require.False(t, found)
					require.Equal(t, map[string]string{"a": "a", "b": "b", "c": "c"}, addressesOf(t, other.members[name]))
					other.put(t, name, "theirs", "v")
				}
			})
		})
	}
}

// A certificate of the right CA for another name does not pass for a member's, whatever its holder claims.
func TestHintNeedsTheMembersCertificate(t *testing.T) {
	inFleet(t, func(t *testing.T, f *fleet) {
		ca := newAuthority(t)
		secure := func(cfg *store.Config) { cfg.TLS = ca.issue(t, cfg.Name) }
		for _, name := range []string{"a", "b", "c"} {
			f.open(t, name, secure)
		}
		f.put(t, "a", "k", "v")
		f.hasData(t, "b") // a member that is still empty would found its own cluster when it is opened without peers
		f.hasData(t, "c")
		f.close(t, "c")
		f.close(t, "b")
		f.openAt(t, "b", "b", secure, "C")
		f.openAt(t, "c", "C", func(cfg *store.Config) { cfg.TLS = ca.issue(t, "x") })
		time.Sleep(20 * time.Second)
		require.False(t, f.members["c"].HasLeader())
		f.close(t, "c")
		f.settles(t, map[string]string{"a": "a", "b": "b", "c": "c"})
	})
}

func TestLearnerMoves(t *testing.T) {
	for _, started := range []bool{false, true} {
		inFleet(t, func(t *testing.T, f *fleet) {
			f.found(t, "a", "b", "c")
			require.NoError(t, f.members["a"].AddMember(t.Context(), store.Peer{Name: "d", Addr: "d"}))
			f.disks["d"] = &store.MemoryDisk{}
			join := func(cfg *store.Config) {
				cfg.Join, cfg.Peers, cfg.Promotable = true, append(cfg.Peers, f.peers...), func() bool { return false }
			}
			if started {
				f.openAt(t, "d", "d", join)
				f.hasData(t, "d")
				f.close(t, "d")
			}
			f.openAt(t, "d", "D", join)
			f.settles(t, map[string]string{"a": "a", "b": "b", "c": "c", "d": "D"})
			require.NotContains(t, voters(t, f.members["a"]), "d")
		})
	}
}

func TestRestartBeforeTheConfigurationHasCaughtUp(t *testing.T) {
	t.Run("back to the address that its files have", func(t *testing.T) {
		inFleet(t, func(t *testing.T, f *fleet) {
			f.found(t, "a", "b", "c")
			f.close(t, "c")
			time.Sleep(5 * time.Second)
			require.NoError(t, f.members["a"].UpdateMember(t.Context(), store.Peer{Name: "c", Addr: "C"}))
			f.openAt(t, "c", "c", nil)
			time.Sleep(20 * time.Second)
			f.settles(t, map[string]string{"a": "a", "b": "b", "c": "c"})
		})
	})
	t.Run("without the hints", func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			f := newFleet("a", "b", "c", "d", "e")
			defer f.closeAll(t)
			f.found(t, "a", "b", "c", "d", "e")
			f.closeAll(t)
			f.openAt(t, "a", "A", nil)
			f.openAt(t, "b", "B", nil, "A")
			time.Sleep(5 * time.Second) // they meet, but form no quorum
			f.closeAll(t)
			f.openAt(t, "a", "A", nil)
			f.openAt(t, "b", "E", nil)
			f.openAt(t, "c", "C", nil, "A")
			f.settles(t, map[string]string{"a": "A", "b": "E", "c": "C", "d": "d", "e": "e"})
		})
	})
}

func TestHintIsALoadBalancer(t *testing.T) {
	inFleet(t, func(t *testing.T, f *fleet) {
		f.found(t, "a", "b", "c")
		f.closeAll(t)
		backends := make(chan string, 3)
		for _, name := range []string{"a", "b", "c"} {
			backends <- strings.ToUpper(name)
			f.openAt(t, name, strings.ToUpper(name), func(cfg *store.Config) {
				dial := cfg.Dial
				cfg.Dial = func(ctx context.Context, addr string) (net.Conn, error) {
					if addr == "balancer" {
						addr = <-backends
						backends <- addr
					}
					return dial(ctx, addr)
				}
			}, "balancer")
		}
		f.settles(t, map[string]string{"a": "A", "b": "B", "c": "C"})
	})
}

func TestHintsAreChecked(t *testing.T) {
	cfg := store.Config{Name: "a", Peers: []store.Peer{{Name: "a", Addr: "a:1"}}, MemoryDisk: &store.MemoryDisk{}, Hints: []string{"b:1", "c"}}
	_, err := store.Open(t.Context(), cfg)
	require.ErrorIs(t, err, store.ErrConfig)
	require.ErrorContains(t, err, `Hints[1] is "c", want HOST:PORT`)
}

// openTwin opens a second process under the name c. The fleet has it under its address, C.
func (f *fleet) openTwin(t *testing.T, disk *store.MemoryDisk, edit func(*store.Config)) {
	twin := newFleet()
	twin.net, twin.disks["c"] = f.net, disk
	f.disks["C"], f.members["C"] = disk, twin.openAt(t, "c", "C", edit)
}

func TestCopyOfARunningMemberStops(t *testing.T) {
	unchanged := map[string]string{"a": "a", "b": "b", "c": "c"}
	for name, tt := range map[string]struct {
		arrange func(*testing.T, *fleet)
		edit    func(*store.Config)
	}{
		"of a follower": {},
		"of the leader": {arrange: func(t *testing.T, f *fleet) {
			require.NoError(t, f.members["c"].TransferLeadership(t.Context(), "c"))
		}},
		"that cannot reach the original":     {arrange: func(_ *testing.T, f *fleet) { f.net.block(direction{"C", "c"}) }},
		"that claims the original's address": {edit: func(cfg *store.Config) { cfg.Peers[0].Addr = "c" }},
		"while there is no quorum": {arrange: func(t *testing.T, f *fleet) {
			f.close(t, "a")
			f.close(t, "b")
		}},
	} {
		t.Run(name, func(t *testing.T) {
			inFleet(t, func(t *testing.T, f *fleet) {
				f.found(t, "a", "b", "c")
				require.NoError(t, f.members["a"].TransferLeadership(t.Context(), "a"))
				if tt.arrange != nil {
					tt.arrange(t, f)
				}
				disk := f.disks["c"].Copy()
				for range 2 {
					f.openTwin(t, disk, tt.edit)
					f.stops(t, "C", store.ErrConfig, `member "c" is already running at c`)
					require.Equal(t, unchanged, addressesOf(t, f.members["c"]))
				}
				if f.members["a"] == nil {
					f.open(t, "a", nil)
				}
				f.settles(t, unchanged)
			})
		})
	}
}

func TestOutdatedOriginalStops(t *testing.T) {
	for _, together := range []bool{false, true} {
		inFleet(t, func(t *testing.T, f *fleet) {
			f.found(t, "a", "b", "c")
			f.close(t, "c")
			f.openTwin(t, f.disks["c"].Copy(), nil)
			moved := map[string]string{"a": "a", "b": "b", "c": "C"}
			f.settles(t, moved)
			if together {
				f.closeAll(t)
				f.open(t, "a", nil)
				f.open(t, "b", nil)
				f.openTwin(t, f.disks["C"], nil)
			}
			f.open(t, "c", nil)
			f.stops(t, "c", store.ErrConfig, `member "c" is already running at C`)
			f.settles(t, moved)
		})
	}
}

// A member that is cut off looks like one that has moved, so its copy takes over. The original stops when it is back.
func TestCopyOfAMemberThatIsCutOff(t *testing.T) {
	inFleet(t, func(t *testing.T, f *fleet) {
		f.found(t, "a", "b", "c")
		f.net.block(direction{"a", "c"}, direction{"b", "c"}, direction{"C", "c"}, direction{"c", "a"}, direction{"c", "b"})
		f.openTwin(t, f.disks["c"].Copy(), nil)
		f.hasData(t, "C")
		time.Sleep(15 * time.Second)
		f.net.freeAll(true)
		f.stops(t, "c", store.ErrConfig, `member "c" is already running at C`)
		f.settles(t, map[string]string{"a": "a", "b": "b", "c": "C"})
	})
}
