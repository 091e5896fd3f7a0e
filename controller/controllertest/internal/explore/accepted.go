package explore

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/keelson-dev/keelson/internal/files"
)

// AcceptVariable is the environment variable that has a search write its findings to the file of accepted ones.
const AcceptVariable = "KEELSON_ACCEPT"

const (
	acceptedHeader = "# Findings of Explore that do not fail the test. KEELSON_ACCEPT=1 go test updates this file."
	ownerMark      = "# test: "
)

// accepted is a file of accepted findings. An entry is a line with a check, what it is about, and its cause. A comment begins with #.
// Empty lines separate the findings.
//
// The file decides only which findings fail the test. It must not change which runs are made: with the runs that it saved, a search
// would reach further cases as soon as the file was written.
type accepted struct {
	path      string // empty if the test has none
	updating  bool
	misplaced bool // an update is asked for, but there is no path
	blocks    [][]string
	entries   map[string]bool // true once it has occurred
}

func loadAccepted(path string) (*accepted, error) {
	a := &accepted{path: path, entries: map[string]bool{}}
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
	var block []string
	for i, line := range strings.Split(strings.TrimPrefix(string(data), "\ufeff")+"\n", "\n") {
		line = strings.TrimSpace(line)
		entry := entryIn(line)
		check, _, _ := strings.Cut(entry, " ")
		switch {
		case line == "" && block != nil:
			a.blocks, block = append(a.blocks, block), nil
		case line == "":
		case entry == "":
			block = append(block, line)
		case headline(check) == "":
			return nil, fmt.Errorf("%s:%d: there is no check %q: want a line that %s=1 has written, or a comment after #",
				path, i+1, check, AcceptVariable)
		default:
			block, a.entries[entry] = append(block, line), false
		}
	}
	return a, nil
}

func isEntry(line string) bool { return entryIn(line) != "" }

// covers reports whether all of the entries are accepted.
func (a *accepted) covers(entries []string) bool {
	return a.updating || !slices.ContainsFunc(entries, func(entry string) bool {
		_, ok := a.entries[entry]
		return !ok
	})
}

// note records that entries have occurred.
func (a *accepted) note(entries []string) {
	for _, entry := range entries {
		if _, ok := a.entries[entry]; ok {
			a.entries[entry] = true
		}
	}
}

// unseen returns the lines whose entries are selected and have not occurred, in the order of the file.
func (a *accepted) unseen(selects func(entry string) bool) []string {
	return slices.DeleteFunc(slices.Concat(a.blocks...), func(line string) bool {
		return !isEntry(line) || a.entries[entryIn(line)] || !selects(entryIn(line))
	})
}

// claim records that the file belongs to a test. An update by another test would remove the entries of this one.
func (a *accepted) claim(test string) error {
	for _, line := range slices.Concat(a.blocks...) {
		owner, ok := strings.CutPrefix(line, ownerMark)
		if ok && owner != test {
			return fmt.Errorf("%s belongs to %s: give %s a file of its own, or correct the line %q", a.path, owner, test, line)
		}
		if ok {
			return nil
		}
	}
	if len(a.blocks) == 0 || a.blocks[0][0] != acceptedHeader {
		a.blocks = slices.Insert(a.blocks, 0, []string{acceptedHeader})
	}
	a.blocks[0] = slices.Insert(a.blocks[0], 1, ownerMark+test)
	return nil
}

// write adds the entries of findings that the file lacks, and removes the stale lines.
func (a *accepted) write(findings []*Finding, stale []string) error {
	var blocks []string
	if len(a.blocks) == 0 {
		blocks = []string{acceptedHeader}
	}
	for _, block := range a.blocks {
		kept := slices.DeleteFunc(slices.Clone(block), func(line string) bool { return slices.Contains(stale, line) })
		if len(kept) == len(block) || slices.ContainsFunc(kept, isEntry) {
			blocks = append(blocks, strings.Join(kept, "\n"))
		}
	}
	for _, f := range findings {
		lines := slices.Clone(f.abstract)
		for _, entry := range slices.Sorted(slices.Values(f.entries)) {
			if _, ok := a.entries[entry]; !ok {
				lines, a.entries[entry] = append(lines, entry), true
			}
		}
		if len(lines) > len(f.abstract) {
			blocks = append(blocks, strings.Join(lines, "\n"))
		}
	}
	if err := files.MkdirAll(filepath.Dir(a.path), 0o755); err != nil {
		return err
	}
	return files.ReplacePath(a.path, []byte(strings.Join(blocks, "\n\n")+"\n"), 0o644)
}

// conclude sorts the findings by their standing, and updates the file of accepted ones if that is asked for.
func (s *search) conclude() {
	all := merged(s.Findings)
	s.Findings = nil
	accepted := 0
	for _, f := range all {
		f.Text += f.otherResults() + f.ignoreCalls()
		switch {
		case f.standing == failing:
			s.Findings = append(s.Findings, f)
		case f.standing == advisory || s.cfg.Replay != "":
			s.Advisories = append(s.Advisories, f)
		default:
			accepted++
		}
	}
	if s.err != nil {
		return
	}
	a := s.accepted
	whole := s.cfg.Replay == "" && s.cfg.Shards < 2 && !passed(s.budget.end) && !s.spinning && !s.broken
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
			s.err = a.write(all, stale)
		}
		s.notice("wrote %s; accepted findings: %d", a.path, len(all))
	case a.path == "" && len(s.Advisories) > 0:
		s.notice("findings of newer checks fail the test only if Explorer.Accepted names a file of accepted findings")
	case a.path != "" && len(s.Findings) > 0:
		s.notice("to accept these findings, run the test with %s=1, and review %s", AcceptVariable, a.path)
	}
	if a.updating {
		return
	}
	if accepted > 0 {
		s.Summary += fmt.Sprintf("\nfindings that %s accepts: %d", a.path, accepted)
	}
	if len(stale) > 0 {
		scope := ""
		if s.Incomplete { // their bugs may only be out of reach
			scope = " in this incomplete search"
		}
		const text = "these entries of %s did not occur%s, and %s=1 removes them:\n  %s"
		s.notice(text, a.path, scope, AcceptVariable, strings.Join(stale, "\n  "))
	}
}

// standing is what a finding means for the test.
type standing int

const (
	failing  standing = iota
	advisory          // it is only printed, so that a test that passed before its check existed still does
	excused           // the file accepts it
)

func (s *search) standingOf(e evidence) standing {
	switch {
	case s.accepted.path != "" && s.accepted.covers(e.entries(true)):
		return excused
	case s.accepted.path == "" && e.isNewer():
		return advisory
	}
	return failing
}

// isNewer reports whether the evidence comes from a check or fault that the first release of Explore with inputs did not have.
func (e evidence) isNewer() bool {
	return e.problems[0].check == checkRejected || slices.ContainsFunc(e.run.plan.faults, fault.races)
}
