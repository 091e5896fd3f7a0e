package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/bench/internal/measure"
	"github.com/keelson-dev/keelson/internal/rungroup"
)

// stepWithWrites is step that also counts the store's revisions.
func (f *fleet) stepWithWrites(ctx context.Context, name string, work func() error) (c cost, writes float64, err error) {
	before, err := f.status(ctx)
	if err != nil {
		return c, 0, err
	}
	if c, err = f.step(ctx, name, work); err != nil {
		return c, 0, err
	}
	after, err := f.status(ctx)
	return c, float64(after.Revision - before.Revision), err
}

func (f *fleet) simulate(ctx context.Context) error {
	f.report("simulated agents", "%d", f.simulated)
	if f.simulated == 0 {
		return nil
	}
	start := func(ctx context.Context, i int) error {
		issued, err := call[Issued](ctx, f.processes[0], "Issue", i)
		if err == nil {
			_, err = call[none](ctx, f.generators[i%len(f.generators)], "Simulate", issued)
		}
		return err
	}
	_, err := f.step(ctx, "simulate", func() error { return f.drive(ctx, f.simulated, start, f.readyBeyond(ctx, 0)) })
	return err
}

func (f *fleet) join(ctx context.Context) error {
	n := f.size - f.simulated
	start := func(ctx context.Context, i int) error {
		_, err := call[none](ctx, f.generators[i%len(f.generators)], "Join", f.simulated+i)
		return err
	}
	c, writes, err := f.stepWithWrites(ctx, "join", func() error { return f.drive(ctx, n, start, f.readyBeyond(ctx, f.simulated)) })
	if err != nil {
		return err
	}
	f.reportCost("one join", c, n)
	f.report("writes for one join", "%.1f", writes/float64(n))
	retried, err := f.sum(ctx, "Retried")
	if err != nil {
		return err
	}
	f.reportWorst("joins that failed and were repeated", "%d", retried)
	return nil
}

// readyBeyond counts the agents that are ready and connected, less those of earlier steps.
func (f *fleet) readyBeyond(ctx context.Context, earlier int) func() (int, error) {
	return func() (int, error) {
		s, statusErr := f.status(ctx)
		connected, err := f.sum(ctx, "Connected")
		return min(s.Ready, connected) - earlier, errors.Join(statusErr, err)
	}
}

func (f *fleet) place(ctx context.Context) error {
	c, err := f.step(ctx, "place", func() error {
		return f.submit(ctx, "resident", f.size, jobSpec{Resident: true, Serves: f.traffic > 0}, func(s Status) int { return s.Running })
	})
	if err != nil {
		return err
	}
	f.reportCost("one unit, while the fleet fills up", c, f.size)
	f.census, err = call[Census](ctx, f.processes[0], "Census", none{})
	return err
}

// submit creates n units over HTTPS, and waits until finished counts them all.
func (f *fleet) submit(ctx context.Context, prefix string, n int, spec jobSpec, finished func(Status) int) error {
	admin, err := connect(f.credentials.Admin)
	if err != nil {
		return err
	}
	defer admin.Close()
	create := func(ctx context.Context, i int) error {
		j := jobs.New()
		j.Namespace, j.Name, j.Spec = metav1.NamespaceDefault, fmt.Sprintf("%s-%d", prefix, i), spec
		_, err := client.For(admin, jobs).Create(ctx, j)
		return err
	}
	return f.drive(ctx, n, create, func() (int, error) {
		s, err := f.status(ctx)
		return finished(s), err
	})
}

func (f *fleet) rest(ctx context.Context) error {
	c, writes, err := f.stepWithWrites(ctx, "rest", func() error { return f.idle(ctx, f.hold) })
	if err != nil {
		return err
	}
	f.atRest = c
	seconds := c.elapsed.Seconds()
	f.report("CPU at rest", "%.3f cores", c.cpu.Seconds()/seconds)
	f.report("CPU at rest for an agent", "%.1f µs/s", float64(c.cpu.Microseconds())/seconds/float64(f.size))
	f.report("allocated at rest for an agent", "%s/s", bytesEach(int64(float64(c.allocated)/seconds), f.size))
	f.report("writes at rest", "%.1f/s", writes/seconds)
	full, err := f.footprint(ctx)
	if err != nil {
		return err
	}
	f.report("resident memory", "%s", byteCount(full.Resident))
	f.report("resident memory for an agent", "%s", bytesEach(full.Anonymous-f.empty.Anonymous, f.size))
	f.report("live heap for an agent", "%s", bytesEach(full.Heap-f.empty.Heap, f.size))
	f.report("stacks for an agent", "%s", bytesEach(full.Stacks-f.empty.Stacks, f.size))
	f.report("goroutines for an agent", "%.1f", float64(full.Goroutines-f.empty.Goroutines)/float64(f.size))
	var generators int64
	for _, p := range f.generators {
		usage, err := measure.Of(p.PID())
		if err != nil {
			return err
		}
		generators += usage.Anonymous
	}
	f.report("load generators' memory", "%s", byteCount(generators))
	return f.profile(ctx, "Heap", "rest", ".heap") // again, since a profile is as old as the last collection
}

