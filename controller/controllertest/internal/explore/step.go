package explore

import (
	"fmt"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/keelson-dev/keelson/internal/rungroup"
)

// Limits of waiting, in multiples of Config.Quiet.
const (
	restLimit   = 30 // until controllers that keep writing are reported
	graceLimit  = 20 // for a wrong state to heal; by default more than the longest backoff of controller-runtime
	lingerLimit = 60 // after each step of one fault-free run, for slow loops to show
)

// step is the record of one step of a scenario.
type step struct {
	name       string
	began      time.Time
	took       time.Duration // until rest
	rested     time.Time
	idled      time.Duration // in Idle
	deployed   bool          // the controllers existed at its beginning
	plain      bool          // it only writes to the API, and does not wait
	concurrent bool          // several requests have waited at the gate together
	actions    []string      // the test's writes
	requests   []*request
	counts     map[string]int // of requests, by address without the occurrence
	writes     []*write
	noOps      []noOp
	rejections []rejection
	warnings   []string        // the messages of the process's Warning events
	warned     bool            // one of those reports an error
	unreached  string          // the latest error that the process has logged about a connection
	events     map[string]bool // kinds of which the process got watch events
	rest       *snapshot       // nil if the next step began before
	revision   int64           // at rest

	// Of a fault-free run, computed when they are first needed.
	expected  state
	subjects  map[string]bool // that expected has
	deletions map[string]int
}

func newStep(name string) *step {
	return &step{name: name, began: time.Now(), counts: map[string]int{}, events: map[string]bool{}}
}

// now returns the current step and its number. The caller holds mu.
func (r *Run) now() (*step, int) { return r.steps[len(r.steps)-1], len(r.steps) - 1 }

// Step runs do, lets the controllers come to rest, and judges the state.
func (r *Run) Step(name string, do func()) {
	r.mu.Lock()
	_, i := r.now()
	switch {
	case r.clientFor == nil:
		r.fail(misuse("Step was called before New: create the control plane first, with the scenario's T"))
	case r.acting:
		r.fail(misuse("Step was called inside a step"))
	}
	r.mu.Unlock()
	if r.exitIfEnded(); i == 0 {
		r.settle()
	}
	s := r.begin(name)
	before := r.readExternals()
	do()
	r.exitIfEnded()
	outside := r.readExternals() != before

	r.mu.Lock()
	r.acting = false
	s.plain = len(s.actions) > 0 && time.Since(s.began)-s.idled < time.Second && (!outside || s.idled > 0)
	slices.Sort(s.actions)
	if base := r.ref.base; r.behind && (i+1 >= len(base.steps) || !slices.Equal(s.actions, base.steps[i+1].actions)) {
		r.abandon() // the step has acted differently than in the fault-free run
	}
	if r.overtaken != nil && r.firedBefore(overtake, i+1) {
		close(r.overtaken)
		r.overtaken = nil
	}
	r.mu.Unlock()
	r.settle()
}

func (r *Run) firedBefore(class string, step int) bool {
	return slices.ContainsFunc(r.fired, func(f fault) bool { return f.class == class && f.step < step })
}

// begin opens a step and starts the faults that last through it.
func (r *Run) begin(name string) *step {
	r.mu.Lock()
	defer r.mu.Unlock()
	s := newStep(name)
	s.deployed, r.acting = len(r.mains) > 0, true
	r.steps = append(r.steps, s)
	_, i := r.now()
	r.note(entry{text: fmt.Sprintf("step %d: %s", i, name), heading: true})
	select {
	case <-r.interrupt:
	default:
	}
	for _, f := range r.plan.faults {
		if f.step == i && !f.atRequest() && !f.atRest() {
			r.fire(f)
			r.impose(f)
		}
	}
	if h := r.hold; h != nil && h.last == i && h.class != late {
		r.liftAfter(r.holdTime(h.fault, i))
	}
	return s
}

// Idle waits until the controllers are at rest, or until a fault wants the next step.
func (r *Run) Idle() {
	began := time.Now()
	r.rest(0)
	r.mu.Lock()
	defer r.mu.Unlock()
	s, _ := r.now()
	s.idled += time.Since(began)
}

// settle ends the current step: it waits for rest, judges, and applies the faults that happen at rest.
func (r *Run) settle() {
	r.mu.Lock()
	s, i := r.now()
	r.mu.Unlock()
	var least time.Duration // keeps the clocks of runs together, for controllers that act on time
	if len(r.plan.faults) > 0 && i < len(r.ref.base.steps) {
		least = r.ref.base.steps[i].took
	}
	if !r.rest(least) {
		return
	}
	s.took = time.Since(s.began)
	r.mu.Lock()
	s.rested = time.Now()
	r.mu.Unlock()
	switch {
	case r.mode == linger:
		r.sleep(lingerLimit * r.cfg.Quiet)
		r.drain()
		r.failIfWriting(lingerLimit*r.cfg.Quiet/2, 3)
	case r.mode == patient && i > 0:
		r.sleep(graceLimit * r.cfg.Quiet)
		r.drain()
	case r.mode == recheck || r.mode == retry:
		r.provokeUpdates()
	}
	r.judge()
	for _, f := range r.plan.faults {
		if f.step == i && f.atRest() {
			r.disturb(f, s.rest)
			if !r.rest(0) {
				return
			}
			r.judge()
		}
	}
}

