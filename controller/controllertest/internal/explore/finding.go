package explore

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strings"
)

// Finding is the simplest of the runs that show one problem.
type Finding struct {
	Check             string
	Faults            []string
	Replay            string
	Replayed, Replays int
	Similar           int        // other faults with the same problem
	Inputs            []string   // other inputs with the same problem
	Related           []*Finding // other problems that probably have the same cause
	Text              string     // its first line is the headline

	standing standing
	damage   int
	request  string    // at which its only fault happens, if any
	trigger  string    // the edited field or other input that it depends on, if any
	shown    []problem // of its own run
	problems []problem // of all its cases
	entries  []string  // that accept all its cases
}

// evidence is a run that has problems.
type evidence struct {
	run      *Run
	problems []problem
	input    string               // what is unusual about the run's input, as a clause; empty if nothing is
	topic    string               // distinguishes findings whose problems have the same signature
	check    func(*Run) []problem // finds the problems in a repetition; nil means that they end the run
}

func (e evidence) signature() string { return e.problems[0].signature() + " " + e.topic }

// known reports whether the problem has been reported already, and counts it if so. A case that fails the test is not part of a finding
// that does not.
func (s *search) known(e evidence) bool {
	f := s.found[e.signature()]
	if f == nil {
		return false
	}
	entries := e.entries(true)
	if s.hasOccurred(e.entries(false)) { // it needs no cause
		entries = nil
	}
	if len(entries) > 0 && f.standing != failing && s.standingOf(e) == failing {
		return false
	}
	s.add(f, e, entries)
	switch {
	case len(e.run.plan.faults) > 0:
		f.Similar++
	case e.input == "" || !strings.Contains(f.Replay, ";input="): // it happens with any input
	case !strings.Contains(f.Text, e.input) && !slices.Contains(f.Inputs, e.input):
		f.Inputs = append(f.Inputs, e.input)
	}
	return true
}

// add makes the evidence a case of a finding.
func (s *search) add(f *Finding, e evidence, entries []string) {
	problems := slices.Clone(e.problems)
	for i := range problems {
		problems[i].object = e.run.script.abbreviate(problems[i].object)
	}
	f.add(problems, entries)
	if len(entries) > 0 {
		s.accepted.note(e)
	}
	for _, entry := range entries {
		s.occurred[entry] = true
	}
}

func (s *search) hasOccurred(entries []string) bool {
	return !slices.ContainsFunc(entries, func(entry string) bool { return !s.occurred[entry] })
}

// absorb adds the problems of a batch to the finding that has their entries, so that its calls of Ignore cover them. It reports false if
// they are new, or if it takes a run of each edit to tell.
func (s *search) absorb(e evidence) bool {
	entries := e.entries(false)
	if !s.hasOccurred(entries) && !e.dependsOnField() {
		entries = e.entries(true)
	}
	if !s.hasOccurred(entries) {
		return false
	}
	i := slices.IndexFunc(s.Findings, func(f *Finding) bool { return slices.Contains(f.entries, entries[0]) })
	s.add(s.Findings[i], e, nil)
	return true
}

// report adds a finding, unless it is known, and measures how often a repetition reproduces it.
func (s *search) report(e evidence) {
	s.t.Helper()
	if len(e.problems) == 0 || s.err != nil || s.known(e) {
		return
	}
	f := &Finding{
		Check: e.problems[0].check, Replay: e.run.plan.String(), Text: e.explain(),
		standing: s.standingOf(e), damage: e.problems[0].damage(), trigger: e.trigger(), shown: e.problems,
	}
	if faults := e.faults(); len(faults) == 1 && faults[0].atRequest() {
		f.request = fmt.Sprint(faults[0].step, faults[0].target)
	}
	for _, fault := range e.faults() {
		f.Faults = append(f.Faults, fault.String())
	}
	reliable := s.measure(e, f)
	if f.mayBeChance() && f.Replays > 0 {
		p := e.problems[0]
		s.doubts = append(s.doubts, fmt.Sprintf("seen once with %s, but in no replay: %s: %s", f.Replay, p.object, p.text))
		return
	}
	if !reliable { // it does not become known, because another case may show the same problem every time
		if !s.intermittent[e.signature()] {
			s.intermittent[e.signature()], f.standing = true, advisory
			s.Findings = append(s.Findings, f)
			s.add(f, e, nil)
		}
		return
	}
	s.found[e.signature()] = f
	s.Findings = append(s.Findings, f)
	s.add(f, e, e.entries(true))
	if f.standing == failing {
		s.announce(f)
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

// headline names one of the problems and its cause.
func (e evidence) headline(p problem) string {
	var faults []string
	for _, f := range e.faults() {
		faults = append(faults, f.describe())
	}
	if cause := cmp.Or(e.input, strings.Join(faults, ", and then ")); cause != "" {
		return p.title() + " if " + cause
	}
	return p.title() + ", even without faults"
}

// explain returns the text of the finding.
func (e evidence) explain() string {
	var out strings.Builder
	fmt.Fprintln(&out, e.headline(e.problems[0]))
	for _, line := range e.run.history(e.problems) {
		fmt.Fprintf(&out, "  %s\n", line)
	}
	out.WriteString("  result:\n")
	const most = 8
	lines := results(e.problems)
	for i, text := range lines {
		if i == most {
			fmt.Fprintf(&out, "      ... %d more\n", len(lines)-most)
			break
		}
		fmt.Fprintf(&out, "      %s\n", strings.ReplaceAll(shorten(text, 4000), "\n", "\n      "))
	}
	if e.run.fresh {
		out.WriteString("  the informers asked for current data, so this needs a client-go informer that falls back from watch-list,\n" +
			"  and a cluster with several API servers; or a replica whose cache lags when it becomes the leader\n")
	}
	return e.run.script.abbreviate(out.String())
}

// title returns the headline of the check, or a more specific one if possible.
func (p problem) title() string {
	switch {
	case p.check != checkState:
	case strings.HasPrefix(p.text, "is missing"):
		return "an object is missing"
	case within(p.aspect, "status"):
		return "the status differs"
	case p.isRecord():
		return "an annotation differs"
	}
	return headline(p.check)
}
