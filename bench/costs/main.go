package main

import (
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"text/tabwriter"

	"github.com/keelson-dev/keelson/bench/internal/measure"
)

func main() {
	measure.Main(run, func() error { return measure.Serve(&Server{}, os.Stdin, os.Stdout) })
}

// plan is what one round measures.
type plan struct {
	jobs, objects int
	dir, profile  string
}

// figure is one result of a round.
type figure struct {
	Name  string
	Value float64
}

func run(ctx context.Context, args []string) error {
	var p plan
	flags := flag.NewFlagSet("costs", flag.ContinueOnError)
	flags.IntVar(&p.jobs, "jobs", 1000, "the number of jobs in each series, or 0")
	flags.IntVar(&p.objects, "objects", 2000, "the number of objects of each kind, or 0")
	flags.StringVar(&p.dir, "dir", os.TempDir(), "the directory for the data")
	flags.StringVar(&p.profile, "profile", "", "a directory for profiles of this build, which add to its CPU time")
	rounds := flags.Int("rounds", 3, "the number of rounds")
	against := flags.String("against", "", "a commit to compare with, or the path of another build of this command")
	once := flags.Bool("json", false, "run one round, and print its figures as JSON")
	if err := flags.Parse(args); err != nil {
		return err
	}
	if p.jobs < 0 || p.objects < 0 || *rounds < 1 || flags.NArg() > 0 {
		return errors.New("want no arguments, no negative counts and at least one round")
	}
	if *once {
		figures, err := p.round(ctx)
		return errors.Join(err, json.NewEncoder(os.Stdout).Encode(figures))
	}
	return p.compare(ctx, *against, *rounds)
}

func (p *plan) round(ctx context.Context) (figures []figure, err error) {
	for _, part := range []func(context.Context, *subject) error{p.measureJobs, p.measureWrites} {
		s, err := startSubject(p)
		if err != nil {
			return nil, err
		}
		if err := errors.Join(part(ctx, s), s.stop()); err != nil {
			return nil, err
		}
		figures = append(figures, s.figures...)
	}
	return figures, nil
}

func (p *plan) compare(ctx context.Context, against string, rounds int) error {
	other := against
	if _, err := os.Stat(against); against != "" && err != nil {
		dir, err := os.MkdirTemp("", "costs-")
		if err != nil {
			return err
		}
		defer os.RemoveAll(dir)
		if other, err = build(ctx, against, dir); err != nil {
			return fmt.Errorf("build with the commit %s: %w", against, err)
		}
	}
	var ours, theirs [][]figure
	for range rounds {
		figures, err := p.round(ctx)
		if err != nil {
			return err
		}
		ours = append(ours, figures)
		if other != "" {
			if figures, err = p.roundOf(ctx, other); err != nil {
				return fmt.Errorf("%s: %w", against, err)
			}
			theirs = append(theirs, figures)
		}
	}
	return printTable(ours, theirs, against)
}

// roundOf runs a round in another build.
func (p *plan) roundOf(ctx context.Context, program string) (figures []figure, err error) {
	cmd := exec.CommandContext(ctx, program, "-json", "-jobs", strconv.Itoa(p.jobs), "-objects", strconv.Itoa(p.objects), "-dir", p.dir)
	cmd.Stderr = os.Stderr
	out, err := cmd.Output()
	if err != nil {
		return nil, err
	}
	err = json.Unmarshal(out, &figures)
	return figures, err
}

// build compiles this command in dir with the Keelson of a commit. The working directory must be in the module bench.
func build(ctx context.Context, commit, dir string) (program string, err error) {
	const script = `set -e
cd "$(dirname "$(go env GOMOD)")"
git -C .. archive -o "$2/source.tar" "$1"
mkdir "$2/source"
tar -xf "$2/source.tar" -C "$2/source"
cp go.mod go.sum "$2"
go mod edit -replace "github.com/keelson-dev/keelson=$2/source" "$2/go.mod"
go build -mod=mod -modfile "$2/go.mod" -o "$2/costs" ./costs`
	cmd := exec.CommandContext(ctx, "sh", "-c", script, "sh", commit, dir)
	cmd.Stderr = os.Stderr
	return dir + "/costs", cmd.Run()
}

func printTable(ours, theirs [][]figure, against string) error {
	median := func(value func(round int) float64) float64 {
		values := make([]float64, len(ours))
		for round := range values {
			values[round] = value(round)
		}
		slices.Sort(values)
		return (values[len(values)/2] + values[(len(values)-1)/2]) / 2
	}
	w := tabwriter.NewWriter(os.Stdout, 0, 0, 2, ' ', 0)
	if theirs != nil {
		fmt.Fprintf(w, "\tthis build\t%s\tratio\n", against)
	}
	for i, f := range ours[0] {
		fmt.Fprintf(w, "%s\t%.2f", f.Name, median(func(r int) float64 { return ours[r][i].Value }))
		if theirs != nil {
			fmt.Fprintf(w, "\t%.2f", median(func(r int) float64 { return theirs[r][i].Value }))
			fmt.Fprintf(w, "\t%.2f", median(func(r int) float64 { return ours[r][i].Value / theirs[r][i].Value }))
		}
		fmt.Fprintln(w)
	}
	return w.Flush()
}
