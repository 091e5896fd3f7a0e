package main

import (
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"os/signal"
	"strings"
	"time"

	"github.com/keelson-dev/keelson/bench/internal/gatewaysite"
	"github.com/keelson-dev/keelson/bench/internal/measure"
)

const (
	wakeRateAim    = 200
	wakeLatencyAim = 20 * time.Millisecond
	ratioAim       = 0.8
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
	inRange := o.units >= 1 && o.units <= 5000 && o.rounds >= 1 && o.duration > 0
	if !inRange || flags.NArg() > 0 {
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
	site, err := gatewaysite.Start(ctx, os.TempDir())
	if err != nil {
		return "", err
	}
	defer func() { err = errors.Join(err, site.Close()) }()
	r := results{samples: samples{}}
	if err := measureWakeUps(ctx, site, o.units, &r); err != nil {
		return "", fmt.Errorf("bench: wake-ups: %w", err)
	}
	if err := measureRequests(ctx, site, o, &r); err != nil {
		return "", fmt.Errorf("bench: requests: %w", err)
	}
	if o.json {
		data, err := json.Marshal(r.samples)
		return string(data), err
	}
	return r.report(), nil
}

func measureWakeUps(ctx context.Context, site *gatewaysite.Site, units int, r *results) (err error) {
	if err := site.AddSleepers(ctx, units); err != nil {
		return err
	}
	r.paced, err = site.WakePaced(ctx, units)
	if err := errors.Join(err, site.AwaitSleep(ctx)); err != nil {
		return err
	}
	burst, err := site.WakeBurst(ctx, units)
	r.samples[wakeUps] = []measure.Sample{burst}
	return errors.Join(err, site.AwaitSleep(ctx))
}

func measureRequests(ctx context.Context, site *gatewaysite.Site, o options, r *results) error {
	ways, err := site.AddServers(ctx)
	if err != nil {
		return err
	}
	requests := map[string]func(context.Context) error{
		toUnit: ways.ToUnit, toSet: ways.ToSet, toSetHTTP2: ways.ToSetHTTP2, reverseProxy: ways.ReverseProxy,
	}
	for round := range o.rounds + 1 {
		for figure, request := range requests {
			get := func(ctx context.Context, _ int, _ *rand.Rand) error { return request(ctx) }
			sample, err := measure.Drive(ctx, gatewaysite.RequestCallers, o.duration, 100, get)
			if err != nil {
				return err
			}
			if round > 0 { // the first opens the connections
				r.samples[figure] = append(r.samples[figure], sample)
			}
		}
	}
	return nil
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
