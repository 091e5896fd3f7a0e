// Rerun runs a go test command. What fails runs again, alone, up to twice: a test that passes then is flaky and does not fail the command.
//
//	rerun REPORTS go [-C DIR] test [FLAGS] PACKAGES [-args ...]
//
// Packages are written as ./... or ./name. It prints the closing line of each package, the whole output of a failed one, and each skipped test with
// its reason. It appends to two files in the directory REPORTS: to flaky, each flaky test with the output of its failure; and to outcomes, a line
// "pass PACKAGE TEST" or "skip PACKAGE TEST REASON" for each test and subtest, which .ci/skips reads.
package main

import (
	"bufio"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
)

const (
	again = 2  // how often a failed test runs once more
	most  = 20 // with more failures than these something is broken, and nothing runs again
)

func main() {
	if len(os.Args) < 4 || !slices.Contains(os.Args[3:], "test") {
		fmt.Fprintln(os.Stderr, "usage: rerun REPORTS go [-C DIR] test [FLAGS] PACKAGES [-args ...]")
		os.Exit(2)
	}
	if err := run(os.Args[1], os.Args[2:], os.Stdout); err != nil {
		fmt.Fprintln(os.Stderr, "rerun:", err)
		os.Exit(1)
	}
}

func run(reports string, args []string, w io.Writer) error {
	c := parse(args)
	c.outcomes = filepath.Join(reports, "outcomes")
	first, err := c.test(w, c.packages...)
	if err != nil {
		return err
	}
	failed := first.failures()
	if len(first.skipped) > 0 {
		fmt.Fprintf(w, "skipped:\n    %s\n", strings.Join(first.skipped, "\n    "))
	}
	switch {
	case first.broken || len(failed) == 0 && first.failed:
		return errors.New("the command failed, and no test did")
	case len(failed) > most:
		return fmt.Errorf("%d tests failed, too many to run them again", len(failed))
	}
	var lost []string
	for _, f := range failed {
		passed := false
		for n := 0; n < again && !passed; n++ {
			fmt.Fprintf(w, "== again, alone: %s\n", f)
			r, err := c.test(w, f.args()...)
			if err != nil {
				return err
			}
			passed = !r.failed
		}
		if !passed {
			lost = append(lost, f.String())
			continue
		}
		if err := appendTo(filepath.Join(reports, "flaky"), fmt.Sprintf("-- flaky: %s\n%s", f, f.wrote)); err != nil {
			return err
		}
	}
	if len(lost) > 0 {
		return fmt.Errorf("failed %d times: %s", again+1, strings.Join(lost, ", "))
	}
	return nil
}

func appendTo(name, text string) error {
	file, err := os.OpenFile(name, os.O_APPEND|os.O_CREATE|os.O_WRONLY, 0o644)
	if err != nil {
		return err
	}
	_, err = file.WriteString(text)
	return errors.Join(err, file.Close())
}

// command is a go test command in parts.
type command struct {
	before   []string // go, and all up to the packages
	packages []string
	after    []string // -args and what follows
	outcomes string   // the file that records passed and skipped tests
}

func parse(args []string) command {
	var c command
	if i := slices.Index(args, "-args"); i >= 0 {
		args, c.after = args[:i], args[i:]
	}
	test := slices.Index(args, "test")
	for i, a := range args {
		if i > test && strings.HasPrefix(a, ".") {
			c.packages = append(c.packages, a)
			continue
		}
		c.before = append(c.before, a)
		if i == test {
			c.before = append(c.before, "-json")
		}
	}
	return c
}

// failure is a test that failed, or a whole package where it can't be told which.
type failure struct{ pkg, test, wrote string }

func (f failure) String() string { return strings.TrimSuffix(f.pkg+" "+f.test, " ") }

func (f failure) args() []string {
	if f.test == "" {
		return []string{"-count=1", f.pkg}
	}
	return []string{"-count=1", "-run", "^" + f.test + "$", f.pkg}
}

// event is one of go test -json (go doc test2json), or of its build output.
type event struct{ Action, Package, Test, Output string }

