package explore

import (
	"context"
	"errors"
	"fmt"
	"runtime/debug"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	rbacv1 "k8s.io/api/rbac/v1"
	"k8s.io/apimachinery/pkg/runtime/schema"

	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller/controllertest/internal/role"
	"github.com/keelson-dev/keelson/internal/collection/syncmap"
	"github.com/keelson-dev/keelson/internal/rungroup"
)

// trial specifies how to execute a run.
type trial struct {
	plan     plan
	ref      *reference
	script   *script // the steps of a derived scenario
	variant  int     // of a fault-free run: above 0, it has another seed, another clock and other revisions
	mode     mode
	logging  bool
	deadline time.Time // in real time; zero means that of the test
}

// mode selects what a run does after each step, apart from its faults.
type mode int

const (
	ordinary mode = iota
	linger        // it waits long, for slow loops to show
	patient       // it waits as long as a wrong state may take to heal
	recheck       // it restarts the controller if that has made an update without a change
	retry         // it restarts the controller if a write has been rejected
	control       // it is compared with the reference, although it has no faults
)

// Run is one execution of a scenario. Its methods are safe for concurrent use, except Step and Idle, which belong to the
// scenario's goroutine.
type Run struct {
	trial
	cfg     Config
	shared  *syncmap.Map                  // by all runs of a search
	ungated bool                          // requests and events do not wait for the driver
	written map[schema.GroupResource]bool // by anyone, in earlier runs; nil in the first

	omitted  syncmap.Map  // the resources for which Uses has returned false
	overdue  atomic.Bool  // the deadline has passed
	progress atomic.Int64 // for the watchdog, like bubble
	bubble   atomic.Value

	took time.Duration // in real time; set when it has ended

	ctx       context.Context
	clientFor func(authn.User) client.Client // set by Attach
	wake      chan struct{}                  // of the driver
	interrupt chan struct{}                  // ends the wait for rest, because the next step is due
	ended     chan struct{}                  // closed when the outcome is known

	mu           sync.Mutex
	began        time.Time
	steps        []*step
	problems     []problem // the outcome; empty if all is well
	inconclusive bool
	timeline     []entry
	cleanups     []func()
	own          map[string]bool // goroutines of the test: their calls are not the controller's

	// What the scenario has declared.
	mains      []func(context.Context, *Process) error
	previous   []func(context.Context, *Process) error // the version before an upgrade
	role       *role.Role
	samples    *samples
	served     *kind.Set // with samples
	remarks    []string
	invariants []invariant
	externals  []external
	ignores    []ignore

	// The gate and the faults.
	process   *Process
	standby   *Process  // the replica that waits for a failover
	starting  bool      // a restart is in progress
	startedAt time.Time // of the latest process
	exits     int
	waiters   []*waiter
	streams   []*stream
	fired     []fault
	hold      *hold
	outages   map[string]time.Time // until when, by request without its occurrence
	relistAt  time.Time
	overtaken chan struct{} // closed when the next step has acted
	behind    bool          // the controllers have not had the time to react to everything
	skipped   bool          // they may never have seen some state
	tampered  bool          // since the last rest
	unchecked bool          // something was written since the invariants were checked
	acting    bool          // the function of a step runs

	// The surroundings.
	electing     bool // the standby has yet to acquire the Lease
	unready      podSet
	marked       []*object          // by a step with a childMark
	held         map[string]heldPod // by UID
	labeledInput bool               // the fault foreignLabel has changed an object of the test

	// What has happened.
	needed     map[role.Permission]bool // by the requests of the process
	chosen     map[string]bool          // addresses and ports that the test has specified
	renewals   int                      // writes of Leases by the process
	reconciles int                      // that the process has logged
	rejected   error                    // why the API server has not accepted a step of the script
	fresh      bool                     // the fault stale has affected a read that asked for current data
	revision   int64
	changes    int    // writes of the process that changed something
	latest     *write // of those
	kinds      map[schema.GroupResource]*kind.Kind
	touched    map[schema.GroupResource]bool // by writes, including rejected ones and dry runs
	creating   map[string]*write             // by UID: admitted, and not yet among the births
	births     map[string]*birth             // by UID
	generated  map[string]string             // generated names, with their prefixes
	outside    map[id]*object                // the external state
	changedAt  time.Time                     // of the external state, or of the process
	failing    map[string]error              // by reconciler and key
	rate       rate
	trees      map[kind.Instance]map[string]any
}

