package controllertest

import (
	"cmp"
	"fmt"
	"os"
	"regexp"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/keelson-dev/keelson/controller/controllertest/internal/explore"
)

// Explore looks for bugs in a controller. It runs a scenario without faults, then once for each crash, error, stale cache
// and missed event that can be placed in it, and fails the test if a run ends differently.
//
//	controllertest.Explore(t, func(t *controllertest.T) {
//		cp := controllertest.New(t)
//		cp.Deploy(func(m *controller.Manager) error { return greeter.New(m, greeter.Config{}) })
//		t.Step("create", func() { cp.Apply(manifest) })
//		t.Step("delete", func() { controllertest.Delete(cp, greeter.Type, "default", "hello") })
//	})
//
// The scenario may use managertest.New instead, for a controller-runtime manager. Each run has its own testing/synctest
// bubble, so Explore must be called outside one. Runs are sequential and must share no state.
//
// Explore is Explorer{}.Explore.
func Explore(t *testing.T, scenario func(t *T)) {
	t.Helper()
	Explorer{}.Explore(t, scenario)
}

// Explorer configures an exploration. The zero value is valid.
//
// The fault classes are:
//
//	error         a request or external call fails
//	outage        it fails for 20 seconds
//	lost-reply    it succeeds, but the controller gets a timeout
//	conflict      another client annotates the object just before a write
//	crash-before  the controller crashes before a write or call, and restarts
//	crash-after   the same, after it
//	crash-long    the same, and the next step happens before the restart
//	delay         a request or call takes two seconds, in a step in which several are made concurrently
//	overtake      the next step happens just before a write or call
//	restart       the controller restarts while it is at rest
//	stale         it restarts with caches that show an earlier state for two seconds; direct reads are current
//	down          it is down during one to three steps
//	late          its requests are served before its watch events are delivered
//	lag           the watch events of one kind are delivered two seconds late
//	missed        the events of one kind or of all are dropped during one to three steps; then informers list again
//	slow-cluster  the garbage collector and other controllers pause during one or two steps
//	delete-owned  an object that the controller has created with an owner is deleted
//	change-owned  the controller's last update of a field of such an object is reverted
//
// Requests for Leases and Events meet no faults, and those objects are not compared.
type Explorer struct {
	// Seed determines generated names, UIDs, the order of concurrent requests and the choice of pairs.
	Seed uint64

	// Pairs is how many runs with two faults are made if no single fault finds anything. 0 means 100; negative means none.
	Pairs int

	// Replays is how often each finding is repeated to measure how reliably it replays. 0 means 10; negative means never.
	Replays int

	// Quiet is how long, in virtual time, nothing must change for a step to be over. 0 means a minute. A wrong state has 20
	// times as long to heal, and one fault-free run waits 60 times as long after each step to find slow loops.
	Quiet time.Duration

	// Only lists the fault classes to try; empty means all. Skip lists those to leave out.
	Only, Skip []string

	// Replay is the Replay of a Finding. If it is set, only that run is made after the fault-free ones, and its logs go to
	// the test's log. Empty means the environment variable KEELSON_REPLAY.
	Replay string
}

// Explore explores a scenario and fails the test if there are findings. Progress and coverage go to the test's log.
func (e Explorer) Explore(t *testing.T, scenario func(t *T)) {
	t.Helper()
	if report := e.Search(t, scenario); len(report.Findings) > 0 {
		t.Error(report)
	} else {
		t.Log(report)
	}
}

// Search is like Explore, but returns the findings. It fails the test only if the Explorer or the scenario is not valid.
func (e Explorer) Search(t *testing.T, scenario func(t *T)) *Report {
	t.Helper()
	e.Replay = cmp.Or(e.Replay, os.Getenv("KEELSON_REPLAY"))
	result, err := explore.Search(t, explore.Config(e), func(t testing.TB) { scenario(&T{t, explore.From(t)}) })
	if err != nil {
		t.Fatalf("controllertest: Explore: %v", err)
	}
	report := &Report{Runs: result.Runs, Singles: result.Singles, Pairs: result.Pairs, Inconclusive: result.Inconclusive, summary: result.Summary}
	pattern := "^" + strings.ReplaceAll(regexp.QuoteMeta(t.Name()), "/", "$/^") + "$"
	for _, f := range result.Findings {
		text := f.Text + "  replay: " + explore.ReplayCommand(runtime.GOOS, f.Replay, pattern) + "\n"
		if f.Replays > 0 {
			text += fmt.Sprintf("  reproduced in %d of %d replays\n", f.Replayed, f.Replays)
		}
		if f.Similar > 0 {
			text += fmt.Sprintf("  other faults with a similar result: %d\n", f.Similar)
		}
		report.Findings = append(report.Findings, Finding{f.Check, f.Faults, f.Replay, f.Replayed, f.Replays, text})
	}
	return report
}

