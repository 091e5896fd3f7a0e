package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/keelson-dev/keelson/bench/internal/measure"
)

// footprint is the memory that keys take and the time that a start takes with them. Its arrays are by kind.
type footprint struct {
	keys int
	// resident is what the fill has left in memory. vacant and filled are from before and after it.
	resident       [2]int64
	vacant, filled [2]Collected
	// empty and restarts are the starts of each round: on an empty directory, and on the one with the keys after a kill.
	empty, restarts [2][]start
}

// start is what a server takes until it has acknowledged its first write.
type start struct{ took, cpu time.Duration }

// footprints measures memory and starts.
func (r *run) footprints(ctx context.Context) error {
	for _, keys := range []int{r.keys, r.manyKeys} {
		f := footprint{keys: keys}
		dir := filepath.Join(r.dir, "footprint")
		if err := errors.Join(r.footprintIn(ctx, dir, &f), os.RemoveAll(dir)); err != nil {
			return err
		}
		r.report.footprints = append(r.report.footprints, f)
	}
	return nil
}

func (r *run) footprintIn(ctx context.Context, dir string, f *footprint) error {
	for kind := range 2 {
		if err := r.fillAndKill(ctx, dir, f, kind); err != nil {
			return err
		}
	}

	for round := range r.plan.rounds {
		for turn := range 2 {
			if err := ctx.Err(); err != nil {
				return err
			}
			kind := (round + turn) % 2
			empty, err := startAndKill(kind, filepath.Join(dir, fmt.Sprint(round)), "")
			if err != nil {
				return err
			}

			profile := ""
			if r.profile != "" && round == 0 {
				profile = filepath.Join(r.profile, fmt.Sprintf("restart-%d-%s.cpu", f.keys, kinds()[kind]))
			}
			again, err := startAndKill(kind, dir, profile)
			if err != nil {
				return err
			}
			f.empty[kind], f.restarts[kind] = append(f.empty[kind], empty), append(f.restarts[kind], again)
			r.say("%s with %d keys: first write after %s, with %s of CPU time",
				kinds()[kind], f.keys, measure.Span(float64(again.took)), measure.Span(float64(again.cpu)))
		}
	}
	return nil
}

// fillAndKill puts the keys into a new server, and measures its memory.
func (r *run) fillAndKill(ctx context.Context, dir string, f *footprint, kind int) (err error) {
	c, err := startCluster(kinds()[kind], 1, dir, Order{FirstWrite: true})
	if err != nil {
		return err
	}
	server := c.members[0]
	defer func() { err = errors.Join(err, server.Kill()) }()
	if err := server.RPC.Call("Member.Collect", 1, &f.vacant[kind]); err != nil {
		return err
	}

	t, err := dialRemote(c.endpoints(), 1)
	if err != nil {
		return err
	}
	if err := errors.Join(fillAll(ctx, t, makeKeys(keyPrefix, f.keys)), t.close()); err != nil {
		return err
	}

	asIs, err := c.used()
	if err != nil {
		return err
	}
	f.resident[kind] = asIs.Resident
	return server.RPC.Call("Member.Collect", r.plan.rounds, &f.filled[kind])
}

func startAndKill(kind int, dir, profile string) (start, error) {
	c, err := startCluster(kinds()[kind], 1, dir, Order{FirstWrite: true, Profile: profile})
	if err != nil {
		return start{}, err
	}
	return c.first, c.members[0].Kill()
}

// overhead returns the bytes that a key takes beyond its name and value, in the live heap and in mapped files.
func (f *footprint) overhead(kind int) float64 {
	held := func(c Collected) int64 { return c.Heap + c.Resident - c.Anonymous }
	return float64(held(f.filled[kind])-held(f.vacant[kind]))/float64(f.keys) - float64(len(keyPrefix)+digits+valueSize)
}

func (r *report) footprint(b *strings.Builder) {
	for i, f := range r.footprints {
		if i == 0 {
			b.WriteByte('\n')
			measure.Header(b, "", "keys", "etcd", "keelson", "to etcd", "target")
		}

		// add writes a row of a figure with a sample for each of so many rounds. want is the highest ratio that meets the target.
		add := func(name string, unit func(float64) string, want float64, rounds int, figure func(kind, round int) float64) {
			var etcd, keelson, ratios []float64
			for round := range rounds {
				etcd, keelson = append(etcd, figure(etcdKind, round)), append(keelson, figure(keelsonKind, round))
				ratios = append(ratios, keelson[round]/etcd[round])
			}
			ratio, target := measure.Median(ratios), ""
			if want > 0 {
				target = measure.Times(want) + measure.Verdict(ratio <= want)
			}
			measure.Line(b, name, fmt.Sprint(f.keys),
				unit(measure.Median(etcd)), unit(measure.Median(keelson)), measure.Times(ratio), target)
		}

		add("memory as it stands", measure.Bytes, 0.5, 1, func(kind, _ int) float64 { return float64(f.resident[kind]) })
		add("memory after a collection", measure.Bytes, 0.5, 1, func(kind, _ int) float64 { return float64(f.filled[kind].Resident) })
		add("of which anonymous", measure.Bytes, 0, 1, func(kind, _ int) float64 { return float64(f.filled[kind].Anonymous) })
		add("of which live heap", measure.Bytes, 0, 1, func(kind, _ int) float64 { return float64(f.filled[kind].Heap) })
		add("bytes for a key beyond its data", measure.Number, 0, 1, func(kind, _ int) float64 { return f.overhead(kind) })
		add("CPU time of a collection", measure.Span, 0, 1, func(kind, _ int) float64 { return float64(f.filled[kind].Collection) })

		rounds := len(f.restarts[etcdKind])
		if i == 0 {
			add("start to first write, empty", measure.Span, 0.1, rounds, func(kind, n int) float64 {
				return float64(f.empty[kind][n].took)
			})
		}
		add("restart after a kill, to first write", measure.Span, 0.4, rounds, func(kind, n int) float64 {
			return float64(f.restarts[kind][n].took)
		})
		add("its CPU time", measure.Span, 0.4, rounds, func(kind, n int) float64 { return float64(f.restarts[kind][n].cpu) })
	}
}
