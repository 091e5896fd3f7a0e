package agenttest

import (
	"context"
	"flag"
	"fmt"
	"io"
	"slices"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controlplane"
	"github.com/keelson-dev/keelson/internal/assembly"
	"github.com/keelson-dev/keelson/internal/private"
)

// Join adds an agent of the application in Config.Parts, as the command agent would: flags are those of app.AgentsPart.WithFlags, such as
// --cpus=8, and the others have their defaults. If there are several kinds of agents, it uses the first.
//
// For another kind, or for further settings, call AddAgent with an Object and without a Kind.
func (f *Fleet) Join(name string, flags ...string) *Agent {
	f.t.Helper()
	var cfg agent.Config
	set := flag.NewFlagSet("agent", flag.ContinueOnError)
	set.SetOutput(io.Discard)
	f.must("Join", f.fillAgent(&cfg, set))
	f.must("Join", set.Parse(flags))
	if set.NArg() > 0 {
		f.must("Join", fmt.Errorf("%q is no flag: want one such as --cpus=8", set.Arg(0)))
	}
	cfg.Object.SetName(name)
	return f.AddAgent(cfg)
}

// ReplaceRun replaces the function that runs the units of a kind in Config.Parts, for the agents that the fleet adds afterwards. The rest
// of the runner is unchanged, except that a runner from container.Runner also loses Prepare, Exec and Probes, since there is no container.
func ReplaceRun[U kind.Instance](f *Fleet, t kind.Type[U], run func(ctx context.Context, t *agent.Task[U]) error) {
	f.t.Helper()
	f.planMu.Lock()
	defer f.planMu.Unlock()
	at := slices.IndexFunc(f.plan.Units, func(u assembly.Units) bool { return u.Kind.Is(t.Kind()) })
	if at < 0 || run == nil {
		f.t.Fatalf("agenttest: ReplaceRun: want a kind that has app.Units in Config.Parts, and a function")
	}
	runner, _ := f.plan.Units[at].Runner.(agent.Runner[U])
	runner.Kind, runner.Run = t, run
	if hidden := private.Of(&runner); hidden.Backend != nil {
		hidden.Backend, runner.Prepare, runner.Exec, runner.Probes = nil, nil, nil, nil
	}
	f.plan.Units[at].Runner = runner
}

func poolOf(a *controlplane.Agents) assembly.Pool {
	return assembly.Pool{Kind: &a.Kind, Offer: &a.Offer, Runs: &a.Runs}
}

func (f *Fleet) fillAgent(cfg *agent.Config, flags *flag.FlagSet) error {
	f.planMu.Lock()
	plan := *f.plan
	plan.Units = slices.Clone(plan.Units)
	f.planMu.Unlock()
	return plan.FillAgent(cfg, flags)
}
