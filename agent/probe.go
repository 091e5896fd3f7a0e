package agent

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/conn/undecodable"
	"github.com/keelson-dev/keelson/internal/rungroup"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
	"github.com/keelson-dev/keelson/internal/unit/unitstate"
)

// firstProbeDelay is the shortest pause before a unit's first success. The pauses grow with the time that it has taken so far.
const firstProbeDelay = 20 * time.Millisecond

// shortRun is how long a job runs before its readiness is reported. For one that ends sooner, that write would only collide with the report
// of its outcome.
const shortRun = 20 * time.Millisecond

// Probes are the health checks of one run. The agent performs them even while it is offline.
type Probes struct {
	// Startup delays readiness and the other probes until it has succeeded once. If it never does, the run fails.
	Startup Probe

	// Readiness sets UnitStatus.Ready, regardless of Policy.ReportsReady. One success makes the unit ready.
	Readiness Probe

	// Liveness stops a run that hangs. It then fails with the reason Unhealthy, and its policy decides what follows.
	Liveness Probe
}

// Probe is one health check.
type Probe struct {
	// Check returns nil if the unit is healthy. It must return when ctx is canceled. Nil means that there is no such probe.
	Check func(ctx context.Context) error

	// Period is the pause between checks. Startup and Readiness are checked more often until their first success. 0 means 10 s.
	Period time.Duration

	// Timeout limits one check. 0 means 5 s.
	Timeout time.Duration

	// Failures is how many consecutive checks must fail. For Startup, it is the number of periods allowed. 0 means 3, and 30 for Startup.
	Failures int
}

// complete fills in the defaults.
func (p *Probes) complete() error {
	for _, one := range []struct {
		name string
		*Probe
		failures int
	}{{"startup", &p.Startup, 30}, {"readiness", &p.Readiness, 3}, {"liveness", &p.Liveness, 3}} {
		hasSettings := one.Period != 0 || one.Timeout != 0 || one.Failures != 0
		switch {
		case one.Period < 0 || one.Timeout < 0 || one.Failures < 0:
			return fmt.Errorf("the %s probe has the period %s, the timeout %s and %d failures: want positive values, or 0 for a default",
				one.name, one.Period, one.Timeout, one.Failures)
		case one.Check == nil && hasSettings:
			return fmt.Errorf("the %s probe has settings, but nothing to check", one.name)
		}
		one.Period, one.Timeout = cmp.Or(one.Period, 10*time.Second), cmp.Or(one.Timeout, 5*time.Second)
		one.Failures = cmp.Or(one.Failures, one.failures)
	}
	return nil
}

func (p *Probe) check(ctx context.Context, a *attempt) (err error) {
	ctx, cancel := context.WithTimeout(ctx, p.Timeout)
	defer cancel()
	defer a.mask(&err)
	defer catch("Probe.Check", &err)
	if err := p.Check(ctx); ctx.Err() == nil || errors.Is(err, agentapi.ErrInconclusive) {
		return err
	}
	return fmt.Errorf("no result within %s", p.Timeout)
}

// eagerPause returns the pause before the next check of a unit that has had no success for some time.
func (p *Probe) eagerPause(waited time.Duration) time.Duration {
	return min(p.Period, max(firstProbeDelay, waited/4))
}

// probesOf calls the application's function for an attempt that runs a version of the unit.
func (a *attempt) probesOf(unit kind.Instance) (p Probes, err error) {
	if a.runner.probes == nil || undecodable.Is(unit) {
		return p, nil
	}
	defer a.mask(&err)
	defer catch("Runner.Probes", &err)
	p = a.runner.probes(a, unit)
	return p, p.complete()
}

// readyAtStart reports whether a unit is ready as soon as its start is claimed.
func (a *attempt) readyAtStart(p *Probes) bool {
	return !a.binding.policy.ReportsReady && a.runner.backend == nil && p.Startup.Check == nil && p.Readiness.Check == nil
}

// prober is the watcher that performs the probes of one run.
type prober struct {
	*binding
	probes Probes
}

