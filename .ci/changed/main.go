// Changed tests what a change touches: the changed packages, and the black-box suites that belong to them.
// A package names those in its doc.go, in a line such as "// Tested in agent and internal/tests/sets." One that has neither tests nor a
// suite is tested by its importers.
//
//	go run ./.ci/changed [-base COMMIT] [-n] [-- FLAG...]
//
// The change is whatever differs from the commit at which the checkout left the base, including files that are not committed or not
// tracked. The flags after -- are passed to go test. It does not test every package that imports a changed one: .ci/run does.
package main

import (
	"errors"
	"flag"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"slices"
	"strings"
)

func main() {
	base := flag.String("base", "", "the commit to compare with (default origin/main, or else main)")
	list := flag.Bool("n", false, "print the commands without running them")
	flag.Parse()
	if err := run(*base, *list, flag.Args()); err != nil {
		fmt.Fprintln(os.Stderr, "changed:", err)
		os.Exit(1)
	}
}

func run(base string, list bool, testFlags []string) error {
	files, err := changedFiles(base)
	if err != nil {
		return err
	}
	tree, err := readTree(os.DirFS("."))
	if err != nil {
		return err
	}
	selected := tree.testsFor(files)
	if len(selected) == 0 {
		fmt.Printf("no tests belong to the %d changed files; to include earlier commits, run make changed BASE=COMMIT\n", len(files))
		return nil
	}

	var failures []error
	for _, module := range slices.Sorted(maps.Keys(selected)) {
		test := exec.Command("go", slices.Concat([]string{"-C", module, "test"}, selected[module], testFlags)...)
		test.Stdout, test.Stderr = os.Stdout, os.Stderr
		fmt.Println(strings.Join(test.Args, " "))
		if !list {
			failures = append(failures, test.Run())
		}
	}
	return errors.Join(failures...)
}

func changedFiles(base string) ([]string, error) {
	if base == "" {
		base = "origin/main"
		if _, err := git("rev-parse", "--verify", base); err != nil {
			base = "main"
		}
	}
	// Without renames, a moved file counts for both of its packages.
	tracked, err := git("diff", "--name-only", "--no-renames", "-z", "--merge-base", base, "--")
	if err != nil {
		return nil, err
	}
	untracked, err := git("ls-files", "--others", "--exclude-standard", "-z")
	if err != nil {
		return nil, err
	}
	return strings.FieldsFunc(tracked+untracked, func(r rune) bool { return r == 0 }), nil
}

func git(args ...string) (string, error) {
	var stderr strings.Builder
	cmd := exec.Command("git", args...)
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("git %s: %w: %s", strings.Join(args, " "), err, strings.TrimSpace(stderr.String()))
	}
	return string(out), nil
}
