package main

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"k8s.io/apimachinery/pkg/api/meta"
	"k8s.io/apimachinery/pkg/types"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/bench/internal/measure"
	"github.com/keelson-dev/keelson/internal/rungroup"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
)

const (
	probedReplicas = 3

	// rolloutGraces is how many times -grace a rollout gets.
	rolloutGraces = 3
)

// unitFault is a scenario in which units stay ready but do not work. It has its own set, which is named after it.
type unitFault struct {
	name    string
	fault   fault
	grpc    bool
	rollout bool // a new template has the fault, and not one of the units
	aim     string
	met     func(*faultResult) bool
}

func unitFaults() []unitFault {
	const rolloutAim = "stopped, and 90% served"
	contained := func(r *faultResult) bool { return r.stopped && r.late.failsAtMost(10) }
	serves := func(percent int) func(*faultResult) bool {
		return func(r *faultResult) bool { return r.late.failsAtMost(100 - percent) }
	}
	asFast := func(r *faultResult) bool { return r.late.failsAtMost(0) && r.late.median <= r.before.median*3/2 }
	return []unitFault{
		{name: "unit-hangs", fault: hangs, aim: "99% served", met: serves(99)},
		{name: "unit-fails-grpc", fault: fails, grpc: true, aim: "98% served", met: serves(98)},
		{name: "unit-slow", fault: slow, aim: "1.5 times the median", met: asFast},
		{name: "rollout-fails", fault: fails, rollout: true, aim: rolloutAim, met: contained},
		{name: "rollout-hangs", fault: hangs, rollout: true, aim: rolloutAim, met: contained},
	}
}

// faultResult is what users saw of a unitFault.
type faultResult struct {
	before, early, late period // without the fault, during the grace, and after that
	stopped             bool   // the rollout was stopped
	posts, repeated     int    // how many have reached a unit, and how many did so more than once
}

// measureFaults adds a table to out. A missed aim is not an error.
func (s *site) measureFaults(ctx context.Context, out *strings.Builder) (failures error) {
	if err := s.startGateways(ctx); err != nil {
		return fmt.Errorf("traffic: start: %w", err)
	}
	measure.Header(out, "scenario", "failed at first", "failed later", "median, 95th percentile", "the same before", "rollout stopped",
		"aim", "POSTs repeated", "load average")
	for _, f := range s.faults {
		r, err := s.observeFault(ctx, f)
		if err != nil {
			return errors.Join(failures, fmt.Errorf("traffic: %s: %w", f.name, err))
		}
		stopped := ""
		if f.rollout {
			stopped = fmt.Sprint(r.stopped)
		}
		measure.Line(out, f.name, r.early.failures(), r.late.failures(), r.late.times(), r.before.times(), stopped,
			f.aim+measure.Verdict(f.met(r)), fmt.Sprintf("%d of %d", r.repeated, r.posts), measure.LoadAverage())
		if r.before.failed > 0 {
			failures = errors.Join(failures, fmt.Errorf("traffic: %s: a request failed before the fault: %w", f.name, r.before.lastErr))
		}
		if r.repeated > 0 {
			failures = errors.Join(failures, fmt.Errorf("traffic: %s: %d POSTs were delivered more than once", f.name, r.repeated))
		}
	}
	return failures
}

func (s *site) observeFault(ctx context.Context, f unitFault) (*faultResult, error) {
	units, err := s.createSet(ctx, f.name, probedReplicas)
	if err != nil {
		return nil, err
	}
	p := &prober{set: f.name, grpc: f.grpc, rate: s.rate, dial: s.network.internet.dial}
	users := rungroup.New(ctx)
	for _, g := range s.gateways {
		users.Go(g.Name, func(ctx context.Context) error { return p.run(ctx, g.Gateway) })
	}
	grace := s.grace
	if f.rollout {
		grace *= rolloutGraces
	}
	rungroup.Sleep(ctx, s.settle)
	healthy := time.Now().Add(-s.settle / 10) // a later request may meet the fault
	onset, err := s.beginFault(ctx, f, units[0], p)
	if err == nil {
		s.progress.Printf("%s: the fault has begun, and lasts %s", f.name, grace+s.outage)
		rungroup.Sleep(ctx, time.Until(onset.Add(grace+s.outage)))
	}
	if err := errors.Join(err, users.Stop(), ctx.Err()); err != nil {
		return nil, err
	}
	r := &faultResult{
		before: p.between(time.Time{}, healthy),
		early:  p.between(onset, onset.Add(grace)),
		late:   p.between(onset.Add(grace), onset.Add(grace+s.outage)),
	}
	if r.posts, r.repeated, err = s.countPosts(ctx); err != nil {
		return nil, err
	}
	sets := client.For(s.admin, appSets)
	set, err := sets.Get(ctx, namespace, f.name)
	if err != nil {
		return nil, err
	}
	r.stopped = meta.IsStatusConditionTrue(set.Status.Conditions, agentapi.Stalled)
	return r, sets.Delete(ctx, namespace, f.name)
}

// beginFault returns when the fault began. For a template, that is with its first failed request.
func (s *site) beginFault(ctx context.Context, f unitFault, victim *app, p *prober) (onset time.Time, err error) {
	began := time.Now()
	if !f.rollout {
		for _, a := range s.agents {
			if _, err := call[none](ctx, a.running, "Inject", Injection{Unit: victim.Name, Fault: f.fault}); err != nil {
				return began, err
			}
		}
		return began, nil
	}
	patch := fmt.Appendf(nil, `{"spec":{"template":{"spec":{"fault":%q}}}}`, f.fault)
	if _, err := client.For(s.admin, appSets).Patch(ctx, namespace, f.name, types.MergePatchType, patch); err != nil {
		return began, err
	}
	err = await(ctx, func(context.Context) error {
		var found bool
		if onset, found = p.firstFailure(began); !found {
			return errors.New("no request has reached the new template")
		}
		return nil
	})
	return onset, err
}

// countPosts also counts a POST as repeated if different units have received it.
func (s *site) countPosts(ctx context.Context) (posts, repeated int, _ error) {
	deliveries := map[string]int{}
	for _, a := range s.agents {
		ids, err := call[[]string](ctx, a.running, "TakePosts", none{})
		if err != nil {
			return 0, 0, err
		}
		for _, id := range ids {
			if deliveries[id]++; deliveries[id] == 2 {
				repeated++
			}
		}
	}
	return len(deliveries), repeated, nil
}
