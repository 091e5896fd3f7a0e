package command

import (
	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/controlplane"
	"github.com/keelson-dev/keelson/internal/assembly"
)

// addParts lets the commands see the kinds and agents of the application's parts. The control plane's Config stays as it is: the command
// server fills it in, and reports the mistakes.
func (p *Program) addParts() {
	if len(p.Parts) == 0 {
		return
	}
	plan := assembly.Collect(p.Parts)
	agents, _ := assembly.MergeAgents(plan, *p.Config.Agents, func(a *controlplane.Agents) assembly.Pool {
		return assembly.Pool{Kind: &a.Kind, Offer: &a.Offer, Runs: &a.Runs}
	})
	p.Config.Agents, p.Config.Kinds = &agents, new(plan.MergeKinds(*p.Config.Kinds))
	if p.Agent == nil && len(plan.Agents) > 0 {
		p.Agent = &agent.Config{}
	}
}
