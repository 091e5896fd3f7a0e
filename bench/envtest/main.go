package main

import (
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"strings"

	"github.com/keelson-dev/keelson/bench/internal/measure"
)

func main() {
	if order := os.Getenv(orderVariable); order != "" {
		runSuite(order)
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	defer stop()
	if err := command(ctx, os.Args[1:], os.Stdout); err != nil {
		fmt.Fprintln(os.Stderr, err)
		stop()
		os.Exit(1)
	}
}

func command(ctx context.Context, args []string, out io.Writer) (err error) {
	flags := flag.NewFlagSet("envtest", flag.ContinueOnError)
	kube := flags.String("kube", "", "the folder with kube-apiserver; empty means $"+assetsVariable+" or PATH, none leaves envtest's own control plane out")
	tests := flags.Int("tests", 100, "how many tests the suite has")
	rounds := flags.Int("rounds", 5, "how often each suite runs")
	tiny := flags.Bool("tiny", false, "run 3 tests once, which says nothing")
	if err := flags.Parse(args); err != nil {
		return err
	}
	if *tiny {
		*tests, *rounds = 3, 1
	}
	if *tests < 1 || *rounds < 1 {
		return fmt.Errorf("envtest: -tests %d -rounds %d: want at least 1 of each", *tests, *rounds)
	}
	dir, err := os.MkdirTemp("", "keelson-bench")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	var all []*contender
	if *kube != "none" {
		theirs := &contender{name: "envtest", assets: filepath.Join(dir, "theirs")}
		version, err := theirs.install(ctx, *kube)
		if err != nil {
			return err
		}
		fmt.Fprintf(os.Stderr, "kube-apiserver %s; load average %s; %s\n", version, measure.LoadAverage(), measure.Processor())
		all = append(all, theirs)
	}
	ours := &contender{name: "Keelson's programs", assets: filepath.Join(dir, "ours")}
	if err := execute(ctx, "go", "run", "github.com/keelson-dev/keelson/controller/controllertest/assets", "-p", ours.assets); err != nil {
		return err
	}
	all = append(all, ours, &contender{name: "in virtual time"})
	for round := range *rounds {
		for i := range all {
			c := all[(i+round)%len(all)]
			if err := c.run(ctx, dir, *tests); err != nil {
				return fmt.Errorf("envtest: the suite, %s: %w", c.name, err)
			}
		}
	}
	_, err = io.WriteString(out, table(all, *tests))
	return err
}

// contender is a control plane for the suite.
type contender struct {
	name   string
	assets string // the directory with its binaries; empty means virtual time
	rounds []Figures
}

// run runs the suite once, in a process of its own.
func (c *contender) run(ctx context.Context, dir string, tests int) error {
	work, err := os.MkdirTemp(dir, "suite")
	if err != nil {
		return err
	}
	o := Order{Virtual: c.assets == "", Tests: tests, Dir: work}
	order, err := json.Marshal(o)
	if err != nil {
		return err
	}
	program, err := os.Executable()
	if err != nil {
		return err
	}
	cmd := exec.CommandContext(ctx, program)
	cmd.Env = append(os.Environ(), orderVariable+"="+string(order), assetsVariable+"="+c.assets)
	if said, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("%w:\n%s", err, said)
	}
	data, err := os.ReadFile(o.figures())
	if err != nil {
		return err
	}
	var f Figures
	if err := json.Unmarshal(data, &f); err != nil {
		return err
	}
	c.rounds = append(c.rounds, f)
	return nil
}

// table has a column for each contender, and one for its ratio to the first.
func table(all []*contender, tests int) string {
	var b strings.Builder
	cells := []string{"suite"}
	for i, c := range all {
		if cells = append(cells, c.name); i > 0 {
			cells = append(cells, "×")
		}
	}
	measure.Header(&b, cells...)
	for _, row := range []struct {
		name  string
		print func(float64) string
		of    func(Figures) float64
	}{
		{"start to ready", measure.Span, func(f Figures) float64 { return float64(f.Start) }},
		{fmt.Sprintf("%d tests", tests), measure.Span, func(f Figures) float64 { return float64(f.Tests) }},
		{"processor time", measure.Span, func(f Figures) float64 { return float64(f.CPU) }},
		{"memory of the control plane", measure.Bytes, func(f Figures) float64 { return float64(f.ControlPlane) }},
		{"memory with the suite's process", measure.Bytes, func(f Figures) float64 { return float64(f.All) }},
	} {
		cells := []string{row.name}
		for i, c := range all {
			var figures, ratios []float64
			for round, f := range c.rounds {
				figures = append(figures, row.of(f))
				ratios = append(ratios, row.of(all[0].rounds[round])/row.of(f))
			}
			figure, ratio := row.print(measure.Median(figures)), measure.Times(measure.Median(ratios))
			if measure.Median(figures) == 0 { // the control plane has no process
				figure, ratio = "", ""
			}
			if cells = append(cells, figure); i > 0 {
				cells = append(cells, ratio)
			}
		}
		measure.Line(&b, cells...)
	}
	return b.String()
}
