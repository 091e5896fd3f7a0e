package explore

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"math"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"k8s.io/apimachinery/pkg/runtime/schema"

	"github.com/keelson-dev/keelson/controller/controllertest/internal/bubble"
	"github.com/keelson-dev/keelson/controller/controllertest/internal/source"
	"github.com/keelson-dev/keelson/internal/collection/syncmap"
	"github.com/keelson-dev/keelson/internal/seeded"
)

// Config has the fields of controllertest.Explorer.
type Config struct {
	Seed          uint64
	Pairs         int
	Replays       int
	Quiet         time.Duration
	Only, Skip    []string
	Replay        string
	Budget        time.Duration
	Shard, Shards int
	Runs          int
	Accepted      string
}

func (cfg Config) validate() error {
	known := slices.Concat(classes(), inputClasses())
	for _, class := range slices.Concat(cfg.Only, cfg.Skip) {
		if !slices.Contains(known, class) {
			return fmt.Errorf("there is no fault class %q: want one of %s", class, strings.Join(known, ", "))
		}
	}
	if cfg.Quiet != 0 && cfg.Quiet < time.Second {
		return fmt.Errorf("Explorer.Quiet is %v: want a second or more, or 0 for a minute", cfg.Quiet)
	}
	if cfg.Shards < 0 || cfg.Shard < 0 || cfg.Shard >= max(cfg.Shards, 1) {
		return fmt.Errorf("Explorer.Shard is %d, and Shards is %d: want a Shard from 0 to Shards-1", cfg.Shard, cfg.Shards)
	}
	return nil
}

// Result is the outcome of a search.
type Result struct {
	Findings                                   []*Finding // that fail the test, the most harmful first
	Advisories                                 []*Finding // that are only printed
	Notices                                    []string   // messages that the user must see even if the test passes
	Runs, Inputs, Singles, Pairs, Inconclusive int
	Accepted                                   int // findings
	Incomplete                                 bool
	Summary                                    string
}

const (
	progressTime = 10 * time.Second
	ballastBytes = 96 << 20 // never touched, so it is not resident itself
)

type search struct {
	Result
	t        *testing.T
	cfg      Config
	scenario func(testing.TB)
	announce func(*Finding)
	budget   budget
	accepted *accepted
	broken   bool // the scenario fails without faults, so nothing else was tried

	offline []string // the controllers that fail for lack of their application; see noteOffline

	program     *source.Program // of a derived scenario
	coverage    coverageRequest
	hasCoverage bool // the first runs have raised it, so it guides the search

	shared   syncmap.Map
	written  map[schema.GroupResource]bool // by anyone, in any run; nil before the first has ended
	kinds    map[string]bool               // the names of those, and of the external state
	ungated  bool
	spinning bool                // a run was left behind that may be using a CPU forever
	spun     plan                // of that run
	err      error               // the scenario is not valid
	found    map[string]*Finding // by signature
	occurred map[string]bool     // the entries of all findings
	denied   map[string]bool     // the missing permissions that have been reported
	rechecks map[string]int      // by kind
	doubts   []string            // for the summary
	reported time.Time

	intermittent map[string]bool // the signatures of new findings that did not replay every time
}

// Search explores a scenario, and calls announce with each finding that fails the test as soon as it is known. An error means that the
// configuration or the scenario is not valid.
func Search(t *testing.T, cfg Config, scenario func(testing.TB), announce func(*Finding)) (*Result, error) {
	t.Helper()
	if bubbleID() != "" {
		return nil, errors.New("called inside synctest.Test: call it outside, because each run has its own bubble")
	}
	if err := cfg.validate(); err != nil {
		return nil, err
	}
	accepted, err := loadAccepted(cfg.Accepted)
	if err != nil {
		return nil, err
	}
	if cfg.Runs > 0 {
		cfg.Replays = cmp.Or(cfg.Replays, 3)
	}
	cfg.Pairs, cfg.Replays, cfg.Quiet = cmp.Or(cfg.Pairs, 100), cmp.Or(cfg.Replays, 10), cmp.Or(cfg.Quiet, time.Minute)
	s := &search{
		t: t, cfg: cfg, scenario: scenario, announce: announce, budget: newBudget(t, cfg), accepted: accepted,
		found: map[string]*Finding{}, denied: map[string]bool{}, kinds: map[string]bool{},
		occurred: map[string]bool{}, rechecks: map[string]int{}, reported: time.Now(), intermittent: map[string]bool{},
	}
	// The live heap is small and each run allocates much, so the collector would otherwise take a fifth of the time.
	defer runtime.KeepAlive(make([]byte, ballastBytes))
	bubble.InitResolver(t.Context())
	defer hideKubeconfig()()
	s.coverage = s.newCoverageRequest()
	s.serveCoverageRequest()
	if cfg.Replay == "" {
		s.explore()
	} else {
		s.replay()
	}
	s.conclude()
	if s.err == nil && cfg.Replay == "" {
		s.Summary = strings.Join(append([]string{s.Summary}, s.reachSummary()...), "\n")
	}
	return &s.Result, s.err
}

