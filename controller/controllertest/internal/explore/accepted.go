package explore

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/keelson-dev/keelson/internal/files"
)

// AcceptVariable is the environment variable that has a search write its findings to the file of accepted ones.
const AcceptVariable = "KEELSON_ACCEPT"

const acceptedHeader = "# Findings of Explore that do not fail the test. KEELSON_ACCEPT=1 go test updates this file, and keeps comments."

// accepted is a file of accepted findings. Each line that is not a comment is an entry: a check, what it is about, and its cause.
// Empty lines separate the findings.
//
// The file decides only which findings fail the test. It must not change which runs are made: with the runs that it saved, a search
// would reach further cases as soon as the file was written.
type accepted struct {
	path     string // empty if the test has none
	updating bool
	blocks   [][]string
	entries  map[string]bool // true once it has occurred
}

func loadAccepted(path string) (*accepted, error) {
	a := &accepted{path: path, entries: map[string]bool{}}
	if path == "" {
		return a, nil
	}
	value := os.Getenv(AcceptVariable)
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
		check, _, _ := strings.Cut(line, " ")
		switch {
		case line == "" && block != nil:
			a.blocks, block = append(a.blocks, block), nil
		case line == "":
		case !isEntry(line):
			block = append(block, line)
		case headline(check) == "":
			return nil, fmt.Errorf("%s:%d: there is no check %q: want a line that %s=1 has written, or a comment after #",
				path, i+1, check, AcceptVariable)
		default:
			block, a.entries[line] = append(block, line), false
		}
	}
	return a, nil
}

func isEntry(line string) bool { return !strings.HasPrefix(line, "#") }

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

// unseen returns the entries that have not occurred, in the order of the file.
func (a *accepted) unseen() []string {
	return slices.DeleteFunc(slices.Concat(a.blocks...), func(line string) bool { return !isEntry(line) || a.entries[line] })
}

// write adds the entries of findings that the file lacks. With prune, it removes those that have not occurred.
func (a *accepted) write(findings []*Finding, prune bool) error {
	var blocks []string
	if len(a.blocks) == 0 {
		blocks = []string{acceptedHeader}
	}
	for _, block := range a.blocks {
		kept := slices.DeleteFunc(slices.Clone(block), func(line string) bool { return prune && isEntry(line) && !a.entries[line] })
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

// entries returns the lines that accept the evidence. They have nothing that depends on the machine, a value or an occurrence.
func (e evidence) entries(withCause bool) []string {
	var out []string
	first := e.problems[0]
	for i, p := range e.problems {
		if i > 0 && (p.check != first.check || p.check == checkState || p.check == checkHistory) { // these follow from the first
			break
		}
		entry := p.check + " " + p.subject()
		if cause := e.cause(); withCause && cause != "" && p.check != checkRBAC {
			entry += " after " + cause
		}
		out = append(out, strings.Join(strings.Fields(entry), " "))
	}
	slices.Sort(out)
	return slices.Compact(out)
}

// cause names the classes of the faults, or the variation of the input. It has the edited field unless the check is about a habit of the
// controller, which any edit may show.
func (e evidence) cause() string {
	var names []string
	for _, f := range e.faults() {
		names = append(names, f.class)
	}
	if len(names) > 0 {
		return strings.Join(names, " and ")
	}
	id, _, _ := strings.Cut(e.run.plan.experiment, "#")
	class, field, _ := strings.Cut(id, " ")
	specific := []string{checkHistory, checkErrors, checkRejected, checkUnavailable, checkWrites, checkScenario}
	switch {
	case class != classEdit || !slices.Contains(specific, e.problems[0].check) || e.topic == topicRepeated:
		return class
	case e.topic == topicRemoval:
		return "removal of " + field
	}
	return "edit of " + field
}

var panicFunction = regexp.MustCompile(`(?m)^  (\w+\.\S+) at `)

// subject says what a problem is about, for an entry.
func (p problem) subject() string {
	switch p.check {
	case checkInvariant:
		return p.object
	case checkPanic:
		for _, m := range panicFunction.FindAllStringSubmatch(p.text, -1) {
			if !strings.HasPrefix(m[1], "runtime.") {
				return m[1]
			}
		}
	case checkErrors:
		return p.object[:max(0, strings.LastIndex(p.object, " "))] // the controller, without the object
	case checkState, checkRBAC:
		return kindIn(p.object) + " " + p.field()
	}
	return kindIn(p.object)
}

// conclude sorts the findings by their standing, and updates the file of accepted ones if that is asked for.
func (s *search) conclude() {
	all := merged(s.Findings)
	s.Findings = nil
	accepted := 0
	for _, f := range all {
		f.Text += f.ignoreCalls()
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
	switch {
	case s.broken && len(s.Findings) == 0 && len(all) > 0:
		s.err = fmt.Errorf("nothing was tried, because the scenario fails without faults, so this cannot be accepted: %s", all[0].Text)
	case a.updating:
		s.err = a.write(all, whole)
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
	if unseen := a.unseen(); whole && len(unseen) > 0 {
		s.notice("these entries of %s did not occur, and %s=1 removes them:\n  %s", a.path, AcceptVariable, strings.Join(unseen, "\n  "))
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
