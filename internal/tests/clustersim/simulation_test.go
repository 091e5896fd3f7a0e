package clustersim_test

import (
	"cmp"
	"context"
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"runtime"
	"runtime/debug"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"

	"github.com/keelson-dev/keelson/internal/tests/testenv"
)

var (
	firstSeed  = flag.Uint64("seed", 1, "first seed")
	seeds      = flag.Uint64("seeds", 0, "number of seeds; 0 is 3 with agents, and otherwise 1, or 6 with KEELSON_LONG_TESTS=1")
	timeBudget = flag.Duration("budget", 0, "begin further seeds for this long, instead of -seeds")
	showLogs   = flag.Bool("logs", false, "print the timeline and the logs of all components")
)

const (
	// A run of faultSeeds seeds must cover every fault, and one of effectSeeds every effect, which depends on chance.
	faultSeeds  = 36
	effectSeeds = 100
	// stallTimeout is how long virtual time may stand still, in real time. It does when a goroutine spins or waits for a mutex.
	stallTimeout = 2 * time.Minute
	// stepLength divides a long sleep, which can take more real time than stallTimeout.
	stepLength = 30 * time.Second
)

func TestSimulation(t *testing.T) {
	totals, done := runSeeds(t, cmp.Or(*seeds, testenv.Size[uint64](t, 1, 6)), (*simulation).run)
	var want []string
	if done >= faultSeeds {
		for _, f := range faults {
			want = append(want, f.name)
		}
	}
	if done >= effectSeeds {
		want = append(want, effects...)
	}
	for _, name := range want {
		require.Positive(t, totals[name], "%d seeds never covered: %s", done, name)
	}
}

// runSeeds runs a scenario for each seed. It returns how often each fault and effect occurred, and how many seeds ran.
func runSeeds(t *testing.T, count uint64, scenario func(*simulation)) (map[string]int, uint64) {
	var (
		mu     sync.Mutex
		totals = map[string]int{}
		done   uint64
		start  = time.Now()
	)
	if *timeBudget > 0 {
		count = uint64(runtime.GOMAXPROCS(0))
	}
	first := *firstSeed
	runBatch := func(t *testing.T) {
		for seed := first; seed < first+count; seed++ {
			t.Run(fmt.Sprint(seed), func(t *testing.T) {
				t.Parallel()
				s := simulate(t, seed, scenario)
				if len(s.problems) > 0 {
					t.Error(s.report())
				}
				mu.Lock()
				defer mu.Unlock()
				for name, n := range s.counts {
					totals[name] += n
				}
				if done++; done%100 == 0 {
					fmt.Printf("%d seeds in %v\n", done, time.Since(start).Round(time.Second))
				}
			})
		}
	}
	for ; first == *firstSeed || time.Since(start) < *timeBudget; first += count {
		t.Run("seed", runBatch)
	}
	if t.Failed() {
		t.FailNow() // the totals would bury the report
	}
	for _, name := range slices.Sorted(maps.Keys(totals)) {
		t.Logf("%7d %s", totals[name], name)
	}
	return totals, done
}

// Effects show that faults and checks were not vacuous.
const (
	writeAcknowledged = "write acknowledged"
	writeDenied       = "write denied by admission"
	writeDiskFull     = "write refused by a full disk"
	startedBlocked    = "start with blocking objects stored"
	packetsHeld       = "connection stalled by a partition"
	runtimeCallFailed = "runtime call failed"
	fileLost          = "unsynced file lost"
	probeHeard        = "node followed the quorum"
	claimReread       = "claim data read by a later container"
	neverPodRan       = "restartPolicy: Never container started"
	builtinDamaged    = "built-in object changed or deleted"
	objectConverted   = "conversion webhook called"
	convergedDegraded = "convergence without one member"
	grewByToken       = "control planes joined by token"
)

var effects = []string{
	writeAcknowledged, writeDenied, writeDiskFull, startedBlocked, packetsHeld, runtimeCallFailed, fileLost, probeHeard,
	claimReread, neverPodRan, builtinDamaged, objectConverted, convergedDegraded, grewByToken,
}