// results are those of one command.
type results struct {
	failed   bool
	broken   bool // something did not compile
	skipped  []string
	outcomes strings.Builder // lines for the file of that name
	packages map[string]*outcome
	order    []string
}

// outcome is that of a package.
type outcome struct {
	lost    bool
	wrote   map[string][]string // by test that runs or has failed; empty: the package itself
	failed  []string
	running map[string]bool
	crashed bool // it ended before all of its tests had run
}

func (c command) test(w io.Writer, what ...string) (*results, error) {
	cmd := exec.Command(c.before[0], slices.Concat(c.before[1:], what, c.after)...)
	cmd.Stderr = os.Stderr
	out, err := cmd.StdoutPipe()
	if err != nil {
		return nil, err
	}
	if err := cmd.Start(); err != nil {
		return nil, err
	}
	r := &results{packages: map[string]*outcome{}}
	lines := bufio.NewReader(out)
	for {
		line, err := lines.ReadString('\n')
		var e event
		if json.Unmarshal([]byte(line), &e) == nil {
			r.take(e, w)
		} else if line != "" {
			fmt.Fprint(w, line)
		}
		if err != nil {
			break
		}
	}
	r.failed = cmd.Wait() != nil
	return r, appendTo(c.outcomes, r.outcomes.String())
}

func (r *results) take(e event, w io.Writer) {
	if e.Action == "build-output" {
		fmt.Fprint(w, e.Output)
		return
	}
	if e.Action == "build-fail" {
		r.broken = true
		return
	}
	p := r.packages[e.Package]
	if p == nil {
		p = &outcome{wrote: map[string][]string{}, running: map[string]bool{}}
		r.packages[e.Package], r.order = p, append(r.order, e.Package)
	}
	top, _, sub := strings.Cut(e.Test, "/")
	switch e.Action {
	case "run":
		p.running[e.Test] = true
	case "output":
		p.wrote[top] = append(p.wrote[top], e.Output)
		p.crashed = p.crashed || strings.HasPrefix(e.Output, "panic: ") || strings.HasPrefix(e.Output, "fatal error: ")
		if e.Test == "" && (strings.HasPrefix(e.Output, "ok  \t") || strings.HasPrefix(e.Output, "?   \t")) {
			fmt.Fprint(w, e.Output)
		}
	case "skip", "pass":
		switch {
		case e.Test == "":
		case e.Action == "skip":
			why := reason(p.wrote[top])
			r.skipped = append(r.skipped, e.Package+" "+e.Test+": "+why)
			fmt.Fprintln(&r.outcomes, "skip", e.Package, e.Test, why)
		default:
			fmt.Fprintln(&r.outcomes, "pass", e.Package, e.Test)
		}
		delete(p.running, e.Test)
		if !sub {
			delete(p.wrote, e.Test)
		}
	case "fail":
		delete(p.running, e.Test)
		if e.Test != "" && !sub {
			p.failed = append(p.failed, e.Test)
		}
		if e.Test == "" {
			p.lost = true
			fmt.Fprint(w, p.text())
		}
	}
}

// reason is the last thing that a test wrote before it said that it was skipped.
func reason(lines []string) string {
	for _, l := range slices.Backward(lines) {
		l = strings.TrimSpace(l)
		if l != "" && l != "PASS" && !strings.HasPrefix(l, "---") && !strings.HasPrefix(l, "===") {
			return l
		}
	}
	return "no reason given"
}

func (o *outcome) text() string {
	var text strings.Builder
	for _, test := range slices.Sorted(maps.Keys(o.wrote)) {
		text.WriteString(strings.Join(o.wrote[test], ""))
	}
	return text.String()
}

func (r *results) failures() []failure {
	var all []failure
	for _, name := range r.order {
		p := r.packages[name]
		switch {
		case !p.lost:
		case p.crashed, len(p.running) > 0, len(p.failed) == 0:
			all = append(all, failure{pkg: name, wrote: p.text()})
		default:
			for _, t := range p.failed {
				all = append(all, failure{name, t, strings.Join(p.wrote[t], "")})
			}
		}
	}
	return all
}
