package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/client-go/kubernetes"

	"github.com/keelson-dev/keelson"
	"github.com/keelson-dev/keelson/bench/internal/controlplane"
	"github.com/keelson-dev/keelson/bench/internal/measure"
)

// The sides of a comparison, as indexes into a row's samples.
const (
	keelsonSide = iota
	kubeSide
)

// run measures a plan.
type run struct {
	plan
	server, scheduler string // Kubernetes' binaries; empty leaves them out
	dir, profile      string
	progress          io.Writer
	began             time.Time
	credentials       *controlplane.Credentials
	memory            [2]measure.Usage // with the pods held, by side
}

func (r *run) say(format string, args ...any) {
	_, _ = fmt.Fprintf(r.progress, "%4.0fs  %s\n", time.Since(r.began).Seconds(), fmt.Sprintf(format, args...))
}

func (r *run) all(ctx context.Context) (err error) {
	if r.credentials, err = controlplane.NewCredentials(); err != nil {
		return err
	}
	for rest := r.rows; len(rest) > 0; {
		n := 1
		for n < len(rest) && rest[n].nodes == rest[0].nodes {
			n++
		}
		if err := r.cluster(ctx, rest[:n], n == len(rest)); err != nil {
			return err
		}
		rest = rest[n:]
	}
	return nil
}

// cluster measures the rows that have the same number of nodes.
func (r *run) cluster(ctx context.Context, rows []*row, last bool) (err error) {
	var all []*contender
	defer func() {
		for _, c := range all {
			err = errors.Join(err, c.Stop(), os.RemoveAll(c.Dir))
		}
	}()
	kinds := []string{controlplane.Keelson, controlplane.Kube}
	if r.server == "" {
		kinds = kinds[:1]
	}
	for _, kind := range kinds {
		c, err := r.start(ctx, kind)
		if err != nil {
			return err
		}
		all = append(all, c)
		begin := time.Now()
		if err = prepare(ctx, c.client); err == nil {
			err = createNodes(ctx, c.client, rows[0].nodes)
		}
		if err != nil {
			return fmt.Errorf("bench: create nodes in %s: %w", kind, err)
		}
		r.say("%s has %d nodes after %v", kind, rows[0].nodes, time.Since(begin).Round(time.Millisecond))
	}
	for _, line := range rows {
		if err := r.measure(ctx, all, line); err != nil {
			return fmt.Errorf("%s: %w", line.name, err)
		}
		r.say("%s", line)
	}
	if !last || r.held == 0 {
		return nil
	}
	for side, c := range all {
		if r.memory[side], err = r.holding(ctx, c, rows[0].nodes); err != nil {
			return fmt.Errorf("%s with %d pods: %w", c.Kind, r.held, err)
		}
		r.say("%s has %s in memory with %d pods", c.Kind, measure.Bytes(float64(r.memory[side].Resident)), r.held)
	}
	return nil
}

func (r *run) start(ctx context.Context, kind string) (*contender, error) {
	order := controlplane.Order{Kind: kind, Dir: filepath.Join(r.dir, kind), Without: keelson.Controllers | keelson.Scheduler}
	p, err := controlplane.Start(ctx, order, r.server, r.credentials)
	if err != nil {
		return nil, err
	}
	client, err := kubernetes.NewForConfig(r.credentials.REST(p.URL))
	if err != nil {
		return nil, errors.Join(err, p.Stop())
	}
	return &contender{Plane: p, client: client, scheduler: r.scheduler}, nil
}

// measure measures the clusters in turn.
func (r *run) measure(ctx context.Context, all []*contender, line *row) error {
	if line.preempts {
		for _, c := range all {
			if err := hold(ctx, c.client, line.nodes, line.nodes, wholeNode); err != nil {
				return fmt.Errorf("bench: fill %s: %w", c.Kind, err)
			}
		}
	}
	for round := range r.rounds {
		for n := range all {
			side := (n + round) % len(all)
			s, err := r.round(ctx, all[side], line, round)
			if err != nil {
				return fmt.Errorf("%s: %w", all[side].Kind, err)
			}
			line.samples[side] = append(line.samples[side], s)
		}
	}
	return nil
}

func (r *run) round(ctx context.Context, c *contender, line *row, round int) (s measure.Sample, err error) {
	if err := createPods(ctx, c.client, line.pods, func(i int) *corev1.Pod { return line.waiting(round, i) }); err != nil {
		return s, err
	}
	ended := func() error { return nil }
	if r.profile != "" && round == 0 {
		if err := c.Profile(filepath.Join(r.profile, line.name+".cpu")); err != nil {
			return s, err
		}
		ended = func() error { return c.Profile("") }
	}
	if s, err = c.schedule(ctx, line.pods, line.preempts, ended); err != nil || line.preempts {
		return s, err
	}
	return s, deletePods(ctx, c.client, round, line.pods)
}

// holding measures the memory of a cluster with many pods on its nodes, and a scheduler that has just placed one more.
func (r *run) holding(ctx context.Context, c *contender, nodes int) (u measure.Usage, err error) {
	if err := hold(ctx, c.client, nodes, r.held-1, "100m"); err != nil {
		return u, err
	}
	if err := createPods(ctx, c.client, 1, func(int) *corev1.Pod { return newPod(namespace, "last", "last", "100m") }); err != nil {
		return u, err
	}
	_, err = c.schedule(ctx, 1, false, func() error {
		u, _, err = c.Memory(ctx)
		return err
	})
	return u, err
}
