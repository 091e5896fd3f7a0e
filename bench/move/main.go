package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"strings"

	"github.com/keelson-dev/keelson/bench/internal/measure"
)

// aim is the minimum speed of a move, as a fraction of tar's.
const aim = 0.5

type options struct {
	large         int64
	files, rounds int
	profiles      string
}

func main() {
	measure.Main(func(ctx context.Context, args []string) error { return command(ctx, args, os.Stdout) },
		func() error { return measure.Serve(new(Child), os.Stdin, os.Stdout) })
}

func command(ctx context.Context, args []string, out io.Writer) (err error) {
	var o options
	flags := flag.NewFlagSet("move", flag.ContinueOnError)
	flags.Int64Var(&o.large, "large", 2000, "size of the large file in MB")
	flags.IntVar(&o.files, "files", 100_000, "small files")
	flags.IntVar(&o.rounds, "rounds", 3, "rounds")
	flags.StringVar(&o.profiles, "profiles", "", "`directory` for a CPU profile of each process in the last move")
	if err := flags.Parse(args); err != nil {
		return err
	}
	inRange := o.large >= 0 && o.files >= 0 && o.rounds >= 1
	if !inRange || flags.NArg() > 0 {
		return errors.New("bench: want -large and -files of at least 0, -rounds above 0, and no arguments")
	}
	load, s := measure.LoadAverage(), &site{options: o}
	defer func() { err = errors.Join(err, s.close()) }()
	if err := s.start(ctx); err != nil {
		return fmt.Errorf("bench: start: %w", err)
	}
	var moves, tars []measure.Sample
	for round := range o.rounds {
		tar, move, err := s.round(ctx)
		if err != nil {
			return fmt.Errorf("bench: round %d: %w", round+1, err)
		}
		tars, moves = append(tars, tar), append(moves, move)
	}
	_, err = fmt.Fprintf(out, "machine: %s; load average %s when the run began, and %s when it ended\n\n%s",
		measure.Processor(), load, measure.LoadAverage(), s.tables(moves, tars))
	return err
}

func (s *site) tables(moves, tars []measure.Sample) string {
	var b strings.Builder
	elapsed := func(s measure.Sample) float64 { return float64(s.Elapsed) }
	cpu := func(s measure.Sample) float64 { return float64(s.CPU) }
	row := func(name string, figure func(measure.Sample) float64, aim string) {
		measure.Line(&b, name, measure.Span(measure.OfSamples(moves, figure)), measure.Span(measure.OfSamples(tars, figure)),
			measure.Times(measure.Ratio(tars, moves, figure)), aim)
	}
	measure.Header(&b, fmt.Sprintf("%d MB and %d small files", s.large, s.files), "move", "tar", "ratio", "aim")
	row("time", elapsed, measure.Times(aim)+measure.Verdict(measure.Ratio(tars, moves, elapsed) >= aim))
	row("CPU time of all processes", cpu, "")
	b.WriteString("\n")
	measure.Header(&b, "memory", "before the first move", "peak")
	for _, p := range s.processes {
		measure.Line(&b, p.name, measure.Bytes(float64(p.idle)), measure.Bytes(float64(p.peak)))
	}
	return b.String()
}
