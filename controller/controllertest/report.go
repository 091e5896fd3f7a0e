package controllertest

import (
	"fmt"
	"regexp"
	"runtime"
	"strings"
	"testing"

	"github.com/keelson-dev/keelson/controller/controllertest/internal/explore"
)

// Report is the result of an exploration.
type Report struct {
	Findings     []Finding // those that fail the test, the most harmful first: one for each cause, with its simplest faults
	Runs         int       // the total, including fault-free runs and replays
	Inputs       int       // variations of the samples of a managertest.Operator
	Singles      int       // runs with one fault
	Pairs        int       // runs with two faults
	Inconclusive int       // of those, the runs in which a fault or a step was not possible
	Incomplete   bool      // the search has ended before it had tried all inputs and single faults

	accepted          int // the number of accepted findings
	summary, warnings string
}

// String returns the findings and what was covered.
func (r *Report) String() string {
	var out strings.Builder
	for i, f := range r.Findings {
		fmt.Fprintf(&out, "finding %d of %d: %s\n", i+1, len(r.Findings), f)
	}
	switch {
	case len(r.Findings) > 0:
	case r.accepted > 0:
		out.WriteString("only accepted findings in ")
	default:
		out.WriteString("no findings in ")
	}
	fmt.Fprintf(&out, "%d runs: %s%s", r.Runs, r.summary, r.warnings)
	return out.String()
}

// Finding is a problem and the faults that cause it.
type Finding struct {
	// Check names the check that failed:
	//
	//	state        an object is missing, or differs from the fault-free run after the same step
	//	orphaned     an object is left that the fault-free run does not have, or that was created for a deleted one
	//	deleted      an object that existed at rest was deleted more often than in the fault-free run
	//	finalizer    an object stays terminating
	//	overwritten  a write has discarded another client's label, finalizer or annotation
	//	history      changing an object ends differently from creating it that way
	//	surplus      more objects existed for a while than in the fault-free run
	//	rollout      a pod template was changed without need
	//	regenerated  a generated password was replaced because of a restart or an unrelated edit
	//	no-op        an update that changes nothing is repeated at rest
	//	generation   observedGeneration stays behind, or is reported as ready before it is applied
	//	recreated    a child was created again while its owner was being deleted
	//	readiness    an object is reported as ready while none of its pods is, or as unready because of a restart
	//	unavailable  pods are never created, a Service selects none, or the last ready pod is deleted
	//	rbac         the controller's role does not allow one of its requests
	//	rejected     a write is rejected as invalid and no condition or event says so, or it fails at every reconcile
	//	writes       the controller never comes to rest
	//	errors       a reconcile keeps failing
	//	invariant    an invariant is violated
	//	panic        a reconciler has panicked
	//	scenario     the scenario has failed the test, or the controller has exited
	Check string

	Faults            []string // such as "crash-after@2:create Pod default/web#1"; empty if the problem needs none
	Replay            string   // for Explorer.Replay
	Replayed, Replays int      // the problem occurred again in Replayed of Replays runs

	text, similar string
}

func newFinding(t *testing.T, f *explore.Finding) Finding {
	out := Finding{Check: f.Check, Faults: f.Faults, Replay: f.Replay, Replayed: f.Replayed, Replays: f.Replays}
	out.text = f.Text + replayLine(t, f)
	if f.Replays > 0 {
		out.text += fmt.Sprintf("  reproduced in %d of %d replays\n", f.Replayed, f.Replays)
	}
	const most = 8
	for _, input := range f.Inputs[:min(len(f.Inputs), most)] {
		out.similar += "  also if " + input + "\n"
	}
	if len(f.Inputs) > most {
		out.similar += fmt.Sprintf("  other inputs with a similar result: %d\n", len(f.Inputs)-most)
	}
	for _, related := range f.Related {
		headline, _, _ := strings.Cut(related.Text, "\n")
		out.similar += "  probably with the same cause: " + headline + "\n"
		if related.Replay != f.Replay {
			out.similar += "    " + replayLine(t, related)
		}
	}
	if f.Similar > 0 {
		out.similar += fmt.Sprintf("  other faults with a similar result: %d\n", f.Similar)
	}
	return out
}

func replayLine(t *testing.T, f *explore.Finding) string {
	pattern := "^" + strings.ReplaceAll(regexp.QuoteMeta(t.Name()), "/", "$/^") + "$"
	return "  replay: " + explore.ReplayCommand(runtime.GOOS, f.Replay, pattern) + "\n"
}

// String returns the timeline, the difference in state and the command that replays the finding.
func (f Finding) String() string { return f.text + f.similar }
