package store_test

import (
	"context"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/store/internal/mutant"
)

var (
	schedules = flag.Int("schedules", 8, "number of simulated schedules")
	firstSeed = flag.Uint64("seed", 1, "seed of the first schedule; one seed repeats faults and load, and with -count differing interleavings")
)

// simulate runs one schedule, and returns the problems that it found.
func simulate(t *testing.T, seed uint64) (sim *simulation) {
	synctest.Test(t, func(t *testing.T) {
		sim = newSeededSimulation(seed)
		ctx := t.Context()
		defer func() {
			for _, name := range sim.all() {
				if err := sim.close(name); err != nil {
					sim.problem("close %s: %v", name, err)
				}
			}
			sim.ending.Wait()
		}()
		for _, name := range simNames {
			if err := sim.open(ctx, name); err != nil {
				sim.problem("open %s: %v", name, err)
				return
			}
		}
		random := func(who uint64) *rand.Rand { return rand.New(rand.NewPCG(seed, who)) }
		running, cancel := context.WithTimeout(ctx, time.Minute)
		defer cancel()
		var clients, watchers sync.WaitGroup
		for id := range 5 {
			clients.Go(func() { sim.registers(running, id, random(uint64(id))) })
		}
		for id := 10; id < 12; id++ {
			clients.Go(func() { sim.accounts(running, id, random(uint64(id))) })
		}
		for id := 20; id < 23; id++ {
			clients.Go(func() { sim.mixture(running, id, random(uint64(id))) })
		}
		for id := range int64(2) {
			clients.Go(func() { sim.keep(running, id, random(100+uint64(id))) })
		}
		clients.Go(func() { sim.sample(running, random(120)) })
		watching, stopWatching := context.WithCancel(ctx)
		defer stopWatching()
		seen := make([]simWatched, 3)
		for i := range seen {
			seen[i] = simWatched{id: i, next: 2}
			watchers.Go(func() { sim.watch(watching, &seen[i], random(130+uint64(i))) })
		}
		clients.Go(func() { sim.operate(running, random(210)) })
		sim.breakThings(running, random(200))
		clients.Wait()
		if sim.settle(ctx) {
			sim.watched(ctx, seen)
		}
		stopWatching()
		watchers.Wait()
		sim.judge(ctx)
	})
	return sim
}

// settle waits until all members have the same state and no lease is left.
func (sim *simulation) settle(ctx context.Context) (settled bool) {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	pause(ctx, 5*time.Second) // the last lease expires
	for {
		statuses := map[string][]string{}
		for _, name := range sim.all() {
			s := sim.member(name)
			if s == nil {
				sim.problem("member %s is not open at the end", name)
				return false
			}
			if _, err := s.Revision(ctx); err != nil {
				sim.problem("member %s does not come back: %v", name, err)
				return false
			}
			status, err := s.Status(ctx)
			if err != nil {
				sim.problem("status of %s: %v", name, err)
				return false
			}
			text := fmt.Sprintf("applied %d hash %x revision %d bytes %d keys %d leases %d", status.Applied, status.Hash, status.Revision, status.Bytes, status.Keys, status.Leases)
			statuses[text] = append(statuses[text], name)
			if status.Leases > 0 {
				statuses["leases are left"] = nil
			}
		}
		sim.leader(ctx)
		if len(statuses) == 1 {
			return true
		}
		pause(ctx, 100*time.Millisecond)
		if ctx.Err() != nil {
			sim.problem("members differ: %v", statuses)
			return false
		}
	}
}

// simTotals sums the statistics of schedules.
type simTotals struct {
	mu                                                                            sync.Mutex
	schedules, operations, acked, leaders, lostConns, late, undone, syncs, events int
	installed, compactions                                                        int
	faults                                                                        map[string]int
}

func (n *simTotals) add(sim *simulation) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.schedules++
	n.operations += len(sim.records)
	n.acked += sim.acknowledged()
	n.leaders += len(sim.leaders)
	n.lostConns += sim.net.lost
	n.late += sim.net.late
	n.events += len(sim.events)
	n.installed += sim.installed
	n.compactions += len(sim.compacted)
	for _, d := range sim.old {
		lost, caught := d.Counts()
		n.undone, n.syncs = n.undone+lost, n.syncs+caught
	}
	for _, d := range sim.disks {
		lost, caught := d.Counts()
		n.undone, n.syncs = n.undone+lost, n.syncs+caught
	}
	for fault, times := range sim.faults {
		n.faults[fault] += times
	}
}

