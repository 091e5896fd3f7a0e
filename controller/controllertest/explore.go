package controllertest

import (
	"cmp"
	"fmt"
	"os"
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
// bubble, so Explore must be called outside one. Runs are sequential and must share no state. During a search, the
// process's KUBECONFIG names nothing that can be loaded, so that a controller cannot reach the user's cluster by mistake.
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
// These classes change the controller's surroundings, and are not paired with other faults. Other clients act at rest, and between the
// controller's read and its write:
//
//	pod-slow           the pods that start in a step take three minutes to become ready
//	pod-unready        all pods of the controller's objects are unready for three minutes
//	pod-replaced       a pod of a workload is deleted, and its successor has another IP
//	foreign-label      another client labels an object of the test; a child only if Only names this class, or for an Operator
//	foreign-finalizer  another client adds a finalizer, and removes it 20 seconds after the deletion
//	failover           a second replica runs, and the leader crashes; this needs leader election
//	upgrade            the version of DeployPrevious runs until the end of a step
//
// No faults are injected into requests for Leases and Events, and those objects are not compared. In a cluster, the fault stale requires
// several API servers and an informer that lists with resourceVersion=0, as client-go does without watch-list.
type Explorer struct {
	// Seed determines generated names, UIDs, the order of concurrent requests and the choice of pairs.
	Seed uint64

	// Pairs is the number of runs with two faults, which are tried if no single fault finds anything, or if Accepted is set. 0 means 100;
	// negative means none. The search begins with pairs whose second fault hits the recovery from the first.
	Pairs int

	// Replays is how often each finding is repeated to measure how reliably it replays. 0 means 10, or 3 with Runs; negative means
	// never. With a Budget, the replays of a finding get about a fiftieth of the remaining time.
	Replays int

	// Quiet is how long, in virtual time, nothing must change for a step to be over. 0 means a minute. A wrong state has 20
	// times as long to heal, and one fault-free run waits 60 times as long after each step to find slow loops.
	Quiet time.Duration

	// Only lists the fault classes to try; empty means all. Skip lists those to leave out.
	Only, Skip []string

	// Replay is the Replay of a Finding. If it is set, only that run is executed after the fault-free ones, and its logs go to
	// the test's log. Empty means the environment variable KEELSON_REPLAY.
	Replay string

	// Budget limits the real time of the search, apart from its first three runs. 0 or less means no limit. A search also ends shortly
	// before the deadline of go test -timeout. Classes take turns, so a partial search has tried some faults of each.
	Budget time.Duration

	// Shards splits the faults and inputs into parts for separate processes, and Shard, from 0 to Shards-1, selects one. 0 means one part.
	Shard, Shards int

	// Runs limits the number of runs, so that coverage does not depend on the machine's speed. The case in progress is finished, and the
	// replays of findings do not count. 0 or less means no limit. If Budget is 0, time is only a guard: the search ends when it has used
	// half of what was left of go test -timeout.
	Runs int

	// Accepted is the path of a file of accepted findings, which do not fail the test. With the environment variable KEELSON_ACCEPT=1,
	// the search writes its findings there, and removes those that no longer occur. A file that does not exist accepts nothing. Each
	// test needs its own file. Empty means that there is no such file.
	//
	// Once the file exists, a new finding fails the test only if it occurs in each of 20 replays, or if Replays is negative. Otherwise
	// it is printed. Those replays may exceed Budget. An update exceeds Budget, Runs and Pairs, to cover what later searches may reach.
	Accepted string
}

// Explore explores a scenario and fails the test if there are findings that are not accepted. It prints the headline of each as soon as it
// is found. The findings, with the most harmful first, and the coverage go to the test's log.
//
// If the test passes, warnings such as that the search is incomplete go to standard output. go test shows that if it is run in the
// package's directory without package arguments, or with -v.
func (e Explorer) Explore(t *testing.T, scenario func(t *T)) {
	t.Helper()
	report := e.search(t, scenario, func(text string) {
		t.Fail()
		if testing.Verbose() {
			fmt.Fprint(t.Output(), text)
		} else { // the test's log is printed only if the test ends
			fmt.Printf("%s: %s", t.Name(), text)
		}
	})
	fmt.Fprintln(t.Output(), report)
	if report.warnings != "" && !t.Failed() && !testing.Verbose() {
		fmt.Printf("%s:%s\n", t.Name(), report.warnings)
	}
}

// Search is like Explore, but returns the findings. It fails the test only if the Explorer or the scenario is not valid.
func (e Explorer) Search(t *testing.T, scenario func(t *T)) *Report {
	t.Helper()
	return e.search(t, scenario, func(text string) { fmt.Fprint(t.Output(), text) })
}

func (e Explorer) search(t *testing.T, scenario func(t *T), announce func(text string)) *Report {
	t.Helper()
	e.Replay = cmp.Or(e.Replay, os.Getenv("KEELSON_REPLAY"))
	result, err := explore.Search(t, explore.Config(e), func(t testing.TB) { scenario(&T{t, explore.From(t)}) }, func(f *explore.Finding) {
		headline, _, _ := strings.Cut(f.Text, "\n")
		announce("found: " + headline + "\n" + replayLine(t, f))
	})
	if err != nil {
		t.Fatalf("controllertest: Explore: %v", err)
	}
	report := &Report{
		Runs: result.Runs, Inputs: result.Inputs, Singles: result.Singles, Pairs: result.Pairs, Inconclusive: result.Inconclusive,
		Incomplete: result.Incomplete, accepted: result.Accepted, summary: result.Summary,
	}
	for _, f := range result.Findings {
		report.Findings = append(report.Findings, newFinding(t, f))
	}
	for _, f := range result.Advisories {
		report.warnings += "\nthis does not fail the test: " + strings.TrimSuffix(newFinding(t, f).String(), "\n")
	}
	for _, notice := range result.Notices {
		report.warnings += "\n" + notice
	}
	return report
}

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

// Call runs do, which is a call of the controller to an external system, and makes it a fault injection point: Call may return an
// error without running do or after running it, and the controller may crash before or after it. Use it in the methods of a
// fake. The name identifies the call across runs, such as "create bucket photos". No faults are injected into calls from the scenario.
func (t *T) Call(name string, do func() error) error { return t.run.Call(name, do) }

// External adds the state of an external system to the state that is checked. state returns a value that encoding/json can encode.
// Each entry of a map or slice is treated as an object of the kind name, and any other value as one object. Serial numbers
// at the end of keys that are not derived from an object's name, as in vm-7, are ignored. Leave out logs and call counters.
func (t *T) External(name string, state func() any) { t.run.External(name, state) }

// Invariant adds a condition that must always hold. check is called after each write and external call of the controller,
// and after each batch of writes by others; it may read through the control plane's client. It is not called while the
// controller repairs an owned object that a fault has deleted or changed.
func (t *T) Invariant(name string, check func() error) { t.run.Invariant(name, check) }

// RBAC checks the controller's requests against the Roles and ClusterRoles in files and directories. If those have bindings, only the
// bound roles count. A Role without a namespace applies in each namespace. Leases are not checked.
//
// A request that the roles do not allow is a finding, and so is granting a permission that they lack. The request is still served. The
// report also lists the permissions that no run has used.
func (t *T) RBAC(paths ...string) { t.run.RBAC(paths) }

// Ignore marks differences as intended. object is a kind, or a name as reports print it, with asterisks as wildcards. Each
// aspect is the path of a field, which includes the fields below it, or the Check of a [Finding] about an object. Without
// aspects, the objects are not checked at all.
//
//	t.Ignore("Widget", "status.retries")
//	t.Ignore("PersistentVolumeClaim default/data-*", "orphaned")
//
// Generated names, UIDs, allocated IPs and node ports, timestamps, the order of lists, the reasons and messages of conditions,
// and values that differ between fault-free runs are always ignored. Copies of such a value, like a password in a Secret and in a
// database, must still agree.
//
// The check no-op accepts server-side applies and unchanged statuses. A controller that replaces all labels of its children on purpose
// needs Ignore.
func (t *T) Ignore(object string, aspects ...string) { t.run.Ignore(object, aspects...) }
