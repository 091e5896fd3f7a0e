package main

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"text/tabwriter"

	"github.com/keelson-dev/keelson/bench/internal/measure"
	"github.com/keelson-dev/keelson/bench/internal/revision"
	"github.com/keelson-dev/keelson/runtime/process"
)

func main() {
	process.Main()
	measure.Main(run, func() error { return measure.Serve(&Server{}, os.Stdin, os.Stdout) })
}

// plan is what one round measures.
type plan struct {
	rows                                             []row
	units, ciJobs, requests, jobs, commands, objects int
	dir, profile                                     string
	ci                                               string // the binary of examples/ci
}

// figure is one result of a round.
type figure struct {
	Name  string
	Value float64
}

func run(ctx context.Context, args []string) error {
	var p plan
	flags := flag.NewFlagSet("costs", flag.ContinueOnError)
	names := flags.String("rows", "", "what to measure, separated by commas: some of "+rowNames(allRows())+
		" (default "+defaultRows+", or "+countedRows+" with -jobs, -commands or -objects)")
	flags.IntVar(&p.units, "units", 1000, "the number of units to claim, and to wake")
	flags.IntVar(&p.ciJobs, "ci-jobs", 250, "the number of jobs for examples/ci")
	flags.IntVar(&p.requests, "requests", 10000, "the number of requests through a tunnel")
	flags.IntVar(&p.jobs, "jobs", 1000, "the number of jobs in each series, or 0")
	flags.IntVar(&p.commands, "commands", 300, "the number of jobs that run a command in each series, or 0; -jobs 0 implies 0")
	flags.IntVar(&p.objects, "objects", 1000, "the number of objects of each kind, or 0")
	flags.StringVar(&p.dir, "dir", os.TempDir(), "the directory for the data")
	flags.StringVar(&p.profile, "profile", "", "a directory for profiles of this build, which add to its CPU time")
	flags.StringVar(&p.ci, "ci", "", "a build of examples/ci to use instead of the working tree's")
	rounds := flags.Int("rounds", 3, "the number of rounds")
	against := flags.String("against", "", "a commit to compare with, or the path of another build of this command, with its ci beside it")
	once := flags.Bool("json", false, "run one round in turns with the parent process, and print its figures as JSON")
	if err := flags.Parse(args); err != nil {
		return err
	}
	if min(p.jobs, p.commands, p.objects) < 0 || min(p.units, p.ciJobs, p.requests, *rounds) < 1 || flags.NArg() > 0 {
		return errors.New("want no arguments, no negative counts, and -units, -ci-jobs, -requests and -rounds above 0")
	}
	implied := defaultRows
	flags.Visit(func(f *flag.Flag) {
		if f.Name == "jobs" || f.Name == "commands" || f.Name == "objects" {
			implied = countedRows
		}
	})
	if err := p.chooseRows(cmp.Or(*names, implied)); err != nil {
		return err
	}
	if *once {
		parent := turns{os.Stdin, os.Stdout}
		parent.wait()
		figures, err := p.round(ctx, parent)
		return errors.Join(err, json.NewEncoder(os.Stdout).Encode(figures))
	}
	return p.compare(ctx, *against, *rounds)
}

func (p *plan) round(ctx context.Context, t turns) (figures []figure, err error) {
	for _, r := range p.rows {
		s, err := startSubject(p, t)
		if err != nil {
			return nil, err
		}
		if err := errors.Join(r.measure(p, ctx, s), s.stop()); err != nil {
			return nil, fmt.Errorf("%s: %w", r.name, err)
		}
		figures = append(figures, s.figures...)
	}
	return figures, nil
}

func (p *plan) compare(ctx context.Context, against string, rounds int) error {
	dir, err := os.MkdirTemp("", "costs-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	other := against
	if _, err := os.Stat(against); against != "" && err != nil {
		if other, err = p.build(ctx, against, filepath.Join(dir, "other")); err != nil {
			return err
		}
	}
	if p.ci == "" && p.has(ciRow) {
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
		if other == "" {
			ours[i], err = p.round(ctx, turns{})
		} else {
			ours[i], theirs[i], err = p.roundWith(ctx, other)
		}
		if err != nil {
			return err
		}
	}
	return printTable(os.Stdout, ours, theirs, against)
}

// roundWith runs a round in turns with another build.
func (p *plan) roundWith(ctx context.Context, program string) (ours, theirs []figure, err error) {
	cmd := exec.CommandContext(ctx, program, "-json", "-rows", rowNames(p.rows), "-dir", p.dir)
	cmd.Args = append(cmd.Args, "-ci", filepath.Join(filepath.Dir(program), "ci"))
	for name, count := range map[string]int{
		"-units": p.units, "-ci-jobs": p.ciJobs, "-requests": p.requests, "-jobs": p.jobs, "-commands": p.commands, "-objects": p.objects,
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
	ours, err = p.round(ctx, turns{from, to})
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
			return "", err
		}
		if has {
			continue
		}
		tags = append(tags, r.without)
		if p.has(r.name) {
			fmt.Fprintf(os.Stderr, "costs: %s has no %s, so the row %s is left out\n", commit, r.needs, r.name)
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
	return filepath.Join(dir, "costs"), revision.Build(ctx, commit, dir, tags, packages...)
}

// printTable prints the median and the range of each figure. With another build, the range is that of the ratios.
func printTable(out io.Writer, ours, theirs [][]figure, against string) error {
	w := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	if against == "" {
		fmt.Fprintln(w, "\tthis build\trange")
	} else {
		fmt.Fprintf(w, "\tthis build\t%s\tratio\trange\n", against)
	}
	for i, f := range ours[0] {
		var own, other, ratios []float64
		for round := range ours {
			own = append(own, ours[round][i].Value)
			if against != "" {
				other = append(other, theirs[round][i].Value)
				ratios = append(ratios, own[round]/other[round])
			}
		}
		fmt.Fprintf(w, "%s\t%.2f", f.Name, median(own))
		spread := own
		if against != "" {
			spread = ratios
			fmt.Fprintf(w, "\t%.2f\t%.2f", median(other), median(ratios))
		}
		fmt.Fprintf(w, "\t%.2f to %.2f\n", slices.Min(spread), slices.Max(spread))
	}
	return w.Flush()
}

func median(values []float64) float64 {
	sorted := slices.Sorted(slices.Values(values))
	return (sorted[len(sorted)/2] + sorted[(len(sorted)-1)/2]) / 2
}