// simulate runs one seed of a scenario.
func simulate(t *testing.T, seed uint64, scenario func(*simulation)) (s *simulation) {
	longest, err := spanLimit(*longestFlag, *seeds, *timeBudget)
	require.NoError(t, err)
	dir, err := os.MkdirTemp("/dev/shm", "keelson-sim-")
	if err != nil {
		dir = t.TempDir()
	}
	defer func() { require.NoError(t, os.RemoveAll(dir)) }()
	s = &simulation{seed: seed, dir: dir, rand: rand.New(rand.NewPCG(seed, 1)), pods: newPodHistory(), counts: map[string]int{}}
	s.spans = newSpans(seed, longest)
	s.test, _, _ = strings.Cut(t.Name(), "/")
	go s.watchdog(t.Context())
	defer func() {
		if r := recover(); r != nil { // synctest panics if goroutines outlive the bubble
			s.problems = append(s.problems, fmt.Sprint(r))
		}
	}()
	synctest.Test(t, func(*testing.T) {
		s.start = time.Now()
		s.ctx, s.abort = context.WithCancel(context.Background())
		defer s.abort()
		scenario(s)
	})
	return s
}

// watchdog runs outside the bubble and dumps all stacks if the simulation is stuck.
func (s *simulation) watchdog(ctx context.Context) {
	for before := -1; ctx.Err() == nil; sleep(ctx, stallTimeout) {
		now := s.counted(steps)
		if now == before {
			debug.SetTraceback("all")
			panic("virtual time stands still\n" + s.report())
		}
		before = now
	}
}

// steps counts how often the main goroutine has slept.
const steps = "steps"

// simulation is the world of one seed. Its main goroutine injects the faults and makes the checks.
type simulation struct {
	test  string // with the flags that a replay needs
	seed  uint64
	dir   string
	rand  *rand.Rand      // main goroutine only
	ctx   context.Context // ends at the first failure
	abort context.CancelFunc
	start time.Time
	spans *spans
	lull  atomic.Pointer[lull] // the latest

	net        *network
	nodes      []*node
	admission  *webhook
	conversion *webhook
	workload   *workload
	pods       *podHistory
	joinToken  string
	caHash     string

	members  atomic.Pointer[[]*plane] // see planes
	replaced int                      // number of members that were replaced

	mu       sync.Mutex
	timeline []string
	problems []string
	counts   map[string]int
}

func (s *simulation) run() {
	s.net = newNetwork(s, pick(s.rand, 0, time.Millisecond, 5*time.Millisecond))
	s.admission, s.conversion = newWebhook(s, "10.0.2.1", admit), newWebhook(s, "10.0.2.2", convert)
	s.workload = newWorkload(s)

	var baseline goroutines
	for _, step := range []func(){
		s.startCluster,
		func() { baseline = s.baseline() },
		s.workload.start,
		s.injectFaults,
		s.workload.stop,
		s.checkRecovery,
		s.finishRotation,
		s.checkCleanup,
		func() { s.checkGoroutines(baseline) },
	} {
		if s.ctx.Err() == nil {
			step()
		}
	}
	s.count("virtual seconds", int(time.Since(s.start).Seconds()))
	s.shutDown()
}

func (s *simulation) startCluster() {
	var planes []*plane
	switch s.seed % 4 {
	case 0:
		planes = []*plane{newStandalonePlane(s)}
	case 1:
		planes = []*plane{newMember(s, 1)}
	default:
		planes = []*plane{newMember(s, 1), newMember(s, 2), newMember(s, 3)}
	}
	s.members.Store(&planes)
	s.admission.start()
	s.conversion.start()
	for _, p := range planes {
		p.start()
	}
	if s.rand.IntN(6) == 0 {
		s.sleep(upTo(s.rand, pick(s.rand, 20*time.Millisecond, 2*time.Second)))
		p := s.anyPlane()
		p.crash(false)
		p.start()
	}
	if !s.awaitPlanes() {
		return
	}
	if s.seed%8 == 0 {
		if s.growByToken(); s.ctx.Err() != nil {
			return
		}
	}
	cluster := s.planes()[0].cluster()
	s.eventually("a join token is issued", startBound, func(ctx context.Context) (err error) {
		if s.caHash, err = cluster.CAHash(ctx); err == nil {
			s.joinToken, err = cluster.JoinToken(ctx, forever)
		}
		return err
	})
	for i := range 2 {
		s.nodes = append(s.nodes, newNode(s, i+1))
		if s.rand.IntN(6) == 0 {
			s.nodes[i].abortJoin(upTo(s.rand, 300*time.Millisecond))
		}
		s.nodes[i].start()
	}
	s.joinToken = "" // from now on, a node must come back with its certificates
	s.eventually("nodes become ready", startBound, s.nodesReady)
}