// idle leaves the fleet alone, and shows how many agents are ready.
func (f *fleet) idle(ctx context.Context, d time.Duration) error {
	for end := time.Now().Add(d); time.Now().Before(end); {
		s, err := f.status(ctx)
		if err != nil {
			return err
		}
		f.progress.Printf("%d: %d ready, %s left", f.size, s.Ready, time.Until(end).Round(time.Second))
		if !rungroup.Sleep(ctx, min(time.Until(end), progressInterval)) {
			return ctx.Err()
		}
	}
	return nil
}

func (f *fleet) runJobs(ctx context.Context) error {
	if f.jobs <= 0 {
		return nil
	}
	c, writes, err := f.stepWithWrites(ctx, "jobs", func() error {
		return f.submit(ctx, "job", f.jobs, jobSpec{}, func(s Status) int { return s.Succeeded })
	})
	if err != nil {
		return err
	}
	f.reportCost("one job", c.less(f.atRest), f.jobs)
	f.report("writes for one job", "%.1f", writes/float64(f.jobs))
	return nil
}

func (f *fleet) spareCPU(ctx context.Context) error {
	for _, p := range f.generators {
		if _, err := call[none](ctx, p, "SpareCPU", none{}); err != nil {
			return err
		}
	}
	return nil
}

func (f *fleet) killLeader(ctx context.Context) error {
	if !f.restart {
		return nil
	}
	leader := slices.IndexFunc(f.processes, func(p *measure.Process) bool {
		s, err := call[Status](ctx, p, "Status", none{})
		return err == nil && s.Leader
	})
	if leader < 0 {
		return errors.New("restart: no member leads")
	}
	if err := f.spareCPU(ctx); err != nil {
		return err
	}
	event, cfg, killed := "failover", f.configs[leader], time.Now()
	kill(f.processes[leader])
	f.processes = slices.Delete(f.processes, leader, leader+1)
	f.configs = slices.Delete(f.configs, leader, leader+1)
	if f.members == 1 {
		event = "restart"
		if err := f.startMember(ctx, cfg); err != nil {
			return err
		}
		f.report("ready after a restart", "%.1f s", time.Since(killed).Seconds())
	}
	c, writes, err := f.stepWithWrites(ctx, "restart", func() error {
		if err := f.await(ctx, f.size, time.Second, func() (int, error) { return f.reconnected(ctx) }); err != nil {
			return err
		}
		f.report("all reconnected after a "+event, "%.0f s", time.Since(killed).Seconds())
		return f.idle(ctx, f.timeout*3/2) // a new leader waits a whole timeout before it declares a loss
	})
	if err != nil {
		return err
	}
	f.reportCost("an agent after a "+event, c, f.size)
	f.report("writes for an agent after a "+event, "%.1f", writes/float64(f.size))
	after, err := f.footprint(ctx)
	if err == nil {
		f.report("peak memory after a "+event, "%s", byteCount(after.Peak))
	}
	return err
}

func (f *fleet) reconnected(ctx context.Context) (int, error) {
	if n, err := f.sum(ctx, "Connected"); err != nil || n < f.size {
		return n, err
	}
	watching := map[string]bool{}
	for _, p := range f.processes {
		names, err := call[[]string](ctx, p, "Watchers", none{})
		if err != nil {
			return 0, err
		}
		for _, name := range names {
			watching[name] = true
		}
	}
	return len(watching), nil
}

func (f *fleet) verify(ctx context.Context) error {
	now, err := call[Census](ctx, f.processes[0], "Census", none{})
	if err != nil {
		return err
	}
	lost, moved := changed(f.census.Agents, now.Agents), changed(f.census.Units, now.Units)
	f.reportWorst("agents declared lost", "%d of %d", lost, len(f.census.Agents))
	f.reportWorst("units moved", "%d of %d", moved, len(f.census.Units))
	f.report("load average", "%s", measure.LoadAverage())
	if lost+moved > 0 {
		return fmt.Errorf("%d agents were declared lost and %d units moved, want none", lost, moved)
	}
	return nil
}

func changed(before, after map[string]string) (n int) {
	for name, value := range before {
		if after[name] != value {
			n++
		}
	}
	return n
}
