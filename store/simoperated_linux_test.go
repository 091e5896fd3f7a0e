package store_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/store"
)

// The sizes are an eighth of the defaults, so that a schedule need not write hundreds of megabytes.
const (
	operatedReserve = 8 << 20
	operatedQuota   = 10 << 20
	// leastCapacity has space for the reserve once the store is empty.
	leastCapacity = 17 << 20
	bulkKeys      = 48
	bulkBytes     = 256 << 10
	// recoveryTime is how long a check may take after the faults have ended. Raft pauses for up to ten seconds between attempts to reach
	// a follower, and a member retries a snapshot after as long.
	recoveryTime = 30 * time.Second
)

// operatedEvents are the faults and requests that only an operated schedule has.
var operatedEvents = []string{
	"member down", "low disk", "start without a leader", "emptied on a low disk", "canceled request", "request without a deadline",
	"named transfer", "compaction", "snapshot", "backup restored", "keys rotated", "member added and removed", "member replaced",
	"write rejected",
}

// operated is a simulation in which an operator makes requests during several faults at once, on real files. It proceeds in rounds, and
// after each one the cluster must work again.
type operated struct {
	*simulation
	t       *testing.T
	keys    rotatingKeys
	volumes map[string]*volume // of all members that there will be
	quota   bool
	joined  int
	bulk    map[string]bool // the large keys whose put was acknowledged
}

var operatedJoiners = []string{"new1", "new2"}

func (o *operated) disk(name string) faultyDisk { return o.volumes[name] }

func (o *operated) configure(cfg store.Config) store.Config {
	cfg.Keys, cfg.MinFreeBytes = &o.keys, operatedReserve
	if o.quota {
		cfg.QuotaBytes = operatedQuota
	}
	return o.volumes[cfg.Name].configure(cfg)
}

// TestSimulationOperated runs schedules of an operated store. It takes the flags of TestSimulation.
func TestSimulationOperated(t *testing.T) {
	needVolumes(t)
	totals := &simTotals{faults: map[string]int{}}
	t.Run("schedule", func(t *testing.T) {
		for seed := *firstSeed; seed < *firstSeed+uint64(*schedules); seed++ {
			t.Run(fmt.Sprint(seed), func(t *testing.T) {
				t.Parallel()
				synctest.Test(t, func(t *testing.T) { totals.add(simulateOperated(t, seed)) })
			})
		}
	})

	t.Logf("%d schedules, %d writes acknowledged, %d snapshots sent: %v", totals.schedules, totals.acked, totals.installed, totals.faults)
	if totals.schedules >= 8 {
		require.Greater(t, len(totals.faults), len(operatedEvents), "too few faults happened")
	}
	if totals.schedules >= 100 { // with fewer, chance may omit some
		for _, event := range operatedEvents {
			require.Positive(t, totals.faults[event], "%s never happened", event)
		}
	}
}

func simulateOperated(t *testing.T, seed uint64) *simulation {
	o := &operated{simulation: newSeededSimulation(seed), t: t, volumes: map[string]*volume{}, quota: seed%5 == 0, bulk: map[string]bool{}}
	o.files = o
	for _, name := range append(o.all(), operatedJoiners...) {
		o.volumes[name] = mountVolume(t)
	}
	defer func() {
		for _, name := range o.all() {
			if err := o.close(name); err != nil {
				t.Errorf("close %s: %v", name, err)
			}
		}
		o.ending.Wait()
	}()
	for _, name := range simNames {
		require.NoError(t, o.open(t.Context(), name))
	}

	for round := 0; round < 4 && !o.failed(); round++ {
		o.note("round %d", round)
		o.round(t.Context(), round)
	}
	o.order()
	o.linearize()

	if o.failed() {
		t.Fatalf("%s\nhistory and faults are in %s\nagain: go test ./store -run SimulationOperated -schedules 1 -seed %d -count 20",
			o.problems[0], o.dump(t), seed)
	}
	require.Positive(t, o.acknowledged(), "no write was acknowledged")
	return o.simulation
}

