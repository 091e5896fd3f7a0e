package main

import (
	"context"
	"encoding/json"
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
	ratioAim       = 0.8

	pace           = time.Second / 50
	wakeCallers    = 64
	requestCallers = 32
)

type options struct {
	units, rounds int
	duration      time.Duration
	against       string
	json          bool
}

type results struct {
	paced []time.Duration // sorted
	samples
}

// The figures that are rates.
const (
	wakeUps      = "wake-ups a second"
	toUnit       = "requests a second, tunnel"
	toSet        = "requests a second, set"
	toSetHTTP2   = "requests a second, set, HTTP/2 POST"
	reverseProxy = "requests a second, ReverseProxy"
)

// samples has the rounds of each figure.
type samples map[string][]measure.Sample

func (s samples) rate(figure string) string {
	return measure.Number(measure.OfSamples(s[figure], measure.Sample.Rate))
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

func command(ctx context.Context, args []string, out io.Writer) error {
	var o options
	flags := flag.NewFlagSet("gateway", flag.ContinueOnError)
	flags.IntVar(&o.units, "units", 1000, "units to wake")
	flags.IntVar(&o.rounds, "rounds", 5, "rounds of requests")
	flags.DurationVar(&o.duration, "duration", 2*time.Second, "length of a round, for each proxy")
	flags.StringVar(&o.against, "against", "", "compare the rates with those of a `commit`, such as 2ca0ad0b")
	flags.BoolVar(&o.json, "json", false, "print the samples of the rates as JSON")
	if err := flags.Parse(args); err != nil {
		return err
	}
	if o.units < 1 || o.units > 5000 || o.rounds < 1 || o.duration <= 0 || flags.NArg() > 0 {
		return errors.New("bench: want -units from 1 to 5000, -rounds and -duration above 0, and no arguments")
	}
	if o.json && o.against != "" {
		return errors.New("bench: want -json or -against, not both")
	}
	load, run := measure.LoadAverage(), measureAll
	if o.against != "" {
		run = compare
	}
	report, err := run(ctx, o)
	if err != nil {
		return err
	}
	if !o.json {
		report = fmt.Sprintf("machine: %s; load average %s when the run began, and %s when it ended\n\n%s",
			measure.Processor(), load, measure.LoadAverage(), report)
	}
	_, err = io.WriteString(out, report)
	return err
}

func measureAll(ctx context.Context, o options) (report string, err error) {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Minute+8*time.Duration(o.rounds)*o.duration)
	defer cancel()
	s := &service{}
	defer func() { err = errors.Join(err, s.stop()) }()
	if err := s.start(ctx); err != nil {
		return "", err
	}
	r := results{samples: samples{}}
	if err := measureWakeUps(ctx, s, o.units, &r); err != nil {
		return "", fmt.Errorf("bench: wake-ups: %w", err)
	}
	if err := measureRequests(ctx, s, o, &r); err != nil {
		return "", fmt.Errorf("bench: requests: %w", err)
	}
	if o.json {
		data, err := json.Marshal(r.samples)
		return string(data), err
	}
	return r.report(), nil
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
			errs[i] = s.get(ctx, s.waker, name(i))
			r.paced[i] = time.Since(due)
		})
	}
	callers.Wait()
	slices.Sort(r.paced)
	if err := errors.Join(errors.Join(errs...), s.awaitSleep(ctx)); err != nil {
		return err
	}
	burst, err := measure.Each(ctx, wakeCallers, units, func(ctx context.Context, _, i int) error {
		return s.get(ctx, s.waker, name(i))
	})
	r.samples[wakeUps] = []measure.Sample{burst}
	return errors.Join(err, s.awaitSleep(ctx))
}

func (r *results) report() string {
	var b strings.Builder
	measure.Header(&b, "figure", "result", "aim")
	rate := r.samples[wakeUps][0].Rate()
	measure.Line(&b, wakeUps, measure.Number(rate), measure.Number(wakeRateAim)+measure.Verdict(rate >= wakeRateAim))
	measure.Line(&b, "wake-up at 50 a second, median", measure.Span(float64(measure.Median(r.paced))), "")
	p95 := r.paced[len(r.paced)*95/100]
	measure.Line(&b, "wake-up at 50 a second, 95th percentile", measure.Span(float64(p95)),
		measure.Span(float64(wakeLatencyAim))+measure.Verdict(p95 <= wakeLatencyAim))
	for _, figure := range []string{toSet, toSetHTTP2, toUnit, reverseProxy} {
		measure.Line(&b, figure, r.rate(figure), "")
	}
	ratio := measure.Ratio(r.samples[toUnit], r.samples[reverseProxy], measure.Sample.Rate)
	measure.Line(&b, "ratio", measure.Times(ratio), measure.Times(ratioAim)+measure.Verdict(ratio >= ratioAim))
	return b.String()
}
