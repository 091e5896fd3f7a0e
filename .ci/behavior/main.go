// Behavior checks that the programs of the last release behave as before. It lays the release's examples, its external tests (those of
// packages x_test) and their testdata over a copy of the working tree, runs the tests that compile, and lists the files that do not.
//
//	go run ./.ci/behavior                     checks all packages of the root module
//	go run ./.ci/behavior ./watch ./store/... checks some
//
// Run it in the root of a full clone. The release is the last line of .ci/released, and test binaries start through .ci/offline. A test
// may fail only if .ci/behavior-exceptions names the wrong result that it expects. That file describes its format.
package main

import (
	"errors"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"io"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

// notBehavior has the packages whose tests check the repository: its manual, its imports and its history.
var notBehavior = []string{"internal/tests/layers", "internal/tests/manual", "internal/tests/releases"}

func main() {
	if err := run(".", os.Args[1:], os.Stdout); err != nil {
		fmt.Fprintln(os.Stderr, "behavior:", err)
		os.Exit(1)
	}
}

// check is one run of the program.
type check struct {
	*tree
	offline string // the path of .ci/offline
	out     io.Writer
	omitted []string // what does not compile, each with its first error
}

func run(checkout string, patterns []string, out io.Writer) error {
	exceptions, err := readExceptions(checkout)
	if err != nil {
		return err
	}
	offline, err := filepath.Abs(filepath.Join(checkout, ".ci/offline"))
	if err != nil {
		return err
	}
	dir, err := os.MkdirTemp("", "behavior")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)

	c := &check{offline: offline, out: out}
	if c.tree, err = newTree(checkout, dir); err != nil {
		return err
	}
	packages, err := c.packages(patterns)
	if err != nil {
		return err
	}

	var failures []error
	for _, pkg := range packages {
		failures = append(failures, c.checkPackage(pkg, exceptions[pkg]))
	}
	for _, pkg := range slices.Sorted(maps.Keys(exceptions)) {
		if len(c.tests[pkg]) == 0 || slices.Contains(notBehavior, pkg) {
			failures = append(failures, fmt.Errorf("%s: no test of the release runs there; remove it from %s", pkg, exceptionsFile))
		}
	}

	fmt.Fprintf(out, "\nchecked %d packages of release %s\n", len(packages), c.release)
	fmt.Fprintf(out, "not run because they do not compile: %d\n", len(c.omitted))
	for _, line := range c.omitted {
		fmt.Fprintln(out, "\t"+line)
	}
	return errors.Join(failures...)
}

// packages returns the directories that match some patterns and have tests of the release.
func (c *check) packages(patterns []string) (packages []string, _ error) {
	if len(patterns) == 0 {
		patterns = []string{"./..."}
	}
	dirs, err := output(c.dir, "go", append([]string{"list", "-e", "-find", "-f", "{{.Dir}}"}, patterns...)...)
	if err != nil {
		return nil, err
	}
	for dir := range strings.Lines(string(dirs)) {
		pkg, err := filepath.Rel(c.dir, strings.TrimSpace(dir))
		if err == nil && len(c.tests[pkg]) > 0 && !slices.Contains(notBehavior, pkg) {
			packages = append(packages, pkg)
		}
	}
	if len(packages) == 0 {
		return nil, fmt.Errorf("release %s has no example or external test in %q; want patterns such as ./watch", c.release, patterns)
	}
	return packages, nil
}

// checkPackage runs each exception in a process of its own, so that its panic hides no other test.
func (c *check) checkPackage(pkg string, exceptions []string) error {
	files, err := c.compile(pkg)
	if err != nil {
		return err
	}
	names, err := c.testNames(files)
	if err != nil {
		return err
	}

	var failures []error
	var skipped []string
	for _, test := range exceptions {
		skipped = append(skipped, exactly(test))
		topLevel, _, _ := strings.Cut(test, "/")
		if !slices.Contains(names, topLevel) || c.test(io.Discard, pkg, "-run", exactly(test)) == nil {
			failures = append(failures, fmt.Errorf("%s %s does not fail; remove it from %s", pkg, test, exceptionsFile))
		}
	}
	if len(names) == 0 {
		return errors.Join(failures...)
	}

	if err := c.test(c.out, pkg, "-run", "^("+strings.Join(names, "|")+")$", "-skip", strings.Join(skipped, "|")); err != nil {
		const advice = "restore the behavior, or name the wrong result that was corrected in " + exceptionsFile
		failures = append(failures, fmt.Errorf("%s: tests of release %s fail (%w); %s", pkg, c.release, err, advice))
	}
	return errors.Join(failures...)
}

// compileError matches the first line of an error of the compiler or the go command, and captures its file.
var compileError = regexp.MustCompile(`(?m)^(?:\./)?(\S+\.go):\d+:\d+: .*`)

// compile removes the release's test files of a package until the others compile, and returns those. A file can take others with it.
func (c *check) compile(pkg string) (files []string, _ error) {
	files = slices.Clone(c.tests[pkg])
	for len(files) > 0 {
		_, failure := output(c.dir, "go", "list", "-test", "-export", "./"+pkg)
		if failure == nil {
			break
		}

		before := len(files)
		for _, match := range compileError.FindAllStringSubmatch(failure.Error(), -1) {
			line, file := match[0], match[1]
			if isExample(file) && !strings.HasSuffix(file, "_test.go") { // its tests need all of the program
				c.omitted = append(c.omitted, pkg+": "+line)
				return nil, nil
			}
			if i := slices.Index(files, file); i >= 0 {
				files, c.omitted = slices.Delete(files, i, i+1), append(c.omitted, line)
				if err := os.Remove(filepath.Join(c.dir, file)); err != nil {
					return nil, err
				}
			}
		}
		if len(files) == before {
			return nil, fmt.Errorf("%s does not compile, and no file of the release is the cause: %w", pkg, failure)
		}
	}
	return files, nil
}

var testName = regexp.MustCompile(`^(Test|Example|Fuzz)`)

// testNames returns the tests of some files. The binary also has today's internal tests, whose files export what external tests need.
func (c *check) testNames(files []string) (names []string, _ error) {
	for _, file := range files {
		parsed, err := parser.ParseFile(token.NewFileSet(), filepath.Join(c.dir, file), nil, parser.SkipObjectResolution)
		if err != nil {
			return nil, err
		}
		for _, decl := range parsed.Decls {
			if f, ok := decl.(*ast.FuncDecl); ok && f.Recv == nil && testName.MatchString(f.Name.Name) {
				names = append(names, f.Name.Name)
			}
		}
	}
	return names, nil
}

func (c *check) test(out io.Writer, pkg string, flags ...string) error {
	args := []string{"test", "./" + pkg, "-exec", "'" + c.offline + "'", "-count", "1", "-vet", "off", "-timeout", "1h"}
	cmd := exec.Command("go", append(args, flags...)...)
	cmd.Dir, cmd.Stdout, cmd.Stderr = c.dir, out, out
	return cmd.Run()
}

// exactly returns the pattern of go test for one test or subtest.
func exactly(test string) string {
	return "^" + strings.ReplaceAll(regexp.QuoteMeta(test), "/", "$/^") + "$"
}

// output runs a program. Its error includes the standard error.
func output(dir, program string, args ...string) ([]byte, error) {
	var stderr strings.Builder
	cmd := exec.Command(program, args...)
	cmd.Dir, cmd.Stderr = dir, &stderr
	out, err := cmd.Output()
	if err != nil {
		return nil, fmt.Errorf("%s %s: %w\n%s", program, strings.Join(args, " "), err, &stderr)
	}
	return out, nil
}
