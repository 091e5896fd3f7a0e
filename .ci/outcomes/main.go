// Outcomes runs a go test command once, and records which tests passed and which were skipped. It fails if the command does.
//
//	outcomes FILE go [-C DIR] test [ARGUMENTS]
//
// It prints the closing line of each package, the output of the tests that failed, the slow tests, each skipped test with its reason,
// and last an excerpt of each failure, so that the end of a long log has the cause.
//
// It appends to FILE a line "pass PACKAGE TEST" or "skip PACKAGE TEST REASON" for each test and subtest, which .ci/skips reads.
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
	"slices"
	"strings"
)

// slowSeconds is how long a test may take without being listed.
const slowSeconds = 5

func main() {
	if len(os.Args) < 4 || !slices.Contains(os.Args[3:], "test") {
		fmt.Fprintln(os.Stderr, "usage: outcomes FILE go [-C DIR] test [ARGUMENTS]")
		os.Exit(2)
	}
	if err := run(os.Args[1], os.Args[2:], os.Stdout); err != nil {
		fmt.Fprintln(os.Stderr, "outcomes:", err)
		os.Exit(1)
	}
}

func run(file string, command []string, w io.Writer) error {
	command = slices.Insert(slices.Clone(command), slices.Index(command, "test")+1, "-json")
	cmd := exec.Command(command[0], command[1:]...)
	cmd.Stderr = os.Stderr
	out, err := cmd.StdoutPipe()
	if err != nil {
		return err
	}
	if err := cmd.Start(); err != nil {
		return err
	}
	r := &report{w: w, output: map[string]map[string][]string{}}
	r.read(out)
	err = cmd.Wait()
	if len(r.slow) > 0 {
		fmt.Fprintf(w, "slow:\n    %s\n", strings.Join(r.slow, "\n    "))
	}
	if len(r.skipped) > 0 {
		fmt.Fprintf(w, "skipped:\n    %s\n", strings.Join(r.skipped, "\n    "))
	}
	if len(r.failed) > 0 {
		fmt.Fprint(w, "failures:\n", r.excerpts.String())
		err = fmt.Errorf("failed: %s", strings.Join(r.failed, ", "))
	}
	return errors.Join(err, appendTo(file, r.outcomes.String()))
}

func appendTo(name, text string) error {
	file, err := os.OpenFile(name, os.O_APPEND|os.O_CREATE|os.O_WRONLY, 0o644)
	if err != nil {
		return err
	}
	_, err = file.WriteString(text)
	return errors.Join(err, file.Close())
}

// report collects the results of one command.
type report struct {
	w io.Writer
	// output is kept by package and top-level test until the test passes or is skipped. The empty name stands for the package itself.
	output   map[string]map[string][]string
	failed   []string // packages
	slow     []string
	skipped  []string
	outcomes strings.Builder
	excerpts strings.Builder
}

// event is an event of go test -json (go doc test2json), or of its build output.
type event struct {
	Action, Package, Test, Output string
	Elapsed                       float64 // in seconds
}

func (r *report) read(events io.Reader) {
	lines := bufio.NewReader(events)
	for {
		line, err := lines.ReadString('\n')
		var e event
		if json.Unmarshal([]byte(line), &e) == nil {
			r.add(e)
		} else {
			fmt.Fprint(r.w, line)
		}
		if err != nil {
			return
		}
	}
}

func (r *report) add(e event) {
	if r.output[e.Package] == nil {
		r.output[e.Package] = map[string][]string{}
	}
	output := r.output[e.Package]
	top, _, _ := strings.Cut(e.Test, "/")
	switch {
	case e.Action == "build-output":
		fmt.Fprint(r.w, e.Output)
	case e.Action == "output":
		output[top] = append(output[top], e.Output)
		if e.Test == "" && (strings.HasPrefix(e.Output, "ok  \t") || strings.HasPrefix(e.Output, "?   \t")) {
			fmt.Fprint(r.w, e.Output)
		}
	case e.Action == "fail" && e.Test == "":
		r.failed = append(r.failed, e.Package)
		for _, test := range slices.Sorted(maps.Keys(output)) {
			fmt.Fprint(r.w, strings.Join(output[test], ""))
			if text := excerpt(output[test]); text != "" {
				fmt.Fprintf(&r.excerpts, "# %s %s\n%s", e.Package, test, text)
			}
		}
	case e.Action == "skip" && e.Test != "":
		why := reason(output[top])
		r.skipped = append(r.skipped, e.Package+" "+e.Test+": "+why)
		fmt.Fprintln(&r.outcomes, "skip", e.Package, e.Test, why)
		delete(output, e.Test)
	case e.Action == "pass" && e.Test != "":
		fmt.Fprintln(&r.outcomes, "pass", e.Package, e.Test)
		if e.Test == top && e.Elapsed > slowSeconds {
			r.slow = append(r.slow, fmt.Sprintf("%4.0fs %s %s", e.Elapsed, e.Package, e.Test))
		}
		delete(output, e.Test)
	}
}

// excerpt returns the last messages of a test. It cuts a goroutine dump down to the top of the first stack.
func excerpt(lines []string) string {
	const maxLines, stackLines = 40, 14
	lines = slices.DeleteFunc(slices.Clone(lines), func(l string) bool {
		return strings.HasPrefix(l, "=== ") || strings.HasPrefix(strings.TrimSpace(l), "--- PASS")
	})
	if dump := slices.IndexFunc(lines, func(l string) bool { return strings.HasPrefix(l, "goroutine ") }); dump >= 0 {
		lines = lines[:min(len(lines), dump+stackLines)]
	}
	return strings.Join(lines[max(0, len(lines)-maxLines):], "")
}

// reason returns the last line that a test wrote before it was reported as skipped.
func reason(lines []string) string {
	for _, l := range slices.Backward(lines) {
		l = strings.TrimSpace(l)
		fromTest := l != "" && l != "PASS" && !strings.HasPrefix(l, "---") && !strings.HasPrefix(l, "===")
		if fromTest {
			return l
		}
	}
	return "no reason given"
}
