package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/keelson-dev/keelson/bench/internal/measure"
)

func main() {
	measure.Main(func(ctx context.Context, args []string) error { return command(ctx, args, os.Stdout) }, func() error { return measure.Serve(new(Member), os.Stdin, os.Stdout) })
}

func command(ctx context.Context, args []string, out io.Writer) error {
	flags := flag.NewFlagSet("growth", flag.ContinueOnError)
	quick := flags.Bool("quick", false, "measure 100 and 1,000 objects, within half a minute")
	tiny := flags.Bool("tiny", false, "measure so little that the figures say nothing, within seconds")
	objects := flags.Int("objects", 10_000, "compare this many objects with a tenth of them")
	only := flags.String("only", "", "measure only these, with commas between: "+strings.Join(names(), ", "))
	profile := flags.String("profile", "", "write processor profiles into this directory")
	if err := flags.Parse(args); err != nil {
		return err
	}
	order := Order{Few: *objects / 10, Many: *objects}
	switch {
	case *objects < 100:
		return fmt.Errorf("growth: -objects %d: want at least 100", *objects)
	case *tiny:
		order.Few, order.Many = 10, 40
	case *quick:
		order.Few, order.Many = 100, 1000
	}
	wanted := names()
	if *only != "" {
		wanted = strings.Split(*only, ",")
		for _, name := range wanted {
			if !slices.Contains(names(), name) {
				return fmt.Errorf("growth: -only %s: there are %s", name, strings.Join(names(), ", "))
			}
		}
	}
	if *profile != "" {
		var err error
		if order.Profile, err = filepath.Abs(*profile); err != nil {
			return err
		}
		if err := os.MkdirAll(order.Profile, 0o755); err != nil {
			return err
		}
	}
	var table strings.Builder
	measure.Header(&table, "processor time for one", fmt.Sprintf("of %d", order.Few), fmt.Sprintf("of %d", order.Many), "×")
	_, _ = fmt.Fprint(out, table.String())
	for _, name := range wanted {
		order.Subject = name
		figures, err := ask(ctx, order)
		if err != nil {
			return fmt.Errorf("growth: %s: %w", name, err)
		}
		table.Reset()
		measure.Line(&table, name, measure.Span(float64(figures.Few)), measure.Span(float64(figures.Many)), measure.Times(float64(figures.Many)/float64(figures.Few)))
		_, _ = fmt.Fprint(out, table.String())
	}
	return nil
}

// ask measures one subject in a separate process.
func ask(ctx context.Context, order Order) (figures Figures, err error) {
	p, err := measure.Start()
	if err != nil {
		return figures, err
	}
	defer func() { err = errors.Join(err, p.Stop()) }()
	call := p.RPC.Go("Member.Measure", order, &figures, nil)
	select {
	case <-call.Done:
		return figures, call.Error
	case <-ctx.Done():
		return figures, ctx.Err()
	}
}

// Order specifies what a [Member] measures.
type Order struct {
	Subject   string
	Few, Many int
	Profile   string // directory for CPU profiles; empty disables profiling
}

// Figures holds the CPU time per object in a cluster with few objects and in one with many.
type Figures struct{ Few, Many time.Duration }
