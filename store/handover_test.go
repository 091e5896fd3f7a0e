package store_test

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/require"
	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"

	"github.com/keelson-dev/keelson/internal/tests/testenv"
	"github.com/keelson-dev/keelson/store"
)

// faultyFleet is a fleet with a firewall and disks that can be slowed down. Its members are named a, b, c and so on, and a leads at first.
type faultyFleet struct {
	*fleet
	t       *testing.T
	wall    firewall
	sims    map[string]*store.SimDisk
	metrics map[string]*prometheus.Registry
	logs    *observer.ObservedLogs
	term    uint64 // in which a leads
}

func withFaultyFleet(t *testing.T, size int, test func(*testing.T, *faultyFleet)) {
	synctest.Test(t, func(t *testing.T) {
		names := []string{"a", "b", "c", "d", "e"}[:size]
		f := &faultyFleet{fleet: newFleet(names...), t: t, sims: map[string]*store.SimDisk{}, metrics: map[string]*prometheus.Registry{}}
		defer f.closeAll(t)
		core, logs := observer.New(zap.WarnLevel)
		f.logs = logs
		for _, name := range names {
			f.sims[name], f.metrics[name] = store.NewSimDisk(1, 0), prometheus.NewRegistry()
			defer f.sims[name].Delay(0)
			f.open(t, name, func(cfg *store.Config) {
				*cfg = f.sims[name].Config(*cfg)
				cfg.Dial, cfg.Metrics, cfg.Logger = f.wall.guard(name, cfg.Dial), f.metrics[name], zap.New(core)
			})
		}
		require.NoError(t, f.members["a"].TransferLeadership(t.Context(), "a"))
		f.put(t, "a", "k", "v")
		time.Sleep(3 * time.Second)
		f.term = statusOf(t, f.members["a"]).Term
		test(t, f)
	})
}

// load writes at a member ten times a second until the returned function is called.
func (f *faultyFleet) load(name string) (stop func()) {
	ctx, cancel := context.WithCancel(f.t.Context())
	s := f.members[name]
	var writer sync.WaitGroup
	writer.Go(func() {
		for ctx.Err() == nil {
			_, _ = s.Put(ctx, store.PutRequest{Key: []byte("load")}) // the tests check their own writes
			pause(ctx, 100*time.Millisecond)
		}
	})
	return func() { cancel(); writer.Wait() }
}

// handsOver checks that another member leads within ten seconds and serves the given members, and that it stays the leader.
func (f *faultyFleet) handsOver(served ...string) (successor string) {
	f.t.Helper()
	began, s := time.Now(), f.members[served[0]]
	f.until(f.t, "another member leads", func() bool {
		successor = statusOf(f.t, s).LeaderName
		return successor != "" && successor != "a"
	})
	for _, name := range served {
		f.put(f.t, name, "k", name)
	}
	f.t.Logf("%s took over, and writes succeeded after %v", successor, time.Since(began))
	require.Less(f.t, time.Since(began), 10*time.Second)
	f.term = statusOf(f.t, s).Term
	f.stays(served[0])
	return successor
}

// stays checks that a member sees no election for 20 seconds.
func (f *faultyFleet) stays(name string) {
	f.t.Helper()
	time.Sleep(20 * time.Second)
	require.Equal(f.t, f.term, statusOf(f.t, f.members[name]).Term)
}

func (f *faultyFleet) seen(at, name string) store.MemberStatus {
	members := statusOf(f.t, f.members[at]).Members
	return members[slices.IndexFunc(members, func(m store.MemberStatus) bool { return m.Name == name })]
}

func (f *faultyFleet) logged(text string) int { return f.logs.FilterMessageSnippet(text).Len() }

