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
	"github.com/keelson-dev/keelson/runtime/process"
)

func main() {
	process.Main()
	measure.Main(run, func() error { return measure.Serve(&Server{}, os.Stdin, os.Stdout) })
}

// plan is what one round measures.
type plan struct {
	jobs, commands, objects int
	dir, profile            string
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
	flags.IntVar(&p.commands, "commands", 300, "the number of jobs that run a command in each series, or 0; -jobs 0 implies 0")
	flags.IntVar(&p.objects, "objects", 2000, "the number of objects of each kind, or 0")
	flags.StringVar(&p.dir, "dir", os.TempDir(), "the directory for the data")
	flags.StringVar(&p.profile, "profile", "", "a directory for profiles of this build, which add to its CPU time")
	rounds := flags.Int("rounds", 5, "the number of rounds")
	against := flags.String("against", "", "a commit to compare with, or the path of another build of this command")
	once := flags.Bool("json", false, "run one round in turns with the parent process, and print its figures as JSON")
	if err := flags.Parse(args); err != nil {
		return err
	}
	if p.jobs < 0 || p.commands < 0 || p.objects < 0 || *rounds < 1 || flags.NArg() > 0 {
		return errors.New("want no arguments, no negative counts and at least one round")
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
	for _, part := range []func(context.Context, *subject) error{p.measureJobs, p.measureWrites, p.measureCommands} {
		s, err := startSubject(p, t)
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
		if other, err = p.build(ctx, against, dir); err != nil {
			return fmt.Errorf("build with the commit %s: %w", against, err)
		}
	}
	ours, theirs := make([][]figure, rounds), make([][]figure, rounds)
	for i := range rounds {
		var err error
		if other == "" {
			ours[i], err = p.round(ctx, turns{})
		} else {
			ours[i], theirs[i], err = p.roundWith(ctx, other)
		}
		if err != nil {
			return err
		}
	}
	return printTable(ours, theirs, against)
}

// roundWith runs a round in turns with another build.
func (p *plan) roundWith(ctx context.Context, program string) (ours, theirs []figure, err error) {
	cmd := exec.CommandContext(ctx, program, "-json", "-jobs", strconv.Itoa(p.jobs), "-objects", strconv.Itoa(p.objects), "-dir", p.dir)
	cmd.Args = append(cmd.Args, "-commands", strconv.Itoa(p.commands))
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
	return ours, theirs, err
}

// build compiles this command in dir with the Keelson of a commit. The working directory must be in the module bench.
func (p *plan) build(ctx context.Context, commit, dir string) (program string, err error) {
	const script = `set -e
cd "$(dirname "$(go env GOMOD)")"
git -C .. archive -o "$2/source.tar" "$1"
mkdir "$2/source"
tar -xf "$2/source.tar" -C "$2/source"
cp go.mod go.sum "$2"
go mod edit -replace "github.com/keelson-dev/keelson=$2/source" "$2/go.mod"
go build -tags "$3" -mod=mod -modfile "$2/go.mod" -o "$2/costs" ./costs`
	tags := ""
	if p.jobs == 0 {
		tags = "nojobs"
	} else if exec.CommandContext(ctx, "git", "cat-file", "-e", commit+":container").Run() != nil {
		fmt.Fprintf(os.Stderr, "costs: %s has no package container, so no commands are measured\n", commit)
		tags, p.commands = "nocommands", 0
	}
	cmd := exec.CommandContext(ctx, "sh", "-c", script, "sh", commit, dir, tags)
	cmd.Stderr = os.Stderr
	return dir + "/costs", cmd.Run()
}

func printTable(ours, theirs [][]figure, against string) error {
	w := tabwriter.NewWriter(os.Stdout, 0, 0, 2, ' ', 0)
	if against != "" {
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
		if against != "" {
			fmt.Fprintf(w, "\t%.2f\t%.2f\t%.2f to %.2f", median(other), median(ratios), slices.Min(ratios), slices.Max(ratios))
		}
		fmt.Fprintln(w)
	}
	return w.Flush()
}

func median(values []float64) float64 {
	sorted := slices.Sorted(slices.Values(values))
	return (sorted[len(sorted)/2] + sorted[(len(sorted)-1)/2]) / 2
}
