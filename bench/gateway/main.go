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
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/keelson-dev/keelson/bench/internal/measure"
)

const (
	wakeRateAim    = 200
	wakeLatencyAim = 20 * time.Millisecond
	ratioAim       = 0.3

	pace           = time.Second / 50
	wakeCallers    = 64
	requestCallers = 32
)

type options struct {
	units, rounds int
	duration      time.Duration
}

type results struct {
	paced           []time.Duration // sorted
	burst           measure.Sample
	tunnel, reverse []measure.Sample
}

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	err := command(ctx, os.Args[1:], os.Stdout)
	stop()
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func command(ctx context.Context, args []string, out io.Writer) (err error) {
	var o options
	flags := flag.NewFlagSet("gateway", flag.ContinueOnError)
	flags.IntVar(&o.units, "units", 1000, "units to wake")
	flags.IntVar(&o.rounds, "rounds", 5, "rounds of requests")
	flags.DurationVar(&o.duration, "duration", 2*time.Second, "length of a round, for each proxy")
	if err := flags.Parse(args); err != nil {
		return err
	}
	if o.units < 1 || o.units > 5000 || o.rounds < 1 || o.duration <= 0 || flags.NArg() > 0 {
		return errors.New("bench: want -units from 1 to 5000, -rounds and -duration above 0, and no arguments")
	}
	load := measure.LoadAverage()
	ctx, cancel := context.WithTimeout(ctx, 10*time.Minute+2*time.Duration(o.rounds)*o.duration)
	defer cancel()
	s := &service{}
	defer func() { err = errors.Join(err, s.stop()) }()
	if err := s.start(ctx); err != nil {
		return err
	}
	var r results
	if err := measureWakeUps(ctx, s, o.units, &r); err != nil {
		return fmt.Errorf("bench: wake-ups: %w", err)
	}
	if err := measureRequests(ctx, s, o, &r); err != nil {
		return fmt.Errorf("bench: requests: %w", err)
	}
	_, err = fmt.Fprintf(out, "machine: %s; load average %s when the run began, and %s when it ended\n\n%s",
		measure.Processor(), load, measure.LoadAverage(), r.report())
	return err
}

func measureWakeUps(ctx context.Context, s *service, units int, r *results) error {
	name := func(i int) string { return "sleeper-" + strconv.Itoa(i) }
	_, err := measure.Each(ctx, 8, units, func(ctx context.Context, _, i int) error { return s.create(ctx, name(i), true) })
	if err == nil {
		err = s.awaitSleep(ctx)
	}
	if err != nil {
		return err
	}
	var callers sync.WaitGroup
	began, errs := time.Now(), make([]error, units)
	r.paced = make([]time.Duration, units)
	for i := 0; i < units && ctx.Err() == nil; i++ {
		due := began.Add(time.Duration(i) * pace)
		time.Sleep(time.Until(due))
		callers.Go(func() {
			errs[i] = s.get(ctx, s.gateway, name(i))
			r.paced[i] = time.Since(due)
		})
	}
	callers.Wait()
	slices.Sort(r.paced)
	if err := errors.Join(errors.Join(errs...), s.awaitSleep(ctx)); err != nil {
		return err
	}
	r.burst, err = measure.Each(ctx, wakeCallers, units, func(ctx context.Context, _, i int) error {
		return s.get(ctx, s.gateway, name(i))
	})
	return errors.Join(err, s.awaitSleep(ctx))
}

func (r *results) report() string {
	var b strings.Builder
	measure.Header(&b, "figure", "result", "aim")
	rate := r.burst.Rate()
	measure.Line(&b, "wake-ups a second", measure.Number(rate), measure.Number(wakeRateAim)+measure.Verdict(rate >= wakeRateAim))
	measure.Line(&b, "wake-up at 50 a second, median", measure.Span(float64(measure.Median(r.paced))), "")
	p95 := r.paced[len(r.paced)*95/100]
	measure.Line(&b, "wake-up at 50 a second, 95th percentile", measure.Span(float64(p95)),
		measure.Span(float64(wakeLatencyAim))+measure.Verdict(p95 <= wakeLatencyAim))
	measure.Line(&b, "requests a second, tunnel", measure.Number(measure.OfSamples(r.tunnel, measure.Sample.Rate)), "")
	measure.Line(&b, "requests a second, ReverseProxy", measure.Number(measure.OfSamples(r.reverse, measure.Sample.Rate)), "")
	ratio := measure.Ratio(r.tunnel, r.reverse, measure.Sample.Rate)
	measure.Line(&b, "ratio", measure.Times(ratio), measure.Times(ratioAim)+measure.Verdict(ratio >= ratioAim))
	return b.String()
}