func (o *operated) round(ctx context.Context, round int) {
	random := func(who int) *rand.Rand { return rand.New(rand.NewPCG(o.seed, uint64(1000*round+who))) }
	rnd := random(0)
	running, stop := context.WithCancel(ctx)
	var clients sync.WaitGroup
	clients.Go(func() { o.registers(running, round, random(1)) })
	defer clients.Wait()
	defer stop()

	// The lasting faults come in any order with the data, so that a member can also return to more than its disk takes.
	down, low := "", false
	steps := []func(){
		func() { o.fill(ctx, rnd) },
		func() { down = o.stopAny(rnd) },
		func() {
			o.squeeze(ctx, rnd)
			low = true
		},
	}
	for _, i := range rnd.Perm(len(steps)) {
		if rnd.IntN(3) > 0 {
			steps[i]()
		}
	}
	pause(ctx, time.Duration(rnd.IntN(6000))*time.Millisecond)

	// The operator does not wait for the faults, nor they for the operator.
	requested := make(chan struct{})
	go func() {
		defer close(requested)
		for i := range 3 {
			o.request(ctx, random(10+i))
		}
	}()
	for range 2 {
		pause(ctx, time.Duration(rnd.IntN(3000))*time.Millisecond)
		if rnd.IntN(5) == 0 {
			o.startWithoutLeader(ctx)
		} else {
			o.breakOne(ctx, rnd)
		}
	}
	if down != "" {
		o.reopen(ctx, down)
	}

	o.heal(ctx, rnd, low, requested)
	stop()
	clients.Wait()
	o.checkServing(ctx)
}

// heal ends the lack of space in one of the two ways that an operator has, and waits for the operator's requests.
func (o *operated) heal(ctx context.Context, rnd *rand.Rand, low bool, requested <-chan struct{}) {
	o.note("healed")
	if low && rnd.IntN(3) > 0 {
		o.fault("emptied on a low disk", "")
		o.empty(ctx)
		<-requested
		o.checkServing(ctx)
	} else if o.quota {
		o.empty(ctx)
	}
	for _, v := range o.volumes {
		require.NoError(o.t, v.resize(roomyVolume))
	}
	<-requested
}

// fill writes large values until one is not acknowledged.
func (o *operated) fill(ctx context.Context, rnd *rand.Rand) {
	for i := range bulkKeys {
		key := fmt.Sprintf("bulk/%02d", i)
		_, s := o.any(rnd)
		if s == nil || o.bulk[key] {
			continue
		}
		opCtx, cancel := context.WithTimeout(ctx, 5*time.Second)
		_, err := s.Put(opCtx, store.PutRequest{Key: []byte(key), Value: make([]byte, bulkBytes)})
		cancel()
		if errors.Is(err, store.ErrQuota) {
			o.fault("write rejected", err.Error())
		}
		if err != nil {
			return
		}
		o.bulk[key] = true
		pause(ctx, 20*time.Millisecond)
	}
}

// empty deletes the large values, and their history.
func (o *operated) empty(ctx context.Context) {
	clear(o.bulk)
	o.recovers(ctx, "delete and compact", func(ctx context.Context) (err error) {
		s := o.member(o.leader(ctx))
		if s == nil {
			return errors.New("no member leads")
		}
		res, err := s.Delete(ctx, store.DeleteRequest{Key: []byte("bulk/"), End: []byte("bulk0")})
		if err == nil {
			err = s.Compact(ctx, res.Revision)
		}
		if errors.Is(err, store.ErrCompacted) {
			return nil
		}
		return err
	})
}

func (o *operated) stopAny(rnd *rand.Rand) (name string) {
	name, _ = o.any(rnd)
	o.fault("member down", name)
	if rnd.IntN(2) == 0 {
		o.crash(name)
	} else if err := o.close(name); err != nil {
		o.problem("close %s: %v", name, err)
	}
	return name
}

// squeeze leaves some or all volumes less than the reserve, also those of members that have yet to join.
func (o *operated) squeeze(ctx context.Context, rnd *rand.Rand) {
	all := rnd.IntN(2) == 0
	for _, name := range append(o.all(), operatedJoiners[o.joined:]...) {
		if all || rnd.IntN(2) == 0 {
			free := 2<<20 + rnd.Int64N(5<<20)
			o.volumes[name].leave(free, leastCapacity)
			o.fault("low disk", fmt.Sprintf("%s uses %d and has %d free", name, o.volumes[name].used(), free))
		}
	}
	pause(ctx, time.Second) // a leader notices it within that time
}

// startWithoutLeader is a power cut after which the members start seconds apart.
func (o *operated) startWithoutLeader(ctx context.Context) {
	o.fault("start without a leader", "")
	var dark []string
	for _, name := range o.all() {
		if o.crash(name) {
			dark = append(dark, name)
		}
	}
	for _, name := range dark {
		o.reopen(ctx, name)
		pause(ctx, 3*time.Second)
	}
}

