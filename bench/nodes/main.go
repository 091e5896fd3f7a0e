package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"strings"
	"time"

	"github.com/keelson-dev/keelson/bench/internal/controlplane"
	"github.com/keelson-dev/keelson/bench/internal/measure"
	"github.com/keelson-dev/keelson/bench/internal/programs"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/controller/controllertest"
)

func main() {
	measure.Main(func(ctx context.Context, args []string) error { return command(ctx, args, os.Stdout, os.Stderr) }, func() error { return controlplane.Serve(newMember()) })
}

// Member is the Keelson process, with simulated nodes.
type Member struct{ controlplane.Member }

func newMember() *Member {
	nodes := controllertest.NewNodes(controllertest.NodeAgent{Heartbeat: renewal})
	return &Member{controlplane.Member{Controllers: []func(*controller.Manager) error{nodes.Add}}}
}

func command(ctx context.Context, args []string, out, progress io.Writer) (err error) {
	r := run{progress: progress, began: time.Now()}
	flags := flag.NewFlagSet("nodes", flag.ContinueOnError)
	kubernetes := flags.String("kubernetes", "", "folder of kube-apiserver, kube-controller-manager and kube-scheduler; empty means those in PATH, none leaves them and kwok out")
	stages := flags.String("stages", "", "for kwok: "+stagesSource)
	flags.IntVar(&r.nodes, "nodes", 500, "how many nodes")
	flags.IntVar(&r.pods, "pods", 5000, "how many pods, in Deployments of 100")
	rounds := flags.Int("rounds", 3, "how often each cluster is made")
	if err := flags.Parse(args); err != nil {
		return err
	}
	inRange := r.nodes >= 1 && r.pods >= 1 && *rounds >= 1 && r.pods <= r.nodes*podsOfNode
	if !inRange {
		return fmt.Errorf("nodes: -nodes %d -pods %d -rounds %d: want at least 1 of each, and at most %d pods a node", r.nodes, r.pods, *rounds, podsOfNode)
	}
	kinds, version := []string{controlplane.Keelson}, "left out"
	if *kubernetes != "none" {
		kinds = append(kinds, controlplane.Kube)
		for name, path := range map[string]*string{controlplane.Kube: &r.server, "kube-controller-manager": &r.controllers, "kube-scheduler": &r.scheduler} {
			if *path, err = programs.Find(*kubernetes, name); err != nil {
				return err
			}
		}
		if r.stages, err = findStages(*stages); err != nil {
			return err
		}
		if version, err = programs.Version(ctx, r.server); err != nil {
			return err
		}
	}
	if r.credentials, err = controlplane.NewCredentials(); err != nil {
		return err
	}
	if r.dir, err = os.MkdirTemp("", "keelson-bench"); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(r.dir)) }()
	if r.server != "" {
		if r.kwok, err = installKwok(ctx, r.dir); err != nil {
			return err
		}
	}
	load := measure.LoadAverage()
	all := make([][]figures, len(kinds))
	for round := range *rounds {
		for i := range kinds {
			side := (i + round) % len(kinds)
			f, err := r.cluster(ctx, kinds[side])
			if err != nil {
				return fmt.Errorf("nodes: %s: %w", kinds[side], err)
			}
			all[side] = append(all[side], f)
		}
	}
	_, err = fmt.Fprintf(out, "Kubernetes: %s; machine: %s; load average %s when the run began\n\n%s", version, measure.Processor(), load, r.table(all))
	return err
}

// table has a row for each figure, and Keelson's ratio to the others.
func (r *run) table(all [][]figures) string {
	var b strings.Builder
	measure.Header(&b, "", "kwok", "Keelson", "×")
	for _, row := range []struct {
		name  string
		print func(float64) string
		of    func(figures) float64
	}{
		{fmt.Sprintf("%d nodes ready", r.nodes), measure.Span, func(f figures) float64 { return float64(f.nodes) }},
		{fmt.Sprintf("%d pods ready", r.pods), measure.Span, func(f figures) float64 { return float64(f.pods) }},
		{"processor time", measure.Span, func(f figures) float64 { return float64(f.used.CPU) }},
		{"memory", measure.Bytes, func(f figures) float64 { return float64(f.used.Resident) }},
	} {
		median := func(side int) string {
			var of []float64
			for _, f := range all[side] {
				of = append(of, row.of(f))
			}
			return row.print(measure.Median(of))
		}
		if len(all) == 1 {
			measure.Line(&b, row.name, "-", median(0), "-")
			continue
		}
		var ratios []float64
		for round := range all[0] {
			ratios = append(ratios, row.of(all[1][round])/row.of(all[0][round]))
		}
		measure.Line(&b, row.name, median(1), median(0), measure.Times(measure.Median(ratios)))
	}
	return b.String()
}
