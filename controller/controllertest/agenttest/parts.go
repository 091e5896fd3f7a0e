package agenttest

import (
	"flag"
	"fmt"
	"io"
	"slices"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/controlplane"
	"github.com/keelson-dev/keelson/internal/assembly"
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

func poolOf(a *controlplane.Agents) assembly.Pool {
	return assembly.Pool{Kind: &a.Kind, Offer: &a.Offer, Runs: &a.Runs}
}

// release is the latest configuration that a member has got, from which new agents are built. It never changes.
type release struct {
	cfg  controlplane.Config
	plan *assembly.Plan // of cfg.Parts
}

func newRelease(cfg controlplane.Config) *release {
	return &release{cfg: cfg, plan: assembly.Collect(cfg.Parts)}
}

func (f *Fleet) fillAgent(cfg *agent.Config, flags *flag.FlagSet) error {
	plan := *f.release.Load().plan
	plan.Units = slices.Clone(plan.Units)
	for i, units := range plan.Units {
		runner, outdated := f.changedRunner(units)
		if outdated { // the real function might stop virtual time
			return fmt.Errorf("an upgrade has changed %s to %s: call ReplaceRun or ReplaceContainer for that version",
				units.Kind, units.Kind.APIVersion())
		}
		plan.Units[i].Runner = runner
	}
	return plan.FillAgent(cfg, flags)
}