// Report is the result of an exploration.
type Report struct {
	Findings     []Finding // one for each kind of problem, with the simplest faults that cause it
	Runs         int       // in all, including fault-free runs and replays
	Singles      int       // runs with one fault
	Pairs        int       // runs with two faults
	Inconclusive int       // of those, the runs in which a fault or a step was not possible

	summary string
}

// String returns the findings and what was covered.
func (r *Report) String() string {
	var out strings.Builder
	for i, f := range r.Findings {
		fmt.Fprintf(&out, "finding %d of %d: %s\n", i+1, len(r.Findings), f)
	}
	if len(r.Findings) == 0 {
		out.WriteString("no findings in ")
	}
	fmt.Fprintf(&out, "%d runs: %s", r.Runs, r.summary)
	return out.String()
}

// Finding is a problem and the faults that cause it.
type Finding struct {
	// Check says what is wrong:
	//
	//	state        an object is missing, or differs from the fault-free run after the same step
	//	orphaned     an object is left that the fault-free run does not have, or that was created for a deleted one
	//	deleted      an object that existed at rest was deleted more often than in the fault-free run
	//	finalizer    an object stays terminating
	//	overwritten  a write has discarded another client's change to an object of the test
	//	writes       the controller never comes to rest
	//	errors       a reconcile keeps failing
	//	invariant    an invariant is violated
	//	panic        a reconciler has panicked
	//	scenario     the scenario has failed the test, or the controller has exited
	Check string

	Faults            []string // such as "crash-after@2:create Pod default/web#1"; empty if the problem needs none
	Replay            string   // for Explorer.Replay
	Replayed, Replays int      // the problem occurred again in Replayed of Replays runs

	text string
}

// String returns the timeline, the difference in state and the command that replays the finding.
func (f Finding) String() string { return f.text }

// T is the test of one run of a scenario. Pass it to [New] and to assertions: its failures become findings.
type T struct {
	testing.TB
	run *explore.Run
}

// Step runs do, which is one action of a user, waits until nothing changes any more, and compares the state with that of the
// fault-free run.
//
// Some faults start a step before the controller has reacted to the previous one. If the step, or an assertion before it,
// then fails or writes other objects, the run is inconclusive. Put assertions after the last step to avoid that.
func (t *T) Step(name string, do func()) { t.run.Step(name, do) }

// Call runs do, which is a call of the controller to an external system, and makes it a place for faults: Call may return an
// error without running do or after running it, and the controller may crash before or after it. Use it in the methods of a
// fake. The name identifies the call across runs, such as "create bucket photos". Calls from the scenario meet no faults.
func (t *T) Call(name string, do func() error) error { return t.run.Call(name, do) }

// External adds the state of an external system to what is judged. state returns a value that encoding/json can encode.
// Each entry of a map or slice is treated as an object of the kind name, and any other value as one object. Serial numbers
// at the end of keys that are not derived from an object's name, as in vm-7, are ignored. Leave out logs and call counters.
func (t *T) External(name string, state func() any) { t.run.External(name, state) }

// Invariant adds a condition that must always hold. check is called after each write and external call of the controller,
// and after each batch of writes by others; it may read through the control plane's client. It is not called while the
// controller repairs an owned object that a fault has deleted or changed.
func (t *T) Invariant(name string, check func() error) { t.run.Invariant(name, check) }

// Ignore marks differences as intended. object is a kind, or a name as reports print it, with asterisks as wildcards. Each
// aspect is the path of a field, which includes the fields below it, or the Check of a [Finding] about an object. Without
// aspects, the objects are not judged at all.
//
//	t.Ignore("Widget", "status.retries")
//	t.Ignore("PersistentVolumeClaim default/data-*", "orphaned")
//
// Generated names, UIDs, timestamps, the order of lists, the reasons and messages of conditions, and values that differ
// between fault-free runs are always ignored.
func (t *T) Ignore(object string, aspects ...string) { t.run.Ignore(object, aspects...) }