func (s *simulation) shutDown() {
	failed := s.ctx.Err() != nil
	s.workload.stop()
	s.net.heal()
	for _, n := range s.nodes {
		n.stop()
		n.runtime.close()
	}
	for _, p := range s.planes() {
		p.stop()
	}
	s.admission.stop()
	s.conversion.stop()
	time.Sleep(time.Minute) // for timeouts that are already running
	if left := bubbleGoroutines(); len(left) > 0 && !failed {
		s.failf("goroutines are left after shutdown:\n%s", left)
	}
}

// planes returns the current control planes, whether or not they run.
func (s *simulation) planes() []*plane { return *s.members.Load() }

// sleep waits for d, or until the simulation has failed.
func (s *simulation) sleep(d time.Duration) {
	s.lull.Store(&lull{from: time.Now().Add(busyAfter), until: time.Now().Add(d - busyBefore)})
	for ; d > stepLength; d -= stepLength {
		sleep(s.ctx, stepLength)
		s.count(steps, 1)
	}
	sleep(s.ctx, d)
	s.count(steps, 1)
}

func sleep(ctx context.Context, d time.Duration) {
	select {
	case <-time.After(d):
	case <-ctx.Done():
	}
}

// eventually retries check until it succeeds. It fails the simulation and returns false if that takes longer than bound.
func (s *simulation) eventually(what string, bound time.Duration, check func(context.Context) error) bool {
	for start := time.Now(); s.ctx.Err() == nil; {
		ctx, cancel := context.WithTimeout(s.ctx, 15*time.Second)
		err := check(ctx)
		cancel()
		if err == nil {
			return true
		}
		if time.Since(start) > bound {
			s.failf("not true after %v: %s:\n%v", bound, what, err)
		}
		s.sleep(min(250*time.Millisecond+time.Since(start)/4, 5*time.Second))
	}
	return false
}

// notef adds a line to the timeline.
func (s *simulation) notef(format string, args ...any) {
	line := fmt.Sprintf("%8.3f %s", time.Since(s.start).Seconds(), fmt.Sprintf(format, args...))
	if *showLogs {
		fmt.Println(line)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.timeline = append(s.timeline, line)
}

// failf fails the simulation. Only the first failure is kept, since it cancels everything else.
func (s *simulation) failf(format string, args ...any) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.problems) == 0 {
		s.problems = append(s.problems, fmt.Sprintf("at %.3f: %s", time.Since(s.start).Seconds(), fmt.Sprintf(format, args...)))
		s.timeline = append(s.timeline, "         FAILURE")
	}
	s.abort()
}

// must fails the simulation if err is not nil, and reports whether it is nil.
func (s *simulation) must(what string, err error) bool {
	if err != nil {
		s.failf("%s: %v", what, err)
	}
	return err == nil
}

func (s *simulation) count(name string, n int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.counts[name] += n
}

func (s *simulation) counted(name string) int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.counts[name]
}

func (s *simulation) report() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	timeline := s.timeline
	if i := slices.Index(timeline, "         FAILURE"); i >= 0 {
		timeline = timeline[:i]
	}
	return fmt.Sprintf("seed %d failed %s\ntimeline (end):\n%s\n"+
		"replay: go test ./internal/tests/clustersim -run %s -seed %d -seeds 1 -longest %v -count 10 -failfast -logs",
		s.seed, strings.Join(s.problems, "\n"), strings.Join(timeline[max(0, len(timeline)-60):], "\n"), s.test, s.seed, s.spans.longest)
}

// logger returns the logger of one machine, which is nil without -logs.
func (s *simulation) logger(name string) *zap.Logger {
	if !*showLogs {
		return nil
	}
	cfg := zap.NewDevelopmentEncoderConfig()
	cfg.EncodeTime = func(t time.Time, out zapcore.PrimitiveArrayEncoder) {
		out.AppendString(fmt.Sprintf("%8.3f", t.Sub(s.start).Seconds()))
	}
	return zap.New(zapcore.NewCore(zapcore.NewConsoleEncoder(cfg), os.Stdout, zap.DebugLevel)).Named(name)
}

func pick[T any](r *rand.Rand, from ...T) T { return from[r.IntN(len(from))] }

// upTo returns a random duration below limit.
func upTo(r *rand.Rand, limit time.Duration) time.Duration {
	return time.Duration(r.Int64N(int64(limit)))
}