// request makes one request of an operator, who may give up at once, after a while, or never.
func (o *operated) request(ctx context.Context, rnd *rand.Rand) {
	pause(ctx, time.Duration(rnd.IntN(2000))*time.Millisecond)
	name, s := o.any(rnd)
	if s == nil {
		return
	}
	timeout := 3 * time.Second
	switch rnd.IntN(4) {
	case 0:
		o.fault("canceled request", "")
		timeout = time.Duration(rnd.IntN(5000)) * time.Microsecond
	case 1:
		o.fault("request without a deadline", "")
		timeout = 10 * time.Minute
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	began := time.Now()

	switch n := rnd.IntN(8); {
	case n < 3:
		to, _ := o.any(rnd)
		o.fault("named transfer", fmt.Sprintf("to %s by %s: %v", to, name, s.TransferLeadership(ctx, to)))
	case n == 3:
		if revision, err := s.Revision(ctx); err == nil {
			o.fault("compaction", fmt.Sprint(name, ": ", s.Compact(ctx, revision)))
		}
	case n == 4:
		o.fault("snapshot", fmt.Sprint(name, ": ", s.Compacting()))
	case n == 5:
		o.restore(ctx, name, s)
	case n == 6:
		o.rotate(ctx, name, s)
	case o.joined < len(operatedJoiners):
		o.joined++
		o.changeMember(ctx, rnd, rnd.IntN(2) == 0, operatedJoiners[o.joined-1])
	}
	if took := time.Since(began); took >= 10*time.Minute {
		o.problem("a request to %s has not ended in %v", name, took)
	}
}

// restore takes a backup, and restores it as another store, which must have the keys of some revision.
func (o *operated) restore(ctx context.Context, name string, s *store.Store) {
	var backup bytes.Buffer
	if s.Snapshot(ctx, &backup) != nil {
		return
	}
	ctx = context.WithoutCancel(ctx)
	restored, err := store.Open(ctx, store.Config{Restore: &backup})
	if err != nil {
		o.problem("restore the backup of %s: %v", name, err)
		return
	}
	defer func() { _ = restored.Close() }()
	o.fault("backup restored", name)

	all := store.RangeRequest{Key: []byte{0}, End: []byte{0}, Serializable: true}
	got, err := restored.Range(ctx, all)
	if err != nil {
		o.problem("read the backup of %s: %v", name, err)
	}
	all.Revision = statusOf(o.t, restored).RestoredRevision
	want, err := s.Range(ctx, all) // unless it has stopped or compacted since
	if err == nil && len(want.KVs) != len(got.KVs) {
		o.problem("the backup of %s has %d keys, and its revision had %d", name, len(got.KVs), len(want.KVs))
	}
}

func (o *operated) rotate(ctx context.Context, name string, s *store.Store) {
	o.keys.current.Add(1)
	if err := s.Reencrypt(ctx); err != nil {
		o.note("reencrypt %s: %v", name, err)
		return
	}
	o.fault("keys rotated", name)
	if former, err := s.FormerKeys(ctx); err == nil && len(former) > 0 {
		o.problem("member %s still needs the keys %q", name, former)
	}
}

// checkServing makes each member the leader in turn, and has every member write and read.
func (o *operated) checkServing(ctx context.Context) {
	for _, leader := range o.all() {
		o.recovers(ctx, "transfer to "+leader, func(ctx context.Context) error { return o.member(leader).TransferLeadership(ctx, leader) })
		for _, name := range o.all() {
			s := o.member(name)
			o.recovers(ctx, "put at "+name, func(ctx context.Context) error {
				_, err := s.Put(ctx, store.PutRequest{Key: []byte("check"), Value: []byte(name)})
				return err
			})
			o.recovers(ctx, "read at "+name, func(ctx context.Context) error {
				for key := range o.bulk {
					if _, found, err := s.Get(ctx, []byte(key)); err != nil {
						return err
					} else if !found {
						o.problem("the acknowledged write of %s is lost at %s", key, name)
					}
				}
				_, err := s.Revision(ctx)
				return err
			})
		}
	}
}

// recovers repeats a request until it succeeds. No member may have stopped meanwhile.
func (o *operated) recovers(ctx context.Context, what string, request func(context.Context) error) {
	ctx, cancel := context.WithTimeout(ctx, recoveryTime)
	defer cancel()
	for err := error(nil); !o.failed(); pause(ctx, 200*time.Millisecond) {
		if ctx.Err() != nil {
			o.problem("%s does not succeed after healing: %v; %s", what, err, o.describe())
			return
		}
		if err = request(ctx); err == nil {
			return
		}
		if errors.Is(err, store.ErrFailed) && !errors.Is(err, store.ErrNotMember) {
			o.problem("%s: a member has stopped: %v", what, err)
		}
	}
}

func (o *operated) describe() (text string) {
	for _, name := range o.all() {
		if s := o.member(name); s != nil {
			status := statusOf(o.t, s)
			text += fmt.Sprintf("\n%s: leader %q, term %d, applied %d, data %d, log %d, unused %d, disk used %d, free %d, failure %v", name,
				status.LeaderName, status.Term, status.Applied, status.Bytes, status.FileBytes, status.FreeBytes, o.volumes[name].used(),
				status.DiskFree, status.Failure)
		}
	}
	return text
}
