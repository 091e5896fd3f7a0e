package main

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"os"

	"github.com/keelson-dev/keelson/bench/internal/measure"
	"github.com/keelson-dev/keelson/runtime/process"
)

func main() {
	process.Main()
	measure.Main(run, func() error { return measure.Serve(&Server{}, os.Stdin, os.Stdout) })
}

// plan is what one round measures.
type plan struct {
	rows                                                   []row
	units, ciJobs, requests, sets, jobs, commands, objects int
	dir, profile                                           string
	ci                                                     string // the binary of examples/ci
	progress                                               bool   // report it on standard error
}

func (p *plan) report(format string, args ...any) {
	if p.progress {
		fmt.Fprintf(os.Stderr, "costs: "+format+"\n", args...)
	}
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
	flags.IntVar(&p.units, "units", 1000, "the number of units to claim and to wake, and a fifth of the replicas to spread")
	flags.IntVar(&p.ciJobs, "ci-jobs", 250, "the number of jobs for examples/ci")
	flags.IntVar(&p.requests, "requests", 10000, "the number of requests through a tunnel, and ten times that of the sparse ones")
	flags.IntVar(&p.sets, "sets", 5000, "the number of sets that is compared with 200")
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
	if flags.NArg() > 0 {
		return fmt.Errorf("got the argument %q, want only flags", flags.Arg(0))
	}
	for name, least := range map[string]int{
		"units": 1, "ci-jobs": 1, "requests": 1, "sets": 1, "rounds": 1, "jobs": 0, "commands": 0, "objects": 0,
	} {
		if count := flags.Lookup(name).Value.(flag.Getter).Get().(int); count < least {
			return fmt.Errorf("-%s is %d, want at least %d", name, count, least)
		}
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
		parent.yield() // if this process went first, the parent waits for one more turn
		return errors.Join(err, json.NewEncoder(os.Stdout).Encode(figures))
	}
	if err := p.rejectUnusedFlags(flags); err != nil {
		return err
	}
	p.progress = true
	return p.compare(ctx, *against, *rounds)
}

func (p *plan) round(ctx context.Context, t turns) (figures []figure, err error) {
	for _, r := range p.rows {
		p.report("  %s", r.name)
		s, err := startSubject(p, t)
		if err != nil {
			return nil, err
		}
		if err := errors.Join(r.measure(p, ctx, s), s.stop()); err != nil {
			return nil, fmt.Errorf("%s: %w", r.name, err)
		}
		figures = append(figures, s.figures...)
	}
	if len(figures) == 0 {
		return nil, fmt.Errorf("the rows %s have nothing to measure: want -jobs, -commands or -objects above 0", rowNames(p.rows))
	}
	return figures, nil
}
