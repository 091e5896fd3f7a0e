package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/keelson-dev/keelson/bench/internal/controlplane"
	"github.com/keelson-dev/keelson/bench/internal/measure"
	"github.com/keelson-dev/keelson/bench/internal/programs"
)

func main() {
	measure.Main(func(ctx context.Context, args []string) error { return command(ctx, args, os.Stdout, os.Stderr) }, func() error { return controlplane.Serve(new(Member)) })
}

func command(ctx context.Context, args []string, out, progress io.Writer) (err error) {
	r := run{plan: fullPlan(), progress: progress, began: time.Now()}
	flags := flag.NewFlagSet("scheduler", flag.ContinueOnError)
	kubernetes := flags.String("kubernetes", "", "folder of kube-apiserver and kube-scheduler; empty means those in PATH, none leaves them out")
	quick := flags.Bool("quick", false, "measure less, within a few minutes")
	tiny := flags.Bool("tiny", false, "measure so little that the figures say nothing, within seconds")
	only := flags.String("only", "", "measure only these, with commas between: "+strings.Join(r.names(), ", "))
	rounds := flags.Int("rounds", 0, "rounds of each row; 0 means 3")
	dir := flags.String("dir", "", "keep the clusters' files below this directory while they run; empty means the system's temporary one")
	profile := flags.String("profile", "", "write processor profiles of keelson into this directory")
	if err := flags.Parse(args); err != nil {
		return err
	}
	switch {
	case *tiny:
		r.plan = tinyPlan()
	case *quick:
		r.plan = quickPlan()
	}
	if *rounds > 0 {
		r.rounds = *rounds
	}
	if err := r.restrict(*only); err != nil {
		return err
	}
	if *profile != "" {
		if r.profile, err = filepath.Abs(*profile); err != nil {
			return err
		}
		if err := os.MkdirAll(r.profile, 0o755); err != nil {
			return err
		}
	}
	version := "left out"
	if *kubernetes != "none" {
		if r.server, err = programs.Find(*kubernetes, controlplane.Kube); err != nil {
			return err
		}
		if r.scheduler, err = programs.Find(*kubernetes, "kube-scheduler"); err != nil {
			return err
		}
		if version, err = programs.Version(ctx, r.scheduler); err != nil {
			return err
		}
	}
	if r.dir, err = os.MkdirTemp(*dir, "keelson-bench"); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(r.dir)) }()
	load := measure.LoadAverage()
	err = r.all(ctx)
	// Partial results are reported after an error too.
	_, _ = fmt.Fprintf(out, "kube-scheduler: %s; machine: %s; load average %s when the run began, %s when it ended after %v\n\n%s",
		version, measure.Processor(), load, measure.LoadAverage(), time.Since(r.began).Round(time.Second), r.report())
	return err
}
