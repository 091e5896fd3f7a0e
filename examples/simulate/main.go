// Command simulate runs a scenario on a Kubernetes cluster that has a real API server, controllers and scheduler, and
// simulated nodes. It uses virtual time, so a day passes in seconds, and it draws the result as a chart:
//
//	go run ./examples/simulate -scenario examples/simulate/day.yaml -out day.svg
//
// A scenario lists manifests and describes what happens to the cluster: nodes join and fail, a zone becomes
// unreachable, traffic grows, or a Deployment rolls out a new image. The file day.yaml demonstrates all of these. The
// file large.yaml has a thousand nodes and many namespaces with identical contents.
//
// With -seed, writes are put in order and pod names come from the seed, so that a simulation repeats exactly. That is slower, especially
// for large clusters.
//
// A node is considered lost after 40 seconds without a heartbeat, and within a zone the pods of one lost node are
// evicted every 20 seconds. In a cluster of n nodes, where n is greater than 50, both intervals are multiplied by n/50,
// which gives 13 and 7 minutes for 1,000 nodes.
//
// Virtual time comes from testing/synctest, which is available only in tests, so the command runs itself as a test.
package main

import (
	"cmp"
	"flag"
	"fmt"
	"maps"
	"os"
	"runtime/debug"
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

func main() {
	file := flag.String("scenario", "", "the scenario `file`")
	out := flag.String("out", "simulation.svg", "the `file` that the picture is written to")
	seed := flag.Uint64("seed", 0, "makes the simulation repeat, with other pod names and start times for each `number`; 0 is random, and faster")
	flag.Parse()
	if *file == "" || flag.NArg() > 0 {
		fmt.Fprintln(os.Stderr, "simulate: want a scenario, such as: go run ./examples/simulate -scenario examples/simulate/day.yaml")
		os.Exit(2)
	}
	debug.SetGCPercent(400) // little becomes garbage, so trade memory for speed
	s, err := read(*file)
	if err != nil {
		fail(err)
	}
	s.seed = *seed
	if err := writable(*out); err != nil {
		fail(fmt.Errorf("-out: %w", err))
	}
	simulation := func(t *testing.T) {
		began := time.Now()
		var samples []sample
		var tally *tally
		synctest.Test(t, func(t *testing.T) { samples, tally, err = s.play(t.Context(), progress) })
		if err == nil {
			err = os.WriteFile(*out, draw(s, samples), 0o644)
		}
		if err != nil {
			fail(err)
		}
		fmt.Print(summary(s, samples, tally, time.Since(began)))
		fmt.Println("The picture is in", *out)
		os.Exit(0)
	}
	all := func(string, string) (bool, error) { return true, nil }
	testing.Main(all, []testing.InternalTest{{Name: "simulation", F: simulation}}, nil, nil)
}

func fail(err error) {
	fmt.Fprintln(os.Stderr, "simulate:", err)
	os.Exit(1)
}

// writable checks in advance that a file can be written, without changing anything.
func writable(file string) error {
	_, missing := os.Stat(file)
	f, err := os.OpenFile(file, os.O_WRONLY|os.O_CREATE, 0o644)
	if err != nil {
		return err
	}
	if err := f.Close(); err != nil || missing == nil {
		return err
	}
	return os.Remove(file)
}

// progress reports each simulated hour.
func progress(s sample) {
	if s.at%time.Hour == 0 {
		fmt.Fprintf(os.Stderr, "%s  %6d pods are ready, %d wait for a node\n", clock(s.at), s.pods[ready], s.pods[waiting])
	}
}

func clock(at time.Duration) string {
	return fmt.Sprintf("%02d:%02d", at/time.Hour, at%time.Hour/time.Minute)
}

func summary(s *scenario, samples []sample, t *tally, took time.Duration) string {
	most, queue := samples[0], samples[0]
	for _, now := range samples {
		if now.pods[ready] > most.pods[ready] {
			most = now
		}
		if now.pods[waiting] > queue.pods[waiting] {
			queue = now
		}
	}
	text := fmt.Sprintf("%v passed in %v. %d pods were created, and ", s.Duration, took.Round(100*time.Millisecond), t.made)
	if len(t.all) == 0 {
		text += "none became ready.\n"
	} else {
		text += fmt.Sprintf("at most %d were ready at once, at %s.\nStartup time of %d pods: median %v, 99th percentile %v.\n",
			most.pods[ready], clock(most.at), len(t.all), share(t.all, 50).Round(time.Second), share(t.all, 99).Round(time.Second))
	}
	if queue.pods[waiting] > 0 {
		text += fmt.Sprintf("The scheduling queue was longest at %s, with %d pods.\n", clock(queue.at), queue.pods[waiting])
	}
	if len(t.queue) > 0 {
		why := slices.Max(slices.Collect(maps.Values(t.queue)))
		text += fmt.Sprintf("%d were never scheduled, for example: %s\n", len(t.queue), cmp.Or(why, "it is still in the scheduling queue"))
	}
	return text
}