// explore varies the input, if the scenario is derived from samples, and tries faults.
func (s *search) explore() {
	s.t.Helper()
	ref := s.firstReference()
	if ref == nil {
		s.Summary, s.broken = "no faults were tried, because the scenario fails without them", true
		return
	}
	faults := &faultSearch{search: s, ref: ref}
	var inputs *inputSearch
	if ref.script != nil {
		s.hasCoverage = testing.Coverage() > s.coverage.Start
		inputs = newInputSearch(s, ref)
		usual, longer := s.budget.portion(inputShare), s.budget.portion(ownShare)
		inputs.explore(func() bool { return (usual() && len(inputs.untried()) == 0) || longer() })
		faults.ref = inputs.faultReference()
		inputs.follow(min(followShare, marginShare*float64(s.budget.runs)/float64(max(s.budget.runs-s.budget.spent, 1))))
	}
	faults.trySingles()
	if inputs != nil {
		inputs.explore(s.budget.exhausted)
	}
	faults.tryPairs(s.cfg.Pairs)
	if inputs != nil {
		inputs.follow(1)
	}
	s.summarize(faults, inputs)
	switch {
	case s.err != nil || s.fails():
	case s.Inputs+s.Singles+s.Pairs > s.Inconclusive:
	case s.budget.exhausted():
		s.err = fmt.Errorf("no fault was tried, because %s", s.budget.advice())
	case s.Singles > 0 && s.cfg.Shards < 2:
		s.err = fmt.Errorf("no run could be judged: %s", s.Summary)
	case s.cfg.Shards < 2:
		s.err = errors.New("no fault of the selected classes can be placed in this scenario: check Explorer.Only and Explorer.Skip; " +
			"failover needs leader election, upgrade needs a previous version, and inputs are varied only by managertest.Operator")
	}
	if s.accepted.updating {
		s.addMargin(faults, inputs)
	}
}

// replay executes the fault-free runs, and then only those that Config.Replay names.
func (s *search) replay() {
	s.t.Helper()
	var p plan
	if p, s.err = parsePlan(s.cfg.Replay); s.err != nil {
		return
	}
	s.beginReplay(s.cfg.Replay, p.seed)
	s.Summary = "replayed " + s.cfg.Replay
	ref := s.prepare(plan{seed: p.seed}, nil)
	occurs := true
	switch {
	case ref == nil || (p.experiment == "" && len(p.edits) == 0):
	case ref.script == nil:
		ref, occurs = nil, false
	case p.experiment != "":
		ref, occurs = nil, newInputSearch(s, ref).replay(p.experiment)
	default:
		ref, occurs = newInputSearch(s, ref).referenceWith(p.edits)
	}
	if ref != nil && len(p.faults) > 0 {
		faults := &faultSearch{search: s, ref: ref}
		r := faults.try(p.faults...)
		occurs = faults.judge(r) || len(r.problems) > 0
	}
	if !occurs && s.err == nil {
		s.err = fmt.Errorf("replay %q: these faults do not occur in this scenario: has it, or the controller, changed?", s.cfg.Replay)
	}
}

func (s *search) beginReplay(line string, seed uint64) {
	s.cfg.Replay, s.cfg.Seed, s.cfg.Replays = line, seed, -1
	s.budget.end, s.budget.runs = s.budget.limit, math.MaxInt32
}

