package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"log"
	"os"
	"os/signal"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/keelson-dev/keelson/bench/internal/measure"
)

func main() {
	measure.Main(func(ctx context.Context, args []string) error {
		ctx, stop := signal.NotifyContext(ctx, syscall.SIGTERM) // a frozen member would not notice this process's exit
		defer stop()
		return command(ctx, args, os.Stdout, os.Stderr)
	}, func() error { return measure.Serve(new(Child), os.Stdin, os.Stdout) })
}

// plan holds the command's flags.
type plan struct {
	scenarios           []scenario
	faults              []unitFault
	grace               time.Duration
	outage, settle      time.Duration
	idle, timeout, ping time.Duration
	rate                int
	logs                bool
	progress            *log.Logger
}

func command(ctx context.Context, args []string, out, progress io.Writer) error {
	p, err := parse(args, progress)
	if err != nil {
		return err
	}
	s := &site{plan: p}
	defer s.close()
	if err := s.start(ctx); err != nil {
		return fmt.Errorf("traffic: start: %w", err)
	}
	if p.idle > 0 {
		return s.measureIdle(ctx, out)
	}
	var tables strings.Builder
	defer func() { fmt.Fprintf(out, "machine: %s\n%s", measure.Processor(), &tables) }() // also what was measured before a failure
	if len(p.faults) > 0 {
		tables.WriteString("\n")
		err = s.measureFaults(ctx, &tables)
	}
	if len(p.scenarios) > 0 && ctx.Err() == nil {
		tables.WriteString("\n")
		err = errors.Join(err, s.measureScenarios(ctx, &tables))
	}
	return err
}

func (s *site) measureScenarios(ctx context.Context, table *strings.Builder) error {
	if _, err := s.createSet(ctx, setName, replicas); err != nil {
		return fmt.Errorf("traffic: start: %w", err)
	}
	measure.Header(table, "scenario", "failed requests", "longest delay", "aim", "streams cut", "ended with their unit", "load average")
	var failures []error
	for _, sc := range s.scenarios {
		r, err := s.observe(ctx, sc)
		if err != nil {
			return fmt.Errorf("traffic: %s: %w", sc.name, err)
		}
		s.progress.Printf("%s: %s", sc.name, r)
		aim := ""
		if sc.aim > 0 {
			aim = sc.aim.String() + measure.Verdict(r.delay <= sc.aim)
		}
		measure.Line(table, sc.name, fmt.Sprintf("%d of %d", r.failed, r.requests), measure.Span(float64(r.delay)), aim,
			strconv.Itoa(len(r.cut)), strconv.Itoa(r.endedWithUnit), measure.LoadAverage())
		if r.failed+len(r.cut) > 0 {
			failures = append(failures, fmt.Errorf("traffic: %s: %s", sc.name, r))
		}
	}
	return errors.Join(failures...)
}

func parse(args []string, progress io.Writer) (*plan, error) {
	p := &plan{scenarios: scenarios(), faults: unitFaults(), progress: log.New(progress, "", log.Ltime)}
	var names []string
	for _, f := range p.faults {
		names = append(names, f.name)
	}
	for _, sc := range p.scenarios {
		names = append(names, sc.name)
	}
	flags := flag.NewFlagSet("traffic", flag.ContinueOnError)
	flags.SetOutput(progress)
	only := flags.String("only", strings.Join(names, ","), "scenarios to run, separated by commas")
	flags.DurationVar(&p.outage, "outage", 50*time.Second, "how long a fault lasts; an agent may be silent for 40s")
	flags.DurationVar(&p.grace, "grace", 10*time.Second, "time to detect a faulty unit, before -outage; a rollout gets three times that")
	flags.DurationVar(&p.settle, "settle", 5*time.Second, "how long the traffic runs before and after each change")
	flags.DurationVar(&p.idle, "idle", 0, "instead of the scenarios, count the IP bytes of idle agents for this long")
	flags.DurationVar(&p.timeout, "timeout", 0, "Agents.Timeout; 0 means the default")
	flags.DurationVar(&p.ping, "ping-interval", 0, "the agents' PingInterval; 0 means the default")
	flags.IntVar(&p.rate, "rate", 10, "requests a second at each gateway")
	flags.BoolVar(&p.logs, "logs", false, "show the logs of members, gateways and agents")
	if err := flags.Parse(args); err != nil {
		return nil, err
	}
	if p.rate <= 0 || min(p.outage, p.grace, p.settle) <= 0 || flags.NArg() > 0 {
		return nil, errors.New("traffic: want -rate, -outage, -grace and -settle above 0, and no arguments")
	}
	if p.idle < 0 || (p.idle > 0 && *only != strings.Join(names, ",")) {
		return nil, errors.New("traffic: want -idle above 0, and not with -only")
	}
	chosen := strings.Split(*only, ",")
	for _, name := range chosen {
		if !slices.Contains(names, name) {
			return nil, fmt.Errorf("traffic: -only: %q, want any of %s", name, strings.Join(names, ", "))
		}
	}
	p.scenarios = slices.DeleteFunc(p.scenarios, func(sc scenario) bool { return !slices.Contains(chosen, sc.name) })
	p.faults = slices.DeleteFunc(p.faults, func(f unitFault) bool { return !slices.Contains(chosen, f.name) })
	return p, nil
}