func TestUnreachableLeaderHandsOver(t *testing.T) {
	t.Run("from all", func(t *testing.T) {
		withFaultyFleet(t, 3, func(t *testing.T, f *faultyFleet) {
			defer f.load("a")()
			f.wall.set(true, "a", "b", "c")
			f.handsOver("b", "c")
			require.Equal(t, 1, f.logged("because b, c cannot connect to it"))
			require.EqualValues(t, 1, metric(t, f.metrics["a"], "leader_handovers_total", "cause", "unreachable"))
			for name := range f.members {
				require.Equal(t, []string{"b", "c"}, f.seen(name, "a").UnreachableFrom, name)
				require.EqualValues(t, 2, metric(t, f.metrics[name], "member_unreachable_peers", "member", "a"), name)
			}
			require.Contains(t, f.members["b"].Health(t.Context()).Alarms, `member "a" is running, but ["b" "c"] cannot connect to it`)

			f.wall.set(false, "a", "b", "c")
			f.stays("a")
			require.Empty(t, f.members["a"].Health(t.Context()).Alarms)
		})
	})
	t.Run("from two of four, and a candidate is impaired too", func(t *testing.T) {
		withFaultyFleet(t, 5, func(t *testing.T, f *faultyFleet) {
			f.wall.set(true, "a", "d", "e")
			f.wall.set(true, "b", "e")
			f.wall.set(true, "d", "e")
			require.Equal(t, "c", f.handsOver("b", "c", "d", "e"))
		})
	})
	t.Run("elected while unreachable", func(t *testing.T) {
		withFaultyFleet(t, 5, func(t *testing.T, f *faultyFleet) {
			f.wall.set(true, "a", "d", "e")
			successor := f.handsOver("d", "e")
			f.wall.set(true, "e", "c", "d")
			f.wall.set(successor != "b", "e", "b")
			time.Sleep(7 * time.Second)
			require.NoError(t, f.members[successor].TransferLeadership(t.Context(), "e"))
			time.Sleep(1500 * time.Millisecond)
			require.Equal(t, 1, f.logged(`member "e" hands over`))
			require.NotContains(t, []string{"a", "e", ""}, statusOf(t, f.members["b"]).LeaderName)
		})
	})
}

func TestSlowLeaderHandsOver(t *testing.T) {
	testenv.Long(t)
	for _, delay := range []time.Duration{500 * time.Millisecond, 2 * time.Second, 10 * time.Second} {
		for _, idle := range []bool{false, true} {
			t.Run(fmt.Sprint(delay, ", idle: ", idle), func(t *testing.T) {
				withFaultyFleet(t, 3, func(t *testing.T, f *faultyFleet) {
					f.sims["a"].Delay(delay)
					stop := f.load("b")
					defer stop()
					if idle { // after one write
						synctest.Wait()
						stop()
					}
					f.handsOver("b", "c")
					require.Equal(t, 1, f.logged(`member "a" hands over`))
					require.EqualValues(t, 1, metric(t, f.metrics["a"], "leader_handovers_total", "cause", "slow_disk"))
					require.InDelta(t, delay, f.seen("b", "a").SlowDisk, float64(10*time.Millisecond))
					require.EqualValues(t, 1, metric(t, f.metrics["c"], "member_slow_disk", "member", "a"))
					require.Contains(t, f.members["b"].Health(t.Context()).Alarms[0], `member "a" has a slow disk`)

					stop()
					f.sims["a"].Delay(0)
					f.until(t, "the alarm ends", func() bool { return f.seen("b", "a").SlowDisk == 0 })
					time.Sleep(6 * time.Second)
					applied := statusOf(t, f.members["b"]).Applied
					time.Sleep(3 * time.Second)
					require.Equal(t, applied, statusOf(t, f.members["b"]).Applied, "an idle cluster writes nothing")
					f.same(t)
				})
			})
		}
	}
	t.Run("to a member with a fast disk", func(t *testing.T) {
		withFaultyFleet(t, 5, func(t *testing.T, f *faultyFleet) {
			defer f.load("c")()
			f.sims["a"].Delay(10 * time.Second)
			f.sims["b"].Delay(2 * time.Second)
			require.NotEqual(t, "b", f.handsOver("c", "d", "e"))
		})
	})
}

