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

func (f *Fleet) fillAgent(cfg *agent.Config, flags *flag.FlagSet) error {
	f.planMu.Lock()
	plan := *f.plan
	plan.Units = slices.Clone(plan.Units)
	f.planMu.Unlock()
	return plan.FillAgent(cfg, flags)
}
