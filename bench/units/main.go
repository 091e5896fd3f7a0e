package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/signal"
	"slices"
	"strings"
	"time"

	"github.com/keelson-dev/keelson/bench/internal/measure"
	"github.com/keelson-dev/keelson/runtime/process"
)

// processAim is the aim for the median start of a unit on the process runtime.
const processAim = 50 * time.Millisecond

type options struct {
	endpoint       string
	starts, rounds int
}

func main() {
	process.Main()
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
	flags := flag.NewFlagSet("units", flag.ContinueOnError)
	flags.StringVar(&o.endpoint, "containerd", "", "socket of a containerd from .ci/containerd, whose pods are removed; empty means processes")
	flags.IntVar(&o.starts, "starts", 10, "units and pods in each round")
	flags.IntVar(&o.rounds, "rounds", 4, "rounds")
	if err := flags.Parse(args); err != nil {
		return err
	}
	inRange := o.starts >= 1 && o.starts <= 100 && o.rounds >= 1
	if !inRange || flags.NArg() > 0 {
		return errors.New("bench: want -starts from 1 to 100, -rounds above 0, and no arguments")
	}
	load := measure.LoadAverage()
	subjects := []subject{{"unit", startAgent}, {"pod", startKubelet}}
	times := map[string][]time.Duration{}
	for range o.rounds {
		for _, s := range subjects {
			block, err := measureStarts(ctx, o, s)
			if err != nil {
				return fmt.Errorf("bench: %s: %w", s.name, err)
			}
			times[s.name] = append(times[s.name], block...)
		}
		slices.Reverse(subjects)
	}
	_, err := fmt.Fprintf(out, "machine: %s; load average %s when the run began, and %s when it ended\n\n%s",
		measure.Processor(), load, measure.LoadAverage(), report(o, times["unit"], times["pod"]))
	return err
}

func report(o options, units, pods []time.Duration) string {
	percentile := func(times []time.Duration, p int) float64 {
		return float64(slices.Sorted(slices.Values(times))[len(times)*p/100])
	}
	var b strings.Builder
	row := func(name string, p int, aim string) {
		unit, pod := percentile(units, p), percentile(pods, p)
		measure.Line(&b, name, measure.Span(unit), measure.Span(pod), measure.Times(pod/unit), aim)
	}
	median := measure.Median(units)
	aim := measure.Times(1) + measure.Verdict(median <= measure.Median(pods))
	if o.endpoint == "" {
		aim = measure.Span(float64(processAim)) + measure.Verdict(median <= processAim)
	}
	measure.Header(&b, "create to running", "unit", "pod", "ratio", "aim")
	row("median", 50, aim)
	row("90th percentile", 90, "")
	return b.String()
}
