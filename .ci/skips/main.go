// Skips fails if a test was skipped in every step of a CI run and is not on the list of allowed skips.
//
//	skips LIST OUTCOMES [CONDITION...]
//
// LIST is .ci/allowed-skips, which describes its format. OUTCOMES is the file that .ci/outcomes writes. Each CONDITION, such as no-ipvs,
// enables the lines of the list that start with it. Unlisted skips are printed as lines for the list.
package main

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
)

const module = "github.com/keelson-dev/keelson"

func main() {
	if len(os.Args) < 3 {
		fmt.Fprintln(os.Stderr, "usage: skips LIST OUTCOMES [CONDITION...]")
		os.Exit(2)
	}
	if err := run(os.Args[1], os.Args[2], os.Args[3:]); err != nil {
		fmt.Fprintln(os.Stderr, "skips:", err)
		os.Exit(1)
	}
}

func run(listFile, outcomesFile string, conditions []string) error {
	list, err := os.ReadFile(listFile)
	if err != nil {
		return err
	}
	allowed, err := parseList(string(list), conditions)
	if err != nil {
		return fmt.Errorf("%s: %w", listFile, err)
	}
	outcomes, err := os.ReadFile(outcomesFile)
	if err != nil {
		return err
	}
	skips, err := neverRun(string(outcomes))
	if err != nil {
		return fmt.Errorf("%s: %w", outcomesFile, err)
	}
	var unlisted []string
	for _, s := range skips {
		if !slices.ContainsFunc(allowed, func(e entry) bool { return e.pkg.MatchString(s.pkg) && e.test.MatchString(s.test) }) {
			unlisted = append(unlisted, fmt.Sprintf("always %s %s %s", s.pkg, s.test, s.reason))
		}
	}
	if len(unlisted) > 0 {
		return fmt.Errorf("these tests were skipped and ran in no other step; make them run, or add them to %s:\n\n%s", listFile, strings.Join(unlisted, "\n"))
	}
	fmt.Printf("%d tests did not run, and all of them are listed\n", len(skips))
	return nil
}

// entry is a line of the list.
type entry struct{ pkg, test *regexp.Regexp }

// parseList returns the entries that apply under the conditions.
func parseList(text string, conditions []string) ([]entry, error) {
	var entries []entry
	for i, line := range strings.Split(text, "\n") {
		fields := strings.Fields(line)
		switch {
		case len(fields) == 0 || strings.HasPrefix(fields[0], "#"):
		case len(fields) < 4 || (fields[0] != "always" && !strings.HasPrefix(fields[0], "no-")):
			return nil, fmt.Errorf("line %d is %q: want always or no-FEATURE, a package, a test and a reason", i+1, line)
		case fields[0] == "always" || slices.Contains(conditions, fields[0]):
			entries = append(entries, entry{glob(fields[1]), glob(fields[2])})
		}
	}
	return entries, nil
}

// glob compiles a pattern in which * matches any text, slashes included.
func glob(pattern string) *regexp.Regexp {
	return regexp.MustCompile("^" + strings.ReplaceAll(regexp.QuoteMeta(pattern), `\*`, ".*") + "$")
}

// skip is a skipped test or subtest. Its package is relative to the repository's root.
type skip struct{ pkg, test, reason string }

// position is the file and line that the testing package puts before a message.
var position = regexp.MustCompile(`^\S+\.go:\d+: *`)

// neverRun returns the tests that were skipped and did not pass in any step, each once, in order of package and name.
func neverRun(outcomes string) ([]skip, error) {
	var skips []skip
	passed := map[[2]string]bool{}
	for line := range strings.Lines(outcomes) {
		fields := strings.Fields(line)
		if len(fields) < 3 || (fields[0] != "pass" && fields[0] != "skip") {
			return nil, fmt.Errorf("unexpected line %q: want pass or skip, a package and a test", line)
		}
		pkg := strings.TrimPrefix(fields[1], module+"/")
		if pkg == module {
			pkg = "."
		}
		if fields[0] == "pass" {
			passed[[2]string{pkg, fields[2]}] = true
			continue
		}
		reason := position.ReplaceAllString(strings.Join(fields[3:], " "), "")
		skips = append(skips, skip{pkg, fields[2], cmp.Or(reason, "no reason given")})
	}
	if len(passed) == 0 {
		return nil, errors.New("no test passed: want the outcomes of a whole run")
	}
	skips = slices.DeleteFunc(skips, func(s skip) bool { return passed[[2]string{s.pkg, s.test}] })
	order := func(a, b skip) int { return cmp.Or(cmp.Compare(a.pkg, b.pkg), cmp.Compare(a.test, b.test)) }
	slices.SortStableFunc(skips, order)
	return slices.CompactFunc(skips, func(a, b skip) bool { return order(a, b) == 0 }), nil
}
