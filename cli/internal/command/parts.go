package command

import (
	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/controlplane"
	"github.com/keelson-dev/keelson/gateway"
	"github.com/keelson-dev/keelson/internal/assembly"
)

// addParts lets the commands see the kinds and agents of the application's parts. The control plane's Config only gets an entry for each
// kind of agents, which flags can change. The server command fills in the rest, and reports any errors.
func (p *Program) addParts() {
	p.configuredAgents = p.Config.Agents
	plan := assembly.Collect(p.Parts)
	if p.Gateway == nil && (plan.Gateway != nil || p.GatewayInServer) {
		p.Gateway = &gateway.ServerConfig{}
	}
	if len(p.Parts) == 0 {
		return
	}
	*p.configuredAgents = assembly.WithEntries(plan, *p.configuredAgents, poolOf)
	agents, _ := assembly.MergeAgents(plan, *p.configuredAgents, poolOf)
	p.Config.Agents, p.Config.Kinds = &agents, new(plan.MergeKinds(*p.Config.Kinds))
	if p.Agent == nil && len(plan.Agents) > 0 {
		p.Agent = &agent.Config{}
	}
}

func poolOf(a *controlplane.Agents) assembly.Pool {
	return assembly.Pool{Kind: &a.Kind, Offer: &a.Offer, Runs: &a.Runs}
}