type runKey struct{}

// From returns the run that a test belongs to, or nil.
func From(t testing.TB) *Run {
	r, _ := t.Context().Value(runKey{}).(*Run)
	return r
}

// Variant returns a small number that differs between the fault-free runs, or 0 if ctx does not belong to a run. Simulated parts of the
// cluster add it to what they allocate, so that values derived from that are seen to vary.
func Variant(ctx context.Context) int {
	if r, ok := ctx.Value(runKey{}).(*Run); ok {
		return r.variant
	}
	return 0
}

// Seed returns the seed of the run.
func (r *Run) Seed() uint64 { return r.plan.seed + uint64(r.variant) }

// Replaying reports whether the user has asked for this run alone, and wants its logs.
func (r *Run) Replaying() bool { return r.logging }

// Uses reports whether the scenario may write objects of a resource. A run that proves this wrong is repeated.
func (r *Run) Uses(resource schema.GroupResource) bool {
	if r.written == nil || r.written[resource] {
		return true
	}
	r.omitted.Store(resource, true)
	return false
}

// Use notes that the scenario depends on a resource in another way than by writing it.
func (r *Run) Use(resource schema.GroupResource) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.touched[resource] = true
}

// DefaultRoles stands for the default RBAC roles and bindings in calls of Uses and Use.
func DefaultRoles() schema.GroupResource { return schema.GroupResource{Resource: "default roles"} }

// DefaultRegistrations likewise stands for the default FlowSchemas and priority levels, and the APIServices of built-in groups.
func DefaultRegistrations() schema.GroupResource {
	return schema.GroupResource{Resource: "default registrations"}
}

// useCostly notes that the test or the process accesses a kind whose objects a control plane may leave out or abridge. The caller holds mu.
func (r *Run) useCostly(k *kind.Kind) {
	switch k.Group {
	case rbacv1.GroupName:
		r.touched[DefaultRoles()] = true
	case "flowcontrol.apiserver.k8s.io", "apiregistration.k8s.io":
		r.touched[DefaultRegistrations()] = true
	case definitions().Group:
		r.touched[definitions()] = true
	}
}

func definitions() schema.GroupResource {
	return schema.GroupResource{Group: "apiextensions.k8s.io", Resource: "customresourcedefinitions"}
}

// Remark adds lines to the log of a test, or to the summary of the search that it belongs to.
func Remark(t testing.TB, lines ...string) {
	t.Helper()
	for _, line := range lines {
		t.Log(line)
	}
	if r := From(t); r != nil {
		r.mu.Lock()
		defer r.mu.Unlock()
		r.remarks = append(r.remarks, lines...)
	}
}

// Misuse ends the search with an error, because the scenario is not valid. It does not return.
func (r *Run) Misuse(err error) {
	defer r.exitIfEnded()
	time.Sleep(r.untilSynced())
	r.mu.Lock()
	defer r.mu.Unlock()
	r.fail(misuse(err.Error()))
}

// finished reports whether a run that has ended has completed all its steps.
func (r *Run) finished() bool { return len(r.problems) == 0 && !r.inconclusive }

// Shared returns a map that all runs of the search share, for values that are costly to prepare.
func (r *Run) Shared() *syncmap.Map { return r.shared }