// run executes a run, and reports the permissions that it lacks.
func (s *search) run(t trial) *Run {
	s.t.Helper()
	r := s.execute(t)
	var missing []problem
	seen := maps.Clone(s.denied)
	for _, p := range r.missingPermissions() {
		if !seen[p.signature()] {
			seen[p.signature()] = true
			missing = append(missing, p)
		}
	}
	e := evidence{run: r, problems: missing, input: r.clause(), check: (*Run).missingPermissions}
	s.report(e)
	if len(missing) > 0 && s.found[e.signature()] != nil { // otherwise it is intermittent, and another run may always need them
		s.denied = seen
	}
	return r
}

// execute executes a run, and repeats it if it has changed the state that later runs must know.
func (s *search) execute(t trial) *Run {
	t.deadline = cmp.Or(t.deadline, s.budget.limit)
	for {
		s.Runs++
		s.budget.spent++
		r := &Run{trial: t, cfg: s.cfg, shared: &s.shared, ungated: s.ungated, written: maps.Clone(s.written)}
		began, covered := time.Now(), testing.Coverage()
		if stalled := r.supervise(s.t, s.scenario, s.budget.end); stalled != nil {
			if stalled.mutex && !s.ungated { // the holder of the mutex waits at the gate
				s.ungated = true
				continue
			}
			return s.stalledRun(t, stalled)
		}
		r.took = time.Since(began)
		r.release()
		s.coverage.add(r.plan, covered)
		if len(r.problems) > 0 && r.problems[0].check == checkMisuse {
			s.err = cmp.Or(s.err, errors.New(r.problems[0].text))
		}
		if s.written == nil {
			s.written = map[schema.GroupResource]bool{}
		}
		for _, w := range r.writes() {
			s.kinds[w.id.kind] = true
		}
		valid := true
		for resource := range r.touched {
			_, omitted := r.omitted.Load(resource)
			s.written[resource], valid = true, valid && !omitted
		}
		if valid {
			return r
		}
	}
}

// stalledRun returns a stand-in for a run whose clock has stopped, and whose goroutines may still be using it.
func (s *search) stalledRun(t trial, stalled *stall) *Run {
	r := &Run{trial: t, cfg: s.cfg, fired: t.plan.faults}
	usual := len(t.plan.faults) == 0 && t.plan.experiment == ""
	switch {
	case stalled.socket && usual:
		r.inconclusive = true
		s.err = fmt.Errorf("a real connection is open, which stops virtual time: "+
			"give the controller an in-memory fake, or disable keep-alives and start the server before Explore\n%s", stalled.stack)
	case stalled.overdue:
		r.inconclusive = true
		r.overdue.Store(true)
		const text = "the run %s made no progress when the time ran out: replay it to see whether it hangs"
		s.doubts = append(s.doubts, fmt.Sprintf(text, t.plan))
	case stalled.socket || (stalled.mutex && !usual):
		r.inconclusive = true
		s.doubts = append(s.doubts, fmt.Sprintf("the run %s was given up, because it waits for a mutex or a real connection", t.plan))
	default:
		const text = "virtual time has stopped, because this goroutine neither finishes nor waits on a channel or timer:\n"
		r.problems = []problem{{check: checkWrites, text: text + stalled.stack}}
		s.spinning, s.spun = true, t.plan
	}
	return r
}

// stopped reports whether no further run should start.
func (s *search) stopped() bool { return s.interrupted() || s.budget.exhausted() }

// interrupted reports whether not even a finding should be replayed.
func (s *search) interrupted() bool { return s.err != nil || s.spinning || passed(s.budget.end) }

func (s *search) notice(format string, args ...any) {
	s.Notices = append(s.Notices, fmt.Sprintf(format, args...))
}

func (s *search) wants(class string) bool {
	return !slices.Contains(s.cfg.Skip, class) && (len(s.cfg.Only) == 0 || slices.Contains(s.cfg.Only, class))
}

// inShard reports whether the fault or input with an ID belongs to this shard.
func (s *search) inShard(id string) bool {
	return s.cfg.Shards < 2 || seeded.Number(0, id)%uint64(s.cfg.Shards) == uint64(s.cfg.Shard)
}

func (s *search) progress(what string, done, all int) {
	s.t.Helper()
	if time.Since(s.reported) >= progressTime {
		s.reported = time.Now()
		s.t.Logf("explored %d of %d %s; %d findings so far", done, all, what, len(s.Findings))
	}
}
