package agenttest

import (
	"context"
	"fmt"
	"slices"
	"sync"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/assembly"
	"github.com/keelson-dev/keelson/internal/private"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
)

// ReplaceRun replaces the function that runs the units of a kind in Config.Parts, for the agents that the fleet adds afterwards. The rest
// of the runner is unchanged, except that a runner from container.Runner also loses Prepare, Exec and Probes, since there is no container.
// To keep those, call [ReplaceContainer] instead, or before it.
func ReplaceRun[U kind.Instance](f *Fleet, t kind.Type[U], run func(ctx context.Context, t *agent.Task[U]) error) {
	f.t.Helper()
	changeRunner(f, "ReplaceRun", t, run, func(runner *agent.Runner[U]) {
		runner.Run = run
		if hidden := private.Of(runner); hidden.Backend != nil {
			hidden.Backend, runner.Prepare, runner.Exec, runner.Probes = nil, nil, nil, nil
		}
	})
}

// ReplaceContainer is [ReplaceRun] for a runner from container.Runner that keeps its probes, its Prepare, and the application's wrappers
// around its functions. Only the container is replaced, by run. The Spec is validated, and no image is pulled.
//
// A probe of a port reaches the listener that run gets from Task.Listen, so the port must be among the unit's Needs.Ports. exec runs the
// commands of probes and of the exec subresource. If it is nil, the first command fails the test.
func ReplaceContainer[U kind.Instance](f *Fleet, t kind.Type[U], run func(ctx context.Context, t *agent.Task[U]) error,
	exec func(ctx context.Context, t *agent.Task[U], e *agent.Exec) error,
) {
	f.t.Helper()
	if exec == nil {
		var reported sync.Once
		exec = func(_ context.Context, _ *agent.Task[U], e *agent.Exec) error {
			err := fmt.Errorf("a unit of %s runs the command %q, but exec is nil: pass a function that fakes it", t.Kind(), e.Command)
			reported.Do(func() { f.t.Errorf("agenttest: ReplaceContainer: %v", err) })
			return err
		}
	}
	replacement := &agentapi.Replacement{Runner: agent.Runner[U]{Run: run, Exec: exec}, Dial: f.ports.Dial}
	changeRunner(f, "ReplaceContainer", t, run, func(runner *agent.Runner[U]) {
		if private.Of(runner).Backend == nil {
			f.t.Fatalf("agenttest: ReplaceContainer: %s has no runner from container.Runner, or it has been replaced: "+
				"use ReplaceRun, which keeps the probes and Prepare of such a runner", t.Kind())
		}
		private.Of(runner).Backend = nil
		passReplacement(runner, replacement)
	})
}

// runnerChange is a call of ReplaceRun or ReplaceContainer. The fleet keeps the calls instead of their results, so that they also apply to
// the parts of an upgrade.
type runnerChange struct {
	units *kind.Kind // as the parts had it at the call
	apply func(agent.AnyRunner) agent.AnyRunner
}

// changeRunner changes the runner of a kind for later agents. run is only checked.
func changeRunner[U kind.Instance](f *Fleet, caller string, t kind.Type[U], run func(context.Context, *agent.Task[U]) error,
	change func(*agent.Runner[U]),
) {
	f.t.Helper()
	all := f.release.Load().plan.Units
	at := slices.IndexFunc(all, func(u assembly.Units) bool { return u.Kind.Is(t.Kind()) })
	if at < 0 || run == nil {
		f.t.Fatalf("agenttest: %s: want a kind that has app.Units in Config.Parts, and a function", caller)
	}
	apply := func(before agent.AnyRunner) agent.AnyRunner {
		runner, _ := before.(agent.Runner[U])
		runner.Kind = t
		change(&runner)
		return runner
	}
	before, _ := f.changedRunner(all[at])
	apply(before) // so that a mistake fails this call, and not a later Join

	f.changesMu.Lock()
	defer f.changesMu.Unlock()
	f.changes = append(f.changes, runnerChange{units: all[at].Kind, apply: apply})
}

// changedRunner returns a runner with the test's changes. It is outdated if the test has changed only other versions of the kind.
func (f *Fleet) changedRunner(units assembly.Units) (runner agent.AnyRunner, outdated bool) {
	f.changesMu.Lock()
	changes := slices.Clone(f.changes)
	f.changesMu.Unlock()

	runner = units.Runner
	var applied, skipped bool
	for _, c := range changes {
		switch {
		case !c.units.Is(units.Kind):
		case c.units.Version == units.Kind.Version && c.units.GoType() == units.Kind.GoType():
			runner, applied = c.apply(runner), true
		default:
			skipped = true
		}
	}
	return runner, skipped && !applied
}

// passReplacement adds a replacement to the context of each function that can reach the container.
func passReplacement[U kind.Instance](runner *agent.Runner[U], replacement *agentapi.Replacement) {
	for _, hook := range []*func(context.Context, *agent.Task[U]) error{&runner.Prepare, &runner.Run, &runner.BeforeStop} {
		if call := *hook; call != nil {
			*hook = func(ctx context.Context, t *agent.Task[U]) error {
				return call(agentapi.WithReplacement(ctx, replacement), t)
			}
		}
	}
	if exec := runner.Exec; exec != nil {
		runner.Exec = func(ctx context.Context, t *agent.Task[U], e *agent.Exec) error {
			return exec(agentapi.WithReplacement(ctx, replacement), t, e)
		}
	}
	if probesOf := runner.Probes; probesOf != nil {
		runner.Probes = func(t *agent.Task[U]) agent.Probes {
			probes := probesOf(t)
			for _, p := range []*agent.Probe{&probes.Startup, &probes.Readiness, &probes.Liveness} {
				if check := p.Check; check != nil {
					p.Check = func(ctx context.Context) error { return check(agentapi.WithReplacement(ctx, replacement)) }
				}
			}
			return probes
		}
	}
}
