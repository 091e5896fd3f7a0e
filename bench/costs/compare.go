package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"time"

	"github.com/keelson-dev/keelson/bench/internal/revision"
)

// compare runs the rounds, in turns with another build unless against is empty, and prints the table.
func (p *plan) compare(ctx context.Context, against string, rounds int) error {
	dir, err := os.MkdirTemp("", "costs-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	other, err := p.otherBuild(ctx, against, filepath.Join(dir, "other"))
	if err != nil {
		return fmt.Errorf("-against %s: %w", against, err)
	}
	if p.ci == "" && p.has(ciRow) {
		p.report("building examples/ci")
		if err := revision.Build(ctx, revision.WorkingTree, dir, nil, ciPackage); err != nil {
			return err
		}
		p.ci = filepath.Join(dir, "ci")
	}
	if p.profile != "" {
		if err := os.MkdirAll(p.profile, 0o755); err != nil {
			return err
		}
	}
	ours, theirs := make([][]figure, rounds), make([][]figure, rounds)
	for i := range rounds {
		p.report("round %d of %d", i+1, rounds)
		if other == "" {
			ours[i], err = p.round(ctx, turns{})
		} else {
			ours[i], theirs[i], err = p.roundWith(ctx, other, i%2 == 0)
		}
		if err != nil {
			return err
		}
	}
	if p.profile != "" {
		p.report("the profiles are in %s", p.profile)
	}
	return printTable(os.Stdout, ours, theirs, against)
}

// otherBuild returns the absolute path of the build that -against names, or "". It compiles a commit in dir.
func (p *plan) otherBuild(ctx context.Context, against, dir string) (program string, err error) {
	if against == "" {
		return "", nil
	}
	info, err := os.Stat(against)
	if err != nil {
		return p.build(ctx, against, dir)
	}
	if info.IsDir() {
		return "", errors.New("it is a directory, want a commit or a build of this command")
	}
	if _, err := os.Stat(ciBeside(against)); err != nil && p.has(ciRow) {
		return "", fmt.Errorf("the row ci needs a build of examples/ci in the same directory: %w", err)
	}
	return filepath.Abs(against)
}

func ciBeside(program string) string { return filepath.Join(filepath.Dir(program), "ci") }

// roundWith runs a round in turns with another build. The rounds alternate in which goes first, since the second finds the machine in the
// state that the first has left.
func (p *plan) roundWith(ctx context.Context, program string, first bool) (ours, theirs []figure, err error) {
	cmd := exec.CommandContext(ctx, program, "-json", "-rows", rowNames(p.rows), "-dir", p.dir)
	cmd.Args = append(cmd.Args, "-ci", ciBeside(program))
	cmd.Cancel, cmd.WaitDelay = func() error { return cmd.Process.Signal(os.Interrupt) }, time.Minute // it has processes and files to remove
	for name, count := range map[string]int{
		"-units": p.units, "-ci-jobs": p.ciJobs, "-requests": p.requests, "-sets": p.sets,
		"-jobs": p.jobs, "-commands": p.commands, "-objects": p.objects,
	} {
		cmd.Args = append(cmd.Args, name, strconv.Itoa(count))
	}
	cmd.Stderr = os.Stderr
	to, toErr := cmd.StdinPipe()
	from, fromErr := cmd.StdoutPipe()
	if err := errors.Join(toErr, fromErr); err != nil {
		return nil, nil, err
	}
	if err := cmd.Start(); err != nil {
		return nil, nil, err
	}
	other := turns{from, to}
	if !first {
		other.pass()
	}
	ours, err = p.round(ctx, other)
	if otherErr := errors.Join(to.Close(), json.NewDecoder(from).Decode(&theirs), cmd.Wait()); otherErr != nil {
		err = errors.Join(err, fmt.Errorf("the other build: %w", otherErr))
	}
	if err == nil && !slices.EqualFunc(ours, theirs, func(a, b figure) bool { return a.Name == b.Name }) {
		err = fmt.Errorf("%s has other figures: build it from the same source of this command", program)
	}
	return ours, theirs, err
}

// build compiles this command in dir with the Keelson of a commit, and drops the rows that it lacks.
func (p *plan) build(ctx context.Context, commit, dir string) (program string, err error) {
	var tags []string
	for _, r := range allRows() {
		has, err := revision.Has(ctx, commit, r.needs)
		if err != nil {
			return "", fmt.Errorf("want a commit or a build of this command: %w", err)
		}
		if has {
			continue
		}
		tags = append(tags, r.without)
		if p.has(r.name) {
			p.report("%s has no %s, so the row %s is left out", commit, r.needs, r.name)
			p.rows = slices.DeleteFunc(p.rows, func(chosen row) bool { return chosen.name == r.name })
		}
	}
	if len(p.rows) == 0 {
		return "", fmt.Errorf("%s has none of the rows", commit)
	}
	packages := []string{"./costs"}
	if p.has(ciRow) {
		packages = append(packages, ciPackage)
	}
	p.report("building with %s, which takes a few minutes the first time", commit)
	return filepath.Join(dir, "costs"), revision.Build(ctx, commit, dir, tags, packages...)
}
