package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/keelson-dev/keelson/bench/internal/measure"
	"github.com/keelson-dev/keelson/internal/rungroup"
)

const (
	clients          = 32  // concurrent joins or requests
	window           = 500 // how many may be started and not finished, so that no backlog is measured
	pollInterval     = 100 * time.Millisecond
	progressInterval = 10 * time.Second
)

// meter measures the processes of one control plane.
type meter struct {
	*plan
	size       int
	table      *table
	processes  []*measure.Process
	generators []*measure.Process // their costs are not counted
}

// cost is the resource usage of all members.
type cost struct {
	elapsed, cpu time.Duration
	allocated    int64
}

// less subtracts what a steady load would have cost in the same time.
func (c cost) less(steady cost) cost {
	share := float64(c.elapsed) / float64(steady.elapsed)
	c.cpu -= time.Duration(share * float64(steady.cpu))
	c.allocated -= int64(share * float64(steady.allocated))
	return c
}

// step measures and profiles work.
func (m *meter) step(ctx context.Context, name string, work func() error) (cost, error) {
	m.progress.Printf("%d: %s", m.size, name)
	if err := m.profile(ctx, "Profile", name, ".cpu"); err != nil {
		return cost{}, err
	}
	before, err := m.used(ctx)
	if err != nil {
		return cost{}, err
	}
	start := time.Now()
	workErr := work()
	after, err := m.used(ctx)
	c := cost{time.Since(start), after.cpu - before.cpu, after.allocated - before.allocated}
	if err := cmp.Or(workErr, err, m.profile(ctx, "Profile", "", ""), m.profile(ctx, "Heap", name, ".heap")); err != nil {
		return cost{}, fmt.Errorf("%s: %w", name, err)
	}
	return c, nil
}

// profile calls a method of measure.Profiles on each member and one generator, with the file of a step, or with none if step is empty.
func (m *meter) profile(ctx context.Context, method, step, extension string) error {
	if m.profiles == "" {
		return nil
	}
	named := map[string]*measure.Process{}
	for i, p := range m.processes {
		named[strconv.Itoa(i)] = p
	}
	if len(m.generators) > 0 {
		named["generator"] = m.generators[0]
	}
	for name, p := range named {
		var file string
		if step != "" {
			file = filepath.Join(m.profiles, fmt.Sprintf("%d-%s-%s%s", m.size, step, name, extension))
		}
		if _, err := call[none](ctx, p, method, file); err != nil {
			return err
		}
	}
	return nil
}

func (m *meter) used(ctx context.Context) (sum cost, err error) {
	for _, p := range m.processes {
		usage, usageErr := measure.Of(p.PID())
		memory, memoryErr := call[Memory](ctx, p, "Memory", false)
		if err := errors.Join(usageErr, memoryErr); err != nil {
			return cost{}, err
		}
		sum.cpu += usage.CPU
		sum.allocated += memory.Allocated
	}
	return sum, nil
}

// footprint is a process's resident memory, and what is live after a garbage collection.
type footprint struct {
	measure.Usage
	Memory
}

// footprint returns the footprint of the member with the most resident memory.
func (m *meter) footprint(ctx context.Context) (largest footprint, err error) {
	for _, p := range m.processes {
		usage, usageErr := measure.Of(p.PID())
		memory, memoryErr := call[Memory](ctx, p, "Memory", true)
		if err := errors.Join(usageErr, memoryErr); err != nil {
			return footprint{}, err
		}
		if usage.Resident > largest.Resident {
			largest = footprint{usage, memory}
		}
	}
	return largest, nil
}

// report adds a figure to the table. Rounds are ordered by its first value.
func (m *meter) report(row, format string, values ...any) {
	m.add(row, newFigure(format, values...))
}

// reportWorst is report for a figure of which the table shows the largest.
func (m *meter) reportWorst(row, format string, values ...any) {
	f := newFigure(format, values...)
	f.fault = true
	m.add(row, f)
}

func (m *meter) add(row string, f figure) {
	m.progress.Printf("%d: %s: %s", m.size, row, f.text)
	m.table.add(row, f)
}

func newFigure(format string, values ...any) figure {
	f := figure{text: fmt.Sprintf(format, values...)}
	switch first := values[0].(type) {
	case float64:
		f.value = first
	case int:
		f.value = float64(first)
	case byteCount:
		f.value = float64(first)
	}
	return f
}

func (m *meter) reportCost(of string, c cost, n int) {
	m.report("CPU for "+of, "%.2f ms", c.cpu.Seconds()*1000/float64(n))
	m.report("allocated for "+of, "%s", bytesEach(c.allocated, n))
}

func bytesEach(total int64, n int) byteCount { return byteCount(total) / byteCount(n) }

// drive calls start for 0 to n-1 concurrently, and waits until finished returns n.
func (m *meter) drive(ctx context.Context, n int, start func(context.Context, int) error, finished func() (int, error)) error {
	var workers sync.WaitGroup
	defer workers.Wait()
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	var next, done atomic.Int64
	for range clients {
		workers.Go(func() {
			for i := int(next.Add(1)); i <= n && ctx.Err() == nil; i = int(next.Add(1)) {
				for int64(i) > done.Load()+window {
					if !rungroup.Sleep(ctx, pollInterval) {
						return
					}
				}
				if err := start(ctx, i-1); err != nil {
					cancel(err)
				}
			}
		})
	}
	return m.await(ctx, n, pollInterval, func() (int, error) {
		count, err := finished()
		done.Store(int64(count))
		return count, err
	})
}

// await polls a count until it reaches want, and shows the progress.
func (m *meter) await(ctx context.Context, want int, interval time.Duration, count func() (int, error)) error {
	best, advanced, shown := 0, time.Now(), time.Now()
	for {
		n, err := count()
		switch {
		case err != nil || n >= want:
			return err
		case n > best:
			best, advanced = n, time.Now()
		case time.Since(advanced) > m.patience:
			return fmt.Errorf("%d of %d, and no progress for %s", n, want, m.patience)
		}
		if time.Since(shown) >= progressInterval {
			m.progress.Printf("%d: %d of %d", m.size, n, want)
			shown = time.Now()
		}
		if !rungroup.Sleep(ctx, interval) {
			return context.Cause(ctx)
		}
	}
}
