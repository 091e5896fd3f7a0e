package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"log"
	"os"
	"strings"
	"time"

	"github.com/keelson-dev/keelson/bench/internal/controlplane"
	"github.com/keelson-dev/keelson/bench/internal/measure"
	"github.com/keelson-dev/keelson/bench/internal/programs"
)

func main() {
	measure.Main(
		func(ctx context.Context, args []string) error { return command(ctx, args, os.Stdout, os.Stderr) },
		func() error { return controlplane.Serve(new(controlplane.Member)) },
	)
}

// plan holds the command's flags.
type plan struct {
	nodes, pods, churn, rounds int
	hold                       time.Duration
	profiles                   string
	progress                   *log.Logger

	server, controllers, scheduler string // Kubernetes' binaries; empty without them
}

// figure is one measurement of one round.
type figure struct {
	name   string
	value  float64
	format func(float64) string
}

func command(ctx context.Context, args []string, out, progress io.Writer) error {
	p, err := parse(args, progress)
	if err != nil {
		return err
	}
	kinds, header := []string{controlplane.Keelson}, []string{fmt.Sprintf("%d nodes, %d pods", p.nodes, p.pods), "Keelson"}
	if p.server != "" {
		version, err := programs.Version(ctx, p.server)
		if err != nil {
			return err
		}
		kinds, header = append(kinds, controlplane.Kube), append(header, version, "ratio")
	}
	rounds := map[string][][]figure{}
	for round := range p.rounds {
		for i := range kinds {
			kind := kinds[(i+round)%len(kinds)]
			figures, err := measureCluster(ctx, p, kind)
			if err != nil {
				return fmt.Errorf("envelope: %s: %w", kind, err)
			}
			rounds[kind] = append(rounds[kind], figures)
		}
	}
	_, err = io.WriteString(out, table(header, rounds[controlplane.Keelson], rounds[controlplane.Kube]))
	return err
}

func parse(args []string, progress io.Writer) (*plan, error) {
	p := &plan{progress: log.New(progress, "", log.Ltime)}
	flags := flag.NewFlagSet("envelope", flag.ContinueOnError)
	flags.SetOutput(progress)
	flags.IntVar(&p.nodes, "nodes", 5000, "simulated nodes")
	flags.IntVar(&p.pods, "pods", 150_000, "pods that keep running")
	flags.IntVar(&p.churn, "churn", 20, "pods that are created and deleted each second")
	flags.IntVar(&p.rounds, "rounds", 1, "how often each cluster is measured")
	flags.DurationVar(&p.hold, "hold", 5*time.Minute, "how long the churn lasts")
	flags.StringVar(&p.profiles, "profile", "", "write Keelson's CPU and heap profiles into this directory")
	kubernetes := flags.String("kubernetes", "", "directory of Kubernetes' binaries; empty leaves them out")
	if err := flags.Parse(args); err != nil {
		return nil, err
	}
	switch {
	case min(p.nodes, p.pods, p.churn, p.rounds) < 1 || p.hold <= 0:
		return nil, errors.New("envelope: -nodes, -pods, -churn, -rounds and -hold: want positive values")
	case p.pods >= p.nodes*podsPerNode:
		return nil, fmt.Errorf("envelope: -pods %d: want fewer than %d for each node", p.pods, podsPerNode)
	}
	var errs [4]error
	if *kubernetes != "" {
		p.server, errs[0] = programs.Find(*kubernetes, controlplane.Kube)
		p.controllers, errs[1] = programs.Find(*kubernetes, "kube-controller-manager")
		p.scheduler, errs[2] = programs.Find(*kubernetes, "kube-scheduler")
	}
	if p.profiles != "" {
		errs[3] = os.MkdirAll(p.profiles, 0o755)
	}
	return p, errors.Join(errs[:]...)
}

// table formats the figures of each round. peer may be empty.
func table(header []string, own, peer [][]figure) string {
	median := func(of func(round int) float64) float64 {
		var values []float64
		for round := range own {
			values = append(values, of(round))
		}
		return measure.Median(values)
	}
	var b strings.Builder
	measure.Header(&b, header...)
	for i, f := range own[0] {
		cells := []string{f.name, f.format(median(func(round int) float64 { return own[round][i].value }))}
		if len(peer) > 0 {
			cells = append(cells,
				f.format(median(func(round int) float64 { return peer[round][i].value })),
				measure.Times(median(func(round int) float64 { return peer[round][i].value / own[round][i].value })))
		}
		measure.Line(&b, cells...)
	}
	return b.String()
}
