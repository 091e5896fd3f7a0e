package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/signal"
	"strconv"
	"strings"
	"time"

	"github.com/keelson-dev/keelson/bench/internal/claimsite"
	"github.com/keelson-dev/keelson/bench/internal/measure"
)

// The aims, in claims a second.
const (
	burstAim  = 1000
	refillAim = 300
)

type options struct{ claims, callers, agents int }

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	err := command(ctx, os.Args[1:], os.Stdout)
	stop()
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func command(ctx context.Context, args []string, out io.Writer) error {
	var o options
	flags := flag.NewFlagSet("claims", flag.ContinueOnError)
	list := flags.String("sizes", "1000,10000", "idle units of the sets, separated by commas")
	flags.IntVar(&o.claims, "claims", 1000, "claims in each round")
	flags.IntVar(&o.callers, "callers", 64, "concurrent callers")
	flags.IntVar(&o.agents, "agents", 100, "agents, over which the units are spread")
	if err := flags.Parse(args); err != nil {
		return err
	}
	inRange := o.claims >= 1 && o.callers >= 1 && o.agents >= 1
	if !inRange || flags.NArg() > 0 {
		return errors.New("bench: want -claims, -callers and -agents above 0, and no arguments")
	}
	var sizes []int
	for text := range strings.SplitSeq(*list, ",") {
		size, err := strconv.Atoi(text)
		if err != nil || size < o.claims || size > claimsite.MaxUnits/3 {
			return fmt.Errorf("bench: -sizes has %q, want numbers from -claims to %d", text, claimsite.MaxUnits/3)
		}
		sizes = append(sizes, size)
	}
	load := measure.LoadAverage()
	var b strings.Builder
	measure.Header(&b, "claims", "idle units", "a second", "median", "99th percentile", "CPU for each", "aim")
	for _, size := range sizes {
		burst, refill, err := measureSet(ctx, o, size)
		if err != nil {
			return fmt.Errorf("bench: a set of %d: %w", size, err)
		}
		row(&b, "in a burst", size, burst, burstAim)
		row(&b, "while the set refills", size, refill, refillAim)
	}
	_, err := fmt.Fprintf(out, "machine: %s; load average %s when the run began, and %s when it ended\n\n%s",
		measure.Processor(), load, measure.LoadAverage(), &b)
	return err
}

// measureSet starts a site, measures both rounds, and removes everything.
func measureSet(ctx context.Context, o options, size int) (burst, refill measure.Sample, err error) {
	ctx, cancel := context.WithTimeout(ctx, time.Minute+time.Duration(size)*100*time.Millisecond)
	defer cancel()
	site, err := claimsite.Start(ctx, claimsite.Config{Units: size, Agents: o.agents, Dir: os.TempDir()})
	if err != nil {
		return burst, refill, err
	}
	defer func() { err = errors.Join(err, site.Close()) }()
	if burst, err = site.Claim(ctx, o.callers, o.claims); err != nil {
		return burst, refill, err
	}
	if err := site.Refill(ctx); err != nil {
		return burst, refill, err
	}
	refill, err = site.Claim(ctx, o.callers, o.claims)
	return burst, refill, err
}

func row(b *strings.Builder, name string, size int, s measure.Sample, aim float64) {
	measure.Line(b, name, measure.Number(float64(size)), measure.Number(s.Rate()), measure.Span(float64(s.P50)), measure.Span(float64(s.P99)),
		measure.Span(s.PerOp()), measure.Number(aim)+measure.Verdict(s.Rate() >= aim))
}
