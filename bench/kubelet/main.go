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
	"github.com/keelson-dev/keelson/bench/internal/programs"
)

type options struct {
	kubelet, node    string // the two agents' binaries
	runtime, address string
	runtimePID       int
	pods, rounds     int
	idle             time.Duration
}

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	err := command(ctx, os.Args[1:], os.Stdout, os.Stderr)
	stop()
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func command(ctx context.Context, args []string, out, progress io.Writer) (err error) {
	var o options
	flags := flag.NewFlagSet("kubelet", flag.ContinueOnError)
	kubernetes := flags.String("kubernetes", "", "directory of the upstream kubelet; empty means PATH")
	flags.IntVar(&o.pods, "pods", 100, "pods that start at once")
	flags.IntVar(&o.rounds, "rounds", 3, "rounds")
	flags.DurationVar(&o.idle, "idle", time.Minute, "how long idle CPU time is measured")
	flags.StringVar(&o.node, "node", "", "the program examples/node (set by bench/kubelet/run)")
	flags.StringVar(&o.runtime, "runtime", "", "containerd's socket (set by bench/kubelet/run)")
	flags.IntVar(&o.runtimePID, "runtime-pid", 0, "containerd's process ID (set by bench/kubelet/run)")
	flags.StringVar(&o.address, "address", "", "this machine's IP address (set by bench/kubelet/run)")
	if err := flags.Parse(args); err != nil {
		return err
	}
	inRange := o.pods >= 1 && o.pods <= 110 && o.rounds >= 1 && o.idle > 0
	fromScript := o.node != "" && o.runtime != "" && o.runtimePID != 0 && o.address != ""
	switch {
	case !inRange:
		return errors.New("bench: want -pods from 1 to 110, and -rounds and -idle above 0")
	case !fromScript:
		return errors.New("bench: start this benchmark with bench/kubelet/run, as root")
	}
	if o.kubelet, err = programs.Find(*kubernetes, "kubelet"); err != nil {
		return err
	}
	version, err := programs.Version(ctx, o.kubelet)
	if err != nil {
		return err
	}
	load := measure.LoadAverage()
	agents := []agent{{"Keelson", keelsonCommand}, {"kubelet", upstreamCommand}}
	results := map[string][]result{}
	for round := range o.rounds {
		for _, a := range agents {
			_, _ = fmt.Fprintf(progress, "round %d of %d: %s\n", round+1, o.rounds, a.name)
			r, err := measureAgent(ctx, o, a)
			if err != nil {
				return fmt.Errorf("bench: %s: %w", a.name, err)
			}
			results[a.name] = append(results[a.name], r)
		}
		slices.Reverse(agents)
	}
	_, err = fmt.Fprintf(out, "kubelet: %s; machine: %s; load average %s when the run began\n\n%s",
		version, measure.Processor(), load, report(o.pods, results["Keelson"], results["kubelet"]))
	return err
}

// report is a table of the rounds' medians. A ratio above 1 means that Keelson is better.
func report(pods int, ours, theirs []result) string {
	var b strings.Builder
	measure.Header(&b, "measurement", "Keelson", "kubelet", "ratio", "aim")
	for _, row := range []struct {
		name   string
		figure func(result) float64
		format func(float64) string
		aim    float64
	}{
		{"1 pod ready", func(r result) float64 { return float64(r.one) }, measure.Span, 1},
		{fmt.Sprintf("%d pods ready", pods), func(r result) float64 { return float64(r.all) }, measure.Span, 1},
		{"idle CPU time a second", func(r result) float64 { return float64(r.agentCPU) }, measure.Span, 3},
		{"the same with containerd's", func(r result) float64 { return float64(r.agentCPU + r.runtimeCPU) }, measure.Span, 3},
		{"idle memory", func(r result) float64 { return float64(r.memory) }, measure.Bytes, 2},
	} {
		var our, their, ratios []float64
		for i := range ours {
			our, their = append(our, row.figure(ours[i])), append(their, row.figure(theirs[i]))
			ratios = append(ratios, their[i]/our[i])
		}
		ratio := measure.Median(ratios)
		measure.Line(&b, row.name, row.format(measure.Median(our)), row.format(measure.Median(their)), measure.Times(ratio),
			measure.Times(row.aim)+measure.Verdict(ratio >= row.aim))
	}
	return b.String()
}