// TestSimulation runs schedules; -schedules runs more of them, and -seed repeats one. Each checks linearizability, watches, leases and
// membership under partitions, pauses, power cuts and failing disks. Members share one clock, pause through the network and the disk, and
// run for minutes with hundreds of keys, so bugs that need clock skew, scale or weeks are not covered.
func TestSimulation(t *testing.T) {
	totals := &simTotals{faults: map[string]int{}}
	began := time.Now()
	t.Run("schedule", func(t *testing.T) {
		for seed := *firstSeed; seed < *firstSeed+uint64(*schedules); seed++ {
			t.Run(fmt.Sprint(seed), func(t *testing.T) {
				t.Parallel()
				sim := simulate(t, seed)
				if len(sim.problems) > 0 {
					t.Fatalf("%s\n%d problems; history and faults are in %s\nthe same faults and load again: go test ./store -run 'TestSimulation$' -schedules 1 -seed %d -count 20",
						sim.problems[0], len(sim.problems), sim.dump(t), seed)
				}
				require.Positive(t, sim.acknowledged(), "no write was acknowledged")
				totals.add(sim)
			})
		}
	})
	text := totals.String(time.Since(began))
	t.Log(text)
	if *schedules >= 8 && !t.Failed() { // chance cannot omit this much
		require.Greater(t, len(totals.faults), len(simFaults)/2, "too few faults happened: %s", text)
		require.Greater(t, totals.acked, 100*totals.schedules, "too few writes were acknowledged: %s", text)
		require.Greater(t, totals.leaders, 2*totals.schedules, "too few leaders changed: %s", text)
	}
	if *schedules >= 100 && !t.Failed() { // with fewer, chance may omit some
		for _, fault := range simFaults {
			require.Positive(t, totals.faults[fault], "%s never happened: %s", fault, text)
		}
		for what, n := range map[string]int{
			"connection lost with bytes in it": totals.lostConns, "write delayed": totals.late, "write undone by a crash": totals.undone,
			"sync met a fault": totals.syncs, "snapshot sent": totals.installed, "compaction": totals.compactions,
		} {
			require.Positive(t, n, "no %s: %s", what, text)
		}
	}
}

func (n *simTotals) String(took time.Duration) string {
	text := fmt.Sprintf("%d schedules of 60 virtual seconds in %v: %d operations, %d writes acknowledged, %d revisions watched by three watchers each, "+
		"%d reigns, %d snapshots sent, %d compactions, %d connections lost with bytes in them, %d writes delayed on the way, "+
		"%d writes to disk undone by power cuts, %d syncs that hung, failed or were cut.\n\nFaults:", n.schedules, took.Round(time.Second), n.operations, n.acked,
		n.events, n.leaders, n.installed, n.compactions, n.lostConns, n.late, n.undone, n.syncs)
	for i, fault := range simFaults {
		if i > 0 {
			text += ","
		}
		text += fmt.Sprintf(" %s %d", fault, n.faults[fault])
	}
	return text + "."
}

// dump writes the full record of a schedule to a file, and returns its name.
func (sim *simulation) dump(t *testing.T) string {
	file, err := os.CreateTemp("", fmt.Sprintf("keelson-simulation-%d-*.txt", sim.seed))
	require.NoError(t, err)
	defer file.Close()
	fmt.Fprintf(file, "seed %d, bug %q\n\nproblems:\n", sim.seed, mutant.Bug())
	for _, p := range sim.problems {
		fmt.Fprintln(file, p)
	}
	fmt.Fprintf(file, "\nfaults and logs:\n")
	for _, line := range sim.trace {
		fmt.Fprintln(file, line)
	}
	fmt.Fprintf(file, "\noperations, by the moment of their call:\n")
	slices.SortFunc(sim.records, func(a, b *simRecord) int { return int(a.call - b.call) })
	for _, r := range sim.records {
		fmt.Fprintln(file, r)
	}
	fmt.Fprintf(file, "\nrevisions:\n")
	for revision := int64(2); revision <= sim.known; revision++ {
		fmt.Fprintf(file, "%d %s\n", revision, describeEvents(sim.events[revision]))
	}
	return file.Name()
}