func TestLeaderStaysWithoutABetterCandidate(t *testing.T) {
	testenv.Long(t)
	slow := func(delay time.Duration, names ...string) func(*faultyFleet) {
		return func(f *faultyFleet) {
			for _, name := range names {
				f.sims[name].Delay(delay)
			}
		}
	}
	for name, c := range map[string]struct {
		size  int
		fault func(*faultyFleet)
		log   string
	}{
		"all disks take 0.5 s":   {3, slow(500*time.Millisecond, "a", "b", "c"), "remains the leader although its disk"},
		"all disks take 2 s":     {3, slow(2*time.Second, "a", "b", "c"), "remains the leader although its disk"},
		"all disks take 10 s":    {3, slow(10*time.Second, "a", "b", "c"), "remains the leader although its disk"},
		"most disks are slow":    {3, slow(2*time.Second, "a", "b"), "remains the leader although its disk"},
		"a follower's disk":      {3, slow(2*time.Second, "b"), `the disk of member "b" is slow`},
		"one voter":              {1, slow(2*time.Second, "a"), "remains the leader although its disk"},
		"two voters, slow disk":  {2, slow(2*time.Second, "a"), "remains the leader although its disk"},
		"two voters, firewall":   {2, func(f *faultyFleet) { f.wall.set(true, "a", "b") }, `"b" cannot connect to it`},
		"one follower's link":    {3, func(f *faultyFleet) { f.wall.set(true, "a", "b") }, `"b" cannot connect to it`},
		"a follower's port":      {3, func(f *faultyFleet) { f.wall.set(true, "b", "a", "c") }, `member "b" is running`},
		"slow, one voter closed": {3, func(f *faultyFleet) { f.close(f.t, "c"); slow(2*time.Second, "a")(f) }, "remains the leader"},
		"two followers dial nobody": {5, func(f *faultyFleet) {
			for name := range f.members {
				f.wall.set(true, name, "d", "e")
			}
		}, "remains the leader although d, e cannot connect"},
		"overload": {3, func(f *faultyFleet) { // slow messages, and disks that differ by little around the threshold
			slow(300*time.Millisecond, "a")(f)
			slow(150*time.Millisecond, "b", "c")(f)
			f.net.slow(100*time.Millisecond, direction{"b", "a"}, direction{"c", "a"})
		}, "remains the leader although its disk"},
	} {
		t.Run(name, func(t *testing.T) {
			withFaultyFleet(t, c.size, func(t *testing.T, f *faultyFleet) {
				c.fault(f)
				defer f.load("a")()
				f.stays("a")
				require.Zero(t, f.logged("hands over"))
				require.NotZero(t, f.logged(c.log))
			})
		})
	}
}

func TestBriefFaultsRaiseNoAlarm(t *testing.T) {
	withFaultyFleet(t, 3, func(t *testing.T, f *faultyFleet) {
		defer f.load("b")()
		release := f.sims["a"].Hang()
		time.Sleep(2500 * time.Millisecond)
		release()
		in, out := around("c")
		f.net.block(append(in, out...)...)
		time.Sleep(6 * time.Second)
		f.net.freeAll(true)
		f.stays("a")
		require.Zero(t, f.logged("is slow")+f.logged("cannot connect to it"))
	})
}

// The time after the last slow write does not count, although an idle cluster takes seconds to clear the disk of suspicion.
func TestSlowSecondOfAnIdleLeaderRaisesNoAlarm(t *testing.T) {
	withFaultyFleet(t, 3, func(t *testing.T, f *faultyFleet) {
		f.sims["a"].Delay(300 * time.Millisecond)
		f.putMany(t, "a", "slow", 4)
		f.sims["a"].Delay(0)
		f.stays("a")
		require.Zero(t, f.logged("is slow"))
	})
}
