package store_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/anishathalye/porcupine"
	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"

	"github.com/keelson-dev/keelson/store"
	"github.com/keelson-dev/keelson/store/internal/mutant"
)

// simulation is members in a bubble, clients, watchers, and two who break things: one the network, the disks and the
// members, the other as an operator would.
type simulation struct {
	net    *simnet
	seed   uint64
	start  time.Time
	stamps atomic.Int64 // moments in their real order, since the bubble's clock stands still while things happen
	ending sync.WaitGroup
	files  simFiles // nil if the members have memory disks

	mu        sync.Mutex
	names     []string // of the members, those that are closed too
	members   map[string]*store.Store
	disks     map[string]*store.SimDisk
	old       []*store.SimDisk // of members that were removed
	history   []porcupine.Operation
	records   []*simRecord
	trace     []string
	faults    map[string]int
	leaders   map[uint64]string // by term
	terms     map[string]uint64 // the highest that a member told
	problems  []string
	alive     map[int64]time.Time // leases: when each would run out, by the last keep-alive that was acknowledged
	freed     map[string]int64    // keys that outlived their lease, and since which revision
	compacted map[int64]bool      // revisions at which somebody had history compacted
	events    map[int64][]store.Event
	known     int64 // all revisions up to it are in events
	installed int   // snapshots that a member was sent
}

// simFiles gives the members of a simulation real files.
type simFiles interface {
	configure(cfg store.Config) store.Config
	disk(name string) faultyDisk
}

// faultyDisk is a member's disk, as far as faults need it.
type faultyDisk interface {
	Hang() (release func())
	Break()
	Crash()
}

var simNames = []string{"a", "b", "c"}

func newSimulation() *simulation { return newSeededSimulation(0) }

func newSeededSimulation(seed uint64) *simulation {
	sim := &simulation{
		net: newSimnet(), seed: seed, start: time.Now(), names: slices.Clone(simNames), members: map[string]*store.Store{},
		disks: map[string]*store.SimDisk{}, faults: map[string]int{}, leaders: map[uint64]string{}, terms: map[string]uint64{},
		alive: map[int64]time.Time{}, freed: map[string]int64{}, compacted: map[int64]bool{}, events: map[int64][]store.Event{}, known: 1,
	}
	return sim
}

// config returns what a member is opened with. Schedules differ in how they batch and when they take snapshots.
func (sim *simulation) config(name string) store.Config {
	sim.mu.Lock()
	disk := sim.disks[name]
	if disk == nil {
		slow := time.Duration(0)
		if sim.seed > 0 {
			slow = 3 * time.Millisecond
		}
		disk = store.NewSimDisk(sim.seed, slow)
		disk.SkipsSync, disk.ForgetsVote = mutant.Bug() == bugSkipsSync, mutant.Bug() == bugForgetsVote
		sim.disks[name] = disk
	}
	sim.mu.Unlock()
	cfg := store.Config{Name: name, Listener: sim.net.listen(name), Dial: sim.net.dial(name), Retention: -1}
	if sim.seed%4 == 1 {
		cfg.MaxBatchBytes = 1
	}
	if sim.seed > 0 && sim.seed%3 > 0 {
		cfg.SnapshotEntries = 64
	}
	if sim.seed > 0 {
		cfg.Logger = zap.New(simLogger{zapcore.DebugLevel, sim, name})
	}
	if sim.files != nil {
		return sim.files.configure(cfg)
	}
	return disk.Config(cfg)
}

// open opens a member on what its disk has.
func (sim *simulation) open(ctx context.Context, name string) error {
	cfg := sim.config(name)
	if slices.Contains(simNames, name) {
		for _, n := range simNames {
			cfg.Peers = append(cfg.Peers, store.Peer{Name: n, Addr: n})
		}
		return sim.openWith(ctx, cfg)
	}
	return sim.join(ctx, name)
}

// join opens a member that others have added or will add.
func (sim *simulation) join(ctx context.Context, name string) error {
	cfg := sim.config(name)
	cfg.Join, cfg.Peers = true, []store.Peer{{Name: name, Addr: name}}
	for _, n := range sim.all() {
		if n != name {
			cfg.Peers = append(cfg.Peers, store.Peer{Name: n, Addr: n})
		}
	}
	return sim.openWith(ctx, cfg)
}

func (sim *simulation) openWith(ctx context.Context, cfg store.Config) error {
	s, err := store.Open(ctx, cfg)
	if err != nil {
		return err
	}
	sim.mu.Lock()
	defer sim.mu.Unlock()
	sim.members[cfg.Name] = s
	if !slices.Contains(sim.names, cfg.Name) {
		sim.names = append(sim.names, cfg.Name)
	}
	return nil
}

func (sim *simulation) close(name string) error {
	s := sim.take(name)
	if s == nil {
		return nil
	}
	return s.Close()
}

// take returns a member and forgets that it is open.
func (sim *simulation) take(name string) *store.Store {
	sim.mu.Lock()
	defer sim.mu.Unlock()
	s := sim.members[name]
	sim.members[name] = nil
	return s
}

