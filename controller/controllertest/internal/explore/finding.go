package explore

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"
)

// Finding is the simplest of the runs that show one problem.
type Finding struct {
	Check             string
	Faults            []string
	Replay            string
	Replayed, Replays int
	Similar           int      // other faults with the same problem
	Inputs            []string // other inputs with the same problem
	Text              string   // its first line is the headline
}

// evidence is a run that has problems.
type evidence struct {
	run      *Run
	problems []problem
	input    string               // what is unusual about the run's input, as a clause; empty if nothing is
	topic    string               // tells findings apart whose problems have the same signature
	check    func(*Run) []problem // finds the problems in a repetition; nil means that they end the run
}

func (e evidence) signature() string { return e.problems[0].signature() + " " + e.topic }

// known reports whether the problem has been reported already, and counts it if so.
func (s *search) known(e evidence) bool {
	f := s.found[e.signature()]
	switch {
	case f == nil:
		return false
	case len(e.run.plan.faults) > 0:
		f.Similar++
	case e.input == "" || !strings.Contains(f.Replay, ";input="): // it happens with any input
	case !strings.Contains(f.Text, e.input) && !slices.Contains(f.Inputs, e.input):
		f.Inputs = append(f.Inputs, e.input)
	}
	return true
}

// report adds a finding, unless it is known, and measures how often a repetition reproduces it.
func (s *search) report(e evidence) {
	s.t.Helper()
	if len(e.problems) == 0 || s.err != nil || s.known(e) {
		return
	}
	f := &Finding{Check: e.problems[0].check, Replay: e.run.plan.String(), Text: e.explain()}
	for _, fault := range e.faults() {
		f.Faults = append(f.Faults, fault.String())
	}
	// A controller may choose at random, for example which pod to delete. A difference that a fault causes occurs again.
	mayBeChance := len(f.Faults) > 0 && f.Check == checkState && e.problems[0].aspect != ""
	end := s.budget.share(replayShare)
	affordable := func() bool { return s.cfg.Budget <= 0 || time.Now().Add(e.run.took).Before(end) }
	for f.Replays < s.cfg.Replays && !s.stopped() && (affordable() || mayBeChance && f.Replayed == 0 && f.Replays < 2) {
		s.repeat(e, f)
	}
	if mayBeChance && f.Replayed == 0 && f.Replays > 0 {
		p := e.problems[0]
		s.doubts = append(s.doubts, fmt.Sprintf("seen once with %s, but in no replay: %s: %s", f.Replay, p.object, p.text))
		return
	}
	s.found[e.signature()] = f
	s.Findings = append(s.Findings, f)
	s.announce(f)
}

// repeat replays a finding once.
func (s *search) repeat(e evidence, f *Finding) {
	again := e.run.trial
	again.deadline = s.budget.end
	r := s.execute(again)
	if r.overdue.Load() {
		return
	}
	problems := r.problems
	if e.check != nil && (r.finished() || f.Check == checkRBAC || f.Check == checkDeleted) {
		problems = e.check(r)
	}
	f.Replays++
	if slices.ContainsFunc(problems, func(p problem) bool { return p.signature() == e.problems[0].signature() }) {
		f.Replayed++
	}
}

// reportEach reports the problems of each check as a finding of their own.
func (s *search) reportEach(e evidence) {
	s.t.Helper()
	for _, e.problems = range byCheck(e.problems) {
		s.report(e)
	}
}

// faults returns the faults that have affected the run. A failover does so before it happens, through the second replica.
func (e evidence) faults() []fault {
	if e.run.standby != nil {
		return e.run.plan.faults
	}
	return e.run.fired
}

// generatedKey matches the end of a path that only a generated value has.
var generatedKey = regexp.MustCompile(`(?i)[.[]vary[_-]?[a-d]\b.*`)

// explain returns the text of the finding.
func (e evidence) explain() string {
	var out strings.Builder
	var faults []string
	for _, f := range e.faults() {
		faults = append(faults, f.describe())
	}
	first := e.problems[0]
	if cause := cmp.Or(e.input, strings.Join(faults, ", and then ")); cause == "" {
		fmt.Fprintf(&out, "%s, even without faults\n", headline(first.check))
	} else {
		fmt.Fprintf(&out, "%s if %s\n", headline(first.check), cause)
	}
	for _, line := range e.run.history(e.problems) {
		fmt.Fprintf(&out, "  %s\n", line)
	}
	out.WriteString("  result:\n")
	const most = 8
	for i, p := range e.problems {
		if i == most {
			fmt.Fprintf(&out, "      ... %d more\n", len(e.problems)-most)
			break
		}
		text := strings.TrimPrefix(p.object+": "+strings.TrimSpace(p.text), ": ")
		fmt.Fprintf(&out, "      %s\n", strings.ReplaceAll(shorten(text, 4000), "\n", "\n      "))
	}
	if e.run.fresh {
		out.WriteString("  the informers asked for current data, so this needs a client-go informer that falls back from watch-list,\n" +
			"  and a cluster with several API servers; or a replica whose cache lags when it becomes the leader\n")
	}
	condition := "if this is intended"
	if len(faults) > 0 && (first.check == checkState || first.check == checkOrphaned) {
		condition = "either run may be the wrong one; if both are right"
	}
	if first.object != "" && first.check != checkInvariant {
		first.aspect = generatedKey.ReplaceAllString(first.aspect, "")
		if first.check == checkNoOp && len(e.problems) > 1 {
			first.object = "*"
		}
		fmt.Fprintf(&out, "  %s: t.Ignore(%s)\n", condition, strings.TrimSuffix(fmt.Sprintf("%q, %q", first.object, first.aspect), `, ""`))
	}
	return e.run.script.abbreviate(out.String())
}