// watch checks an attempt from its start until it ends, and cancels it if it is unhealthy.
func (r prober) watch(a *attempt) {
	if !await(a.ctx, a.started.done) {
		return
	}
	ctx, p := a.contextFor(a.ctx), &r.probes
	if record := a.record.Load(); p.Startup.Check != nil && (record == nil || !record.StartedUp) {
		if !r.awaitStartup(ctx, a, &p.Startup) {
			return
		}
		a.updateRecord(func(r *runRecord) { r.StartedUp = true })
	}
	var probing sync.WaitGroup
	defer probing.Wait()
	if p.Liveness.Check != nil {
		probing.Go(func() { r.checkLiveness(ctx, a, &p.Liveness) })
	}
	if p.Readiness.Check != nil {
		r.checkReadiness(ctx, a, &p.Readiness)
	} else if !r.policy.ReportsReady || a.runner.backend != nil {
		a.setReady(true)
	}
}

func (prober) awaitStartup(ctx context.Context, a *attempt, p *Probe) bool {
	for began := time.Now(); ; {
		err := p.check(ctx, a)
		waited := time.Since(began)
		switch {
		case err == nil:
			return true
		case waited/p.Period >= time.Duration(p.Failures) && !errors.Is(err, agentapi.ErrInconclusive):
			a.cancel(unhealthy("the startup probe has not succeeded within %s: %v", p.Period*time.Duration(p.Failures), err))
			return false
		case !rungroup.Sleep(ctx, p.eagerPause(waited)):
			return false
		}
	}
}

func (prober) checkLiveness(ctx context.Context, a *attempt, p *Probe) {
	for failures := 0; rungroup.Sleep(ctx, p.Period); {
		switch err := p.check(ctx, a); {
		case err == nil:
			failures = 0
		case errors.Is(err, agentapi.ErrInconclusive):
		case failures+1 < p.Failures:
			failures++
		default:
			a.cancel(unhealthy("the liveness probe has failed %d times: %v", p.Failures, err))
		}
	}
}

func (r prober) checkReadiness(ctx context.Context, a *attempt, p *Probe) {
	began, failures, wasReady, warned := time.Now(), 0, a.ready.Load(), false
	for pause := time.Duration(0); rungroup.Sleep(ctx, pause); {
		err := p.check(ctx, a)
		switch {
		case ctx.Err() != nil, errors.Is(err, agentapi.ErrInconclusive):
		case err == nil:
			failures, wasReady, warned = 0, true, false
			a.setReady(true)
		default:
			failures++
			overdue := wasReady || time.Since(began)/p.Period >= time.Duration(p.Failures)
			if failures >= p.Failures && overdue && !warned {
				warned = true
				a.setReady(false)
				r.warn(unitstate.ReasonProbeFailed, "The readiness probe fails: "+shorten(err.Error()))
			}
		}
		if pause = p.Period; !wasReady {
			pause = p.eagerPause(time.Since(began))
		}
	}
}

func unhealthy(format string, args ...any) error {
	return classified{interrupt(unitstate.ReasonProbeFailed, shorten(fmt.Sprintf(format, args...))), ErrUnhealthy}
}

func (a *attempt) setReady(ready bool) {
	a.noteReady(ready)
	if a.ready.Swap(ready) != ready {
		rungroup.Notify(a.changed)
		a.updateRecord(func(r *runRecord) { r.Ready = ready })
	}
}

// reportReadiness writes the results of setReady, so that no probe waits for the control plane.
func (r prober) reportReadiness(a *attempt) {
	awaited := a.hasPorts() || r.policy.Restart == Always || a.data.root != "" // the readiness of a unit with data completes a move
	if !awaited && await(a.ctx, a.started.done) {
		rungroup.Sleep(a.ctx, shortRun)
	}
	change := func(_ kind.Instance, s *UnitStatus) error {
		s.Ready = s.is(unitstate.Started) && a.ready.Load() && !s.is(unitstate.Draining)
		return nil
	}
	for await(a.ctx, a.changed) && await(a.ctx, a.reported) { // the report of the start would undo this one
		if _, err := r.writeUnread(a.ctx, change); err != nil {
			_, _ = r.write(a.ctx, always, change) // it fails only if the attempt is to stop
		}
	}
}