// crash takes the power from a member: nobody hears of it again, and what it had not synced may be lost. It reports
// whether the member was open.
func (sim *simulation) crash(name string) bool {
	s := sim.take(name)
	if s == nil {
		return false
	}
	sim.net.cut(name)
	sim.faultyDisk(name).Crash()
	sim.ending.Go(func() { _ = s.Close() }) // what is left of it in this process
	return true
}

func (sim *simulation) disk(name string) *store.SimDisk {
	sim.mu.Lock()
	defer sim.mu.Unlock()
	return sim.disks[name]
}

// faultyDisk returns nil for a member that was removed.
func (sim *simulation) faultyDisk(name string) faultyDisk {
	switch disk := sim.disk(name); {
	case disk == nil:
		return nil
	case sim.files != nil:
		return sim.files.disk(name)
	default:
		return disk
	}
}

func (sim *simulation) member(name string) *store.Store {
	sim.mu.Lock()
	defer sim.mu.Unlock()
	return sim.members[name]
}

// all returns the names of the members.
func (sim *simulation) all() []string {
	sim.mu.Lock()
	defer sim.mu.Unlock()
	return slices.Clone(sim.names)
}

// any returns one of the members; nil if that one is closed.
func (sim *simulation) any(rnd *rand.Rand) (string, *store.Store) {
	sim.mu.Lock()
	defer sim.mu.Unlock()
	name := sim.names[rnd.IntN(len(sim.names))]
	return name, sim.members[name]
}

func (sim *simulation) stamp() int64 { return sim.stamps.Add(1) }

func (sim *simulation) note(format string, args ...any) {
	sim.mu.Lock()
	defer sim.mu.Unlock()
	sim.trace = append(sim.trace, fmt.Sprintf("%10v %s", time.Since(sim.start).Round(time.Millisecond), fmt.Sprintf(format, args...)))
}

func (sim *simulation) problem(format string, args ...any) {
	text := fmt.Sprintf(format, args...)
	sim.note("PROBLEM %s", text)
	sim.mu.Lock()
	defer sim.mu.Unlock()
	sim.problems = append(sim.problems, fmt.Sprintf("%v: %s", time.Since(sim.start), text))
}

func (sim *simulation) failed() bool {
	sim.mu.Lock()
	defer sim.mu.Unlock()
	return len(sim.problems) > 0
}

func (sim *simulation) fault(name, detail string) {
	sim.note("%s %s", name, detail)
	sim.mu.Lock()
	defer sim.mu.Unlock()
	sim.faults[name]++
}

// leader returns the member that says it leads, in the highest term, or "". On the way it looks at all of them.
func (sim *simulation) leader(ctx context.Context) (name string) {
	term := uint64(0)
	for _, n := range sim.all() {
		s := sim.member(n)
		if s == nil {
			continue
		}
		sim.mu.Lock()
		before := sim.terms[n]
		sim.mu.Unlock()
		// Who leads in the second answer, at the term of the first, leads in that term.
		first, err := s.Status(ctx)
		if err != nil {
			continue
		}
		second, err := s.Status(ctx)
		if err != nil {
			continue
		}
		if sim.member(n) != s {
			continue // its power has gone: nobody hears what it says
		}
		if first.Term < before {
			sim.problem("the term of member %s fell from %d to %d", n, before, first.Term)
		}
		for _, m := range second.Members {
			if m.Diverged {
				sim.problem("member %s is told to have diverged", m.Name)
			}
		}
		sim.mu.Lock()
		sim.terms[n] = max(sim.terms[n], first.Term)
		two := ""
		if second.Leader && first.Term == second.Term {
			if two = sim.leaders[second.Term]; two == n {
				two = ""
			}
			sim.leaders[second.Term] = n
		}
		sim.mu.Unlock()
		if two != "" {
			sim.problem("%s and %s both lead in term %d", two, n, second.Term)
		}
		if second.Leader && second.Term > term {
			name, term = n, second.Term
		}
	}
	return name
}

func pause(ctx context.Context, d time.Duration) {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-ctx.Done():
	case <-timer.C:
	}
}

// simLogger is a log that nobody keeps, but for what tells of faults.
type simLogger struct {
	zapcore.LevelEnabler
	sim  *simulation
	name string
}

func (l simLogger) With([]zapcore.Field) zapcore.Core { return l }
func (l simLogger) Sync() error                       { return nil }

func (l simLogger) Check(entry zapcore.Entry, checked *zapcore.CheckedEntry) *zapcore.CheckedEntry {
	if entry.Level >= zapcore.WarnLevel || entry.Message == "Installed remote snapshot" {
		return checked.AddCore(entry, l)
	}
	return checked
}

func (l simLogger) Write(entry zapcore.Entry, fields []zapcore.Field) error {
	with := zapcore.NewMapObjectEncoder()
	for _, f := range fields {
		f.AddTo(with)
	}
	l.sim.note("log of %s: %s %v", l.name, entry.Message, with.Fields)
	if strings.Contains(entry.Message, store.ErrDiverged.Error()) || strings.Contains(entry.Message, "is already running at") {
		l.sim.mu.Lock()
		l.sim.problems = append(l.sim.problems, l.name+": "+entry.Message)
		l.sim.mu.Unlock()
	}
	if entry.Message == "Installed remote snapshot" {
		l.sim.mu.Lock()
		l.sim.installed++
		l.sim.mu.Unlock()
	}
	return nil
}
