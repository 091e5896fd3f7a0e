package explore

import (
	"slices"
	"strings"
)

// scopeMark begins the line of an accepted file that records which search has written it. Release 3444bd18 wrote no such line.
const scopeMark = "# search: 2"

// widerClasses lists the classes that a file without scopeMark does not cover.
func widerClasses() []string {
	return []string{podTerminating, nodeLost, classUnadmitted, classChildren}
}

// isWide reports whether a search has several Nodes and the wider classes. An older file keeps the search that wrote it, run for run,
// until it is updated: any other might reach a bug that the file does not list.
func isWide(cfg Config, a *accepted) bool {
	isAsked := slices.ContainsFunc(cfg.Only, func(class string) bool { return slices.Contains(widerClasses(), class) })
	isOlder := a.exists && !a.updating && a.scope() == ""
	return !isOlder || isAsked || cfg.Replay != ""
}

// followsByChance reports whether the search may follow up on other inputs than the one that wrote the accepted file. With coverage,
// that depends on the other tests of the process. The remaining runs differ by no more than the margin of an update.
func (s *search) followsByChance() bool {
	return s.accepted.exists && (s.hasCoverage || s.accepted.scope() != scopeMark)
}

// scopeLine returns the line that an update writes.
func (s *search) scopeLine() string {
	if s.hasCoverage {
		return scopeMark + ", with coverage"
	}
	return scopeMark
}

// scope returns the file's line that begins with scopeMark, or an empty string.
func (a *accepted) scope() string {
	for _, line := range slices.Concat(a.blocks...) {
		if strings.HasPrefix(line, scopeMark) {
			return line
		}
	}
	return ""
}

// setScope replaces that line.
func (a *accepted) setScope(line string) {
	for i, block := range a.blocks {
		if j := slices.Index(block, a.scope()); j >= 0 {
			a.blocks[i][j] = line
			return
		}
	}
	a.addHeader()
	a.blocks[0] = slices.Insert(a.blocks[0], 1, line)
}

// isWider reports whether the evidence comes from one of the wider classes, or from an input that is learned from the code.
func (e evidence) isWider() bool {
	class, _, _ := strings.Cut(e.run.plan.experiment, " ")
	return slices.Contains(widerClasses(), class) || strings.Contains(e.run.plan.String(), learnedMark) ||
		slices.ContainsFunc(e.run.plan.faults, func(f fault) bool { return slices.Contains(widerClasses(), f.class) })
}
