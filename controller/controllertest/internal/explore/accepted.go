package explore

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"strings"

	"github.com/keelson-dev/keelson/internal/files/textfile"
)

// AcceptVariable is the environment variable that makes a search write its findings to the file of accepted findings.
const AcceptVariable = "KEELSON_ACCEPT"

const (
	acceptedHeader = "# Findings of Explore that do not fail the test. KEELSON_ACCEPT=1 go test updates this file."
	ownerMark      = "# test: "
)

// accepted is a file of accepted findings. An entry is a line with a check, its subject, and its cause. A comment begins with #.
// Empty lines separate the blocks, each of which has one comment.
//
// The file decides only which findings fail the test. It must not change which runs are executed: with the runs that it saved, a search
// would reach further cases as soon as the file was written.
type accepted struct {
	path      string // empty if the test has none
	updating  bool
	misplaced bool // an update is requested, but there is no path
	blocks    [][]string
	entries   map[string]bool // true once it has occurred
	exists    bool
	comments  map[string][]string // of the entries that an update has found
}

func loadAccepted(path string) (*accepted, error) {
	a := &accepted{path: path, entries: map[string]bool{}, comments: map[string][]string{}}
	value := os.Getenv(AcceptVariable)
	if path == "" {
		a.misplaced = value == "1"
		return a, nil
	}
	if a.updating = value == "1"; !a.updating && value != "" && value != "0" {
		return nil, fmt.Errorf("%s is %q: want 1 to write %s, or 0", AcceptVariable, value, path)
	}
	data, err := os.ReadFile(path)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("Explorer.Accepted: %w", err)
	}
	a.exists = err == nil
	var block []string
	for i, line := range strings.Split(textfile.Decode(data)+"\n", "\n") {
		line = strings.TrimSpace(line)
		entry := entryIn(line)
		check, _, _ := strings.Cut(entry, " ")
		switch {
		case line == "" && block != nil:
			a.blocks, block = append(a.blocks, block), nil
		case line == "":
		case entry == "":
			block = append(block, line)
		case headline(check) == "" && !isMask(entry):
			return nil, fmt.Errorf("%s:%d: there is no check %q: want a line that %s=1 has written, or a comment after #",
				path, i+1, check, AcceptVariable)
		default:
			block, a.entries[entry] = append(block, line), false
		}
	}
	return a, nil
}

func isEntry(line string) bool { return entryIn(line) != "" }

// covers reports whether an entry is accepted.
func (a *accepted) covers(entry string) bool {
	for own := range a.entries {
		if implies(own, entry) {
			return true
		}
	}
	return false
}

// masks reports whether a problem is a difference in a value that varied by itself during the update, but happens not to vary in ref.
func (a *accepted) masks(p problem, ref *reference) bool {
	if !slices.Contains([]string{checkState, checkHistory, checkOrphaned, checkDeleted}, p.check) {
		return false
	}
	for entry := range a.entries {
		_, what, _ := strings.Cut(entry, " ")
		isNewMask := isMask(entry) && !ref.masks[entry]
		if isNewMask && (p.object == what || within(kindIn(p.object)+" "+p.aspect, what)) {
			return true
		}
	}
	return false
}

// lacking returns the problems of the evidence for which the file lacks an entry.
func (a *accepted) lacking(e evidence) []problem {
	e.problems = slices.DeleteFunc(slices.Clone(e.problems), func(p problem) bool { return a.masks(p, e.run.ref) })
	return slices.DeleteFunc(e.leading(), func(p problem) bool {
		return a.covers(e.entry(e.run.anonymous(p), true)) || a.covers(e.entry(p, true)) // earlier releases wrote the names of samples
	})
}

// note records that the entries of the evidence have occurred.
func (a *accepted) note(e evidence) {
	for _, p := range e.leading() {
		entry := e.entry(e.run.anonymous(p), true)
		a.mark(entry)
		a.mark(blockOf(entry))
		if a.updating {
			a.propose(entry, e.comment(p))
		} else {
			a.mark(e.entry(p, true))
		}
	}
}

func (a *accepted) mark(entry string) {
	if _, ok := a.entries[entry]; ok {
		a.entries[entry] = true
	}
}

// unseen returns the lines whose entries are selected and have not occurred, in the order of the file.
func (a *accepted) unseen(selects func(entry string) bool) []string {
	return slices.DeleteFunc(slices.Concat(a.blocks...), func(line string) bool {
		return !isEntry(line) || a.entries[entryIn(line)] || !selects(entryIn(line))
	})
}

// conclude sorts the findings by their standing, and updates the file of accepted findings if that is requested.
func (s *search) conclude() {
	all := merged(s.Findings)
	s.Findings = nil
	for _, f := range all {
		f.Text += f.otherResults() + f.ignoreCalls()
		switch {
		case f.standing == failing:
			s.Findings = append(s.Findings, f)
		case f.standing == advisory || s.cfg.Replay != "":
			s.Advisories = append(s.Advisories, f)
		default:
			s.Accepted++
		}
	}
	if s.err != nil {
		return
	}
	a := s.accepted
	whole := s.cfg.Replay == "" && s.cfg.Shards < 2 && !s.budget.timedOut() && !s.spinning && !s.broken
	var stale []string
	if whole {
		stale = a.unseen(s.selectsEntry)
	}
	switch {
	case s.broken && len(s.Findings) == 0 && len(all) > 0:
		s.err = fmt.Errorf("nothing was tried, because the scenario fails without faults, so this cannot be accepted: %s", all[0].Text)
	case s.spinning && len(s.Findings) == 0 && a.path != "":
		s.err = fmt.Errorf("a run that never ends stops the search, so it cannot be accepted: %s", s.spun)
	case a.misplaced && len(all) > 0:
		s.notice("%s=1 has no effect on this test: set Explorer.Accepted to the path of a file", AcceptVariable)
	case a.updating:
		if whole {
			s.err = a.claim(s.t.Name())
		}
		if s.err == nil {
			s.err = a.write(stale)
		}
		s.notice("wrote %s; accepted findings: %d", a.path, len(all))
	case a.path != "" && len(s.Findings) > 0:
		s.notice("to accept these findings, run the test with %s=1, and review %s", AcceptVariable, a.path)
	case len(s.intermittent) > 0:
		s.notice("new findings that do not occur in every replay do not fail the test, because %s exists", a.path)
	}
	if a.updating {
		return
	}
	if s.Accepted > 0 {
		s.Summary += fmt.Sprintf("\nfindings that %s accepts: %d", a.path, s.Accepted)
	}
	if stale = slices.DeleteFunc(stale, isMask); len(stale) > 0 {
		scope, condition := "", ""
		if s.Incomplete { // their bugs may only be out of reach
			scope = " in this incomplete search"
		}
		if s.Incomplete || s.Pairs > 0 {
			condition = " unless its additional runs find them"
		}
		const text = "these entries of %s did not occur%s, and %s=1 removes them%s:\n  %s"
		s.notice(text, a.path, scope, AcceptVariable, condition, strings.Join(stale, "\n  "))
	}
}

// standing is the effect of a finding on the test.
type standing int

const (
	failing  standing = iota
	advisory          // it is only printed, because it is intermittent
	excused           // the file accepts it
)

func (s *search) standingOf(e evidence) standing {
	if s.accepted.updating || (s.accepted.exists && len(s.accepted.lacking(e)) == 0) {
		return excused
	}
	return failing
}

// fails reports whether a finding so far fails the test.
func (s *search) fails() bool {
	return slices.ContainsFunc(s.Findings, func(f *Finding) bool { return f.standing == failing })
}