// disturb applies a fault to a system at rest.
func (r *Run) disturb(f fault, s *snapshot) {
	r.mu.Lock()
	r.fire(f)
	r.tampered = f.tampers()
	switch f.class {
	case restart, upgrade:
		r.crash()
	case failover:
		r.failOver()
	case podUnready:
		r.impose(f)
	case stale:
		if revision := r.revisionAt(f.target); revision == 0 {
			r.abandon()
		} else {
			r.crash()
			r.impose(f)
			r.hold.revision = revision
		}
	}
	r.mu.Unlock()
	if f.tampers() && !r.tamper(f, s) {
		r.mu.Lock()
		r.abandon()
		r.mu.Unlock()
	}
}

// revisionAt returns the revision before a request ("2:address") or at the end of a step ("2"), or 0.
func (r *Run) revisionAt(target string) int64 {
	number, address, _ := strings.Cut(target, ":")
	i, err := strconv.Atoi(number)
	if err != nil || i < 0 || i >= len(r.steps) {
		return 0
	}
	if address == "" {
		return r.steps[i].revision
	}
	for _, q := range r.steps[i].requests {
		if q.address == address {
			return q.revision
		}
	}
	return 0
}

// rest waits until nothing has changed for Config.Quiet, and the step has lasted for least. It returns false if the next
// step is due before that.
func (r *Run) rest(least time.Duration) bool {
	r.mu.Lock()
	s, i := r.now()
	h := r.hold
	r.mu.Unlock()
	if h != nil && h.last > i {
		r.sleep(r.holdTime(h.fault, i) - time.Since(s.began))
		return false
	}
	began := time.Now()
	const looks = 8 // in each Quiet
	for n := looks + 1; ; n++ {
		// The fraction keeps the check, and the next step, away from the instants at which periodic timers fire.
		if !r.sleep(time.Until(began.Add(time.Duration(n)*r.cfg.Quiet/looks + r.cfg.Quiet/997))) {
			return false
		}
		r.drain()
		r.readExternals()
		r.mu.Lock()
		quiet := !r.starting && !r.electing && (r.hold == nil || r.hold.class == late) && time.Since(r.changedAt) >= r.cfg.Quiet &&
			len(r.changesSince(time.Now().Add(-r.cfg.Quiet), 1)) == 0 && time.Since(s.began)+r.cfg.Quiet/looks/2 >= least
		if quiet {
			r.lift()
			r.behind, r.tampered = false, false
		}
		r.mu.Unlock()
		if quiet {
			return true
		}
		if n >= restLimit*looks {
			r.failIfWriting(restLimit*r.cfg.Quiet/2, 0)
			return true // only objects whose writes are intended keep changing
		}
	}
}

// sleep waits for d. It returns false if the next step is due, and does not return if the run ends.
func (r *Run) sleep(d time.Duration) bool {
	timer := time.NewTimer(d)
	defer timer.Stop()
	defer r.exitIfEnded()
	r.proceed()
	select {
	case <-timer.C:
		return true
	case <-r.interrupt:
		rungroup.Notify(r.interrupt) // until the next step begins
	case <-r.ended:
	}
	return false
}

// drain waits until nothing waits at the gate.
func (r *Run) drain() {
	for range 1000 { // a slow loop may always have something there
		time.Sleep(tick / 2)
		r.mu.Lock()
		busy := len(r.waiters) > 0 || r.nextEvent() != nil
		r.mu.Unlock()
		if !busy {
			return
		}
	}
}

func (r *Run) exitIfEnded() {
	if rungroup.IsClosed(r.ended) {
		runtime.Goexit()
	}
}

// finish is called when the scenario has returned.
func (r *Run) finish() {
	r.mu.Lock()
	_, i := r.now()
	switch {
	case len(r.mains) == 0:
		r.fail(misuse("the scenario has no controllers to test: call Deploy on a control plane that was created with the scenario's T"))
	case i == 0:
		r.fail(misuse("the scenario has no steps: put each action of the test in a Step"))
	case len(r.needed) == 0 && len(r.plan.faults) == 0 && !slices.ContainsFunc(r.steps, func(s *step) bool { return len(s.requests) > 0 }):
		r.fail(misuse("the deployed controller has made no request that Explore can see: " +
			"it must watch something, with the Process.REST or the manager that its function is given, not a client of the control plane"))
	case r.behind:
		r.abandon()
	}
	r.mu.Unlock()
}