// Attach tells the run that its control plane is ready. The control plane must have the run's Plugin.
func (r *Run) Attach(clientFor func(authn.User) client.Client) error {
	if r.variant > 0 { // so that stored resource versions are seen to vary
		c := client.For(clientFor(authn.System(intruder)), kind.ConfigMap)
		cm := kind.ConfigMap.New()
		cm.Namespace, cm.Name = "kube-system", "explore"
		if _, err := c.Create(r.ctx, cm); err == nil {
			if err := c.Delete(r.ctx, cm.Namespace, cm.Name); err != nil {
				return err
			}
		}
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.clientFor != nil {
		return errors.New("the scenario has a control plane already: want one")
	}
	r.clientFor = clientFor
	return nil
}

// execute runs the scenario. It is the main goroutine of the bubble.
func (r *Run) execute(t *testing.T, scenario func(testing.TB)) {
	r.bubble.Store(bubbleID())
	time.Sleep(time.Duration(r.variant) * 24 * time.Hour)
	ctx, cancel := context.WithCancel(context.WithValue(context.Background(), runKey{}, r))
	r.ctx = context.WithoutCancel(ctx)
	r.wake, r.interrupt, r.ended = make(chan struct{}, 1), make(chan struct{}, 1), make(chan struct{})
	r.began = time.Now()
	r.steps = []*step{newStep("start")}
	r.own, r.outages, r.failing = map[string]bool{}, map[string]time.Time{}, map[string]error{}
	r.creating = map[string]*write{}
	r.kinds, r.births, r.generated = map[schema.GroupResource]*kind.Kind{}, map[string]*birth{}, map[string]string{}
	r.needed, r.held, r.chosen = map[role.Permission]bool{}, map[string]heldPod{}, map[string]bool{}
	r.trees, r.touched = map[kind.Instance]map[string]any{}, map[schema.GroupResource]bool{}

	var driver sync.WaitGroup
	driver.Go(r.drive)
	r.asTest(func() {
		scenario(&recorder{TB: t, run: r, ctx: ctx})
		r.finish()
	})
	r.mu.Lock()
	r.end()
	processes := []*Process{r.process, r.standby}
	r.mu.Unlock()
	driver.Wait()
	for _, p := range processes {
		if p != nil {
			p.wait()
		}
	}
	time.Sleep(time.Second) // client-go prints each of its last Events that it cannot send
	cancel()
	for {
		r.mu.Lock()
		cleanups := r.cleanups
		r.cleanups = nil
		r.mu.Unlock()
		if len(cleanups) == 0 {
			return
		}
		for _, f := range slices.Backward(cleanups) {
			r.asTest(f)
		}
	}
}

// release drops the references to the cluster and the processes of a run that has ended. A search keeps some runs for comparisons.
func (r *Run) release() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.clientFor, r.served, r.invariants, r.streams, r.waiters, r.process = nil, nil, nil, nil, nil, nil
	clear(r.mains)
	clear(r.previous)
	clear(r.trees)
}

// asTest runs a function of the test in a goroutine of its own, which Fatal may end, and waits for it.
func (r *Run) asTest(f func()) {
	done := make(chan struct{})
	go func() {
		defer close(done)
		defer func() {
			if p := recover(); p != nil {
				r.testFailed(trimStack(fmt.Sprintf("panic: %v\n%s", p, debug.Stack())))
			}
		}()
		id := goroutineID()
		r.mu.Lock()
		r.own[id] = true
		r.mu.Unlock()
		f()
	}()
	<-done
}

// testFailed records a failure of the test's own code. A step that needs what the controller has not had the time to do
// proves nothing, and neither does one that did not expect another client.
func (r *Run) testFailed(text string) {
	if wait := r.untilSynced(); wait == syncTime { // right after Deploy
		time.Sleep(wait)
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.behind || r.hasFired(foreignLabel, foreignFinalizer) {
		r.abandon()
		return
	}
	r.touched[DefaultRoles()], r.touched[DefaultRegistrations()], r.touched[definitions()] = true, true, true // the test may have read them
	r.fail(problem{check: checkScenario, text: text})
}

// fail ends the run with problems, unless it has an outcome. The caller holds mu.
func (r *Run) fail(problems ...problem) {
	if r.runsPrevious() && problems[0].check != checkMisuse { // the bugs of that version are of no interest
		r.inconclusive = true
	}
	if r.finished() {
		r.problems = problems
	}
	r.end()
}

// abandon ends the run without a verdict. The caller holds mu.
func (r *Run) abandon() {
	r.inconclusive = len(r.problems) == 0
	r.end()
}

// end stops the process and lifts the faults. The caller holds mu.
func (r *Run) end() {
	if !rungroup.IsClosed(r.ended) {
		close(r.ended)
		r.kill()
		r.standby.kill()
		r.lift()
	}
}
