package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"log"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/keelson-dev/keelson/bench/internal/measure"
)

func main() {
	measure.Main(
		func(ctx context.Context, args []string) error { return command(ctx, args, os.Stdout, os.Stderr) },
		func() error { return measure.Serve(new(Child), os.Stdin, os.Stdout) },
	)
}

// plan holds the command's flags.
type plan struct {
	sizes                                      []int
	real, members, jobs, sets, objects, rounds int
	hold, timeout, patience, traffic, ramp     time.Duration
	restart, shared                            bool
	dir, agentDir, profiles                    string
	progress                                   *log.Logger
}

func command(ctx context.Context, args []string, out, progress io.Writer) error {
	p, err := parse(args, progress)
	if err != nil {
		return err
	}
	if p.profiles != "" {
		if err := os.MkdirAll(p.profiles, 0o755); err != nil {
			return err
		}
	}
	var fleets, sets, objects table
	defer func() { fmt.Fprint(out, fleets.String(), sets.String(), objects.String()) }() // also what was measured before a failure
	for _, size := range p.sizes {
		fleets.addColumn(fmt.Sprintf("%d agents", size))
		for range p.rounds {
			if err := measureFleet(ctx, p, size, &fleets); err != nil {
				return fmt.Errorf("fleet: %d agents: %w", size, err)
			}
		}
	}
	if p.sets > 0 {
		sets.addColumn("sets")
		for range p.rounds {
			if err := measureSets(ctx, p, &sets); err != nil {
				return fmt.Errorf("fleet: sets: %w", err)
			}
		}
	}
	if p.objects > 0 {
		objects.addColumn(fmt.Sprintf("%d custom objects", p.objects))
		for range p.rounds {
			if err := measureObjects(ctx, p, &objects); err != nil {
				return fmt.Errorf("fleet: custom objects: %w", err)
			}
		}
	}
	return nil
}

func parse(args []string, progress io.Writer) (*plan, error) {
	p := &plan{progress: log.New(progress, "", log.Ltime)}
	flags := flag.NewFlagSet("fleet", flag.ContinueOnError)
	flags.SetOutput(progress)
	sizes := flags.String("agents", "150,1500", "fleet sizes, separated by commas; empty for none")
	flags.IntVar(&p.real, "real", 5000, "how many agents of a fleet are real; the others are simulated")
	flags.IntVar(&p.members, "members", 1, "members of the control plane: 1 or 3")
	flags.IntVar(&p.jobs, "jobs", 3000, "jobs to run in each fleet; 0 skips the step")
	flags.IntVar(&p.sets, "sets", 0, "measure agents beside this many sets, and sets of a fifth and twice as many units; 0 skips that")
	flags.IntVar(&p.objects, "objects", 50_000, "custom objects to store; 0 skips the step")
	flags.IntVar(&p.rounds, "rounds", 1, "how often everything is measured; the table has the medians, and the worst of faults")
	flags.DurationVar(&p.hold, "hold", 2*time.Minute, "how long each fleet is held at rest; Go collects garbage at least every 2m")
	flags.DurationVar(&p.timeout, "timeout", 40*time.Second, "how long an agent may be silent, which is four heartbeats")
	flags.DurationVar(&p.patience, "patience", 5*time.Minute, "how long a step may make no progress")
	flags.DurationVar(&p.traffic, "traffic", 0, "request each agent's unit through every member at this interval; 0 skips the step")
	flags.DurationVar(&p.ramp, "ramp", 0, "spread the first requests of -traffic, which open the tunnels, over at least this time")
	flags.BoolVar(&p.restart, "restart", true, "kill the leader and measure the reconnection")
	flags.BoolVar(&p.shared, "shared", false, "use shared sockets even if the limit on open files allows TCP")
	flags.StringVar(&p.dir, "dir", os.TempDir(), "directory for the control plane's data, on the disk to measure")
	flags.StringVar(&p.agentDir, "agent-dir", "/dev/shm", "directory for the agents' data, preferably not on that disk")
	flags.StringVar(&p.profiles, "profile", "", "write CPU and heap profiles into this directory")
	if err := flags.Parse(args); err != nil {
		return nil, err
	}
	for text := range strings.FieldsFuncSeq(*sizes, func(r rune) bool { return r == ',' }) {
		size, err := strconv.Atoi(text)
		if err != nil || size < 1 {
			return nil, fmt.Errorf("fleet: -agents %s: want positive numbers", *sizes)
		}
		if limit := min(p.real, maxBusyAgents); p.traffic > 0 && size > limit {
			return nil, fmt.Errorf("fleet: -traffic with %d agents: want at most %d, all of them real", size, limit)
		}
		p.sizes = append(p.sizes, size)
	}
	switch {
	case p.members != 1 && p.members != 3:
		return nil, fmt.Errorf("fleet: -members %d: want 1 or 3", p.members)
	case p.real < 1 || p.rounds < 1:
		return nil, fmt.Errorf("fleet: -real %d -rounds %d: want at least 1 of each", p.real, p.rounds)
	case p.sets != 0 && p.sets < 5:
		return nil, fmt.Errorf("fleet: -sets %d: want 0, or at least 5", p.sets)
	case p.hold <= 0 || p.timeout <= 0 || p.patience <= 0:
		return nil, errors.New("fleet: -hold, -timeout and -patience: want positive durations")
	case p.traffic < 0 || p.traffic > p.hold:
		return nil, fmt.Errorf("fleet: -traffic %s: want an interval up to -hold, or 0", p.traffic)
	case p.ramp < 0 || (p.ramp > 0 && p.traffic == 0):
		return nil, fmt.Errorf("fleet: -ramp %s: want a positive duration together with -traffic, or 0", p.ramp)
	}
	return p, nil
}
