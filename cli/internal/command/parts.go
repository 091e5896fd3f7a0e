package command

import (
	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controlplane"
	"github.com/keelson-dev/keelson/gateway"
	"github.com/keelson-dev/keelson/internal/assembly"
)

// addParts lets the commands see the kinds and agents of the application's parts. The control plane's Config only gets an entry for each
// kind of agents, which flags can change. The server command fills in the rest, and reports any errors.
func (p *Program) addParts() {
	plan := assembly.Collect(p.Parts)
	if p.Gateway == nil && (plan.Gateway != nil || p.GatewayInServer) {
		p.Gateway = &gateway.ServerConfig{}
	}
	if len(p.Parts) == 0 {
		return
	}
	p.Config.Agents = assembly.WithEntries(plan, p.Config.Agents, poolOf)
	p.mergedAgents, _ = assembly.MergeAgents(plan, p.Config.Agents, poolOf)
	p.mergedKinds = plan.MergeKinds(p.Config.Kinds)
	if p.Agent == nil && len(plan.Agents) > 0 {
		p.Agent = &agent.Config{}
	}
}

// allAgents returns Config.Agents, completed by the parts.
func (p *Program) allAgents() []controlplane.Agents {
	if len(p.Parts) == 0 {
		return p.Config.Agents
	}
	return p.mergedAgents
}

// ownKinds returns Config.Kinds, with those of the parts.
func (p *Program) ownKinds() []*kind.Kind {
	if len(p.Parts) == 0 {
		return p.Config.Kinds
	}
	return p.mergedKinds
}

func poolOf(a *controlplane.Agents) assembly.Pool {
	return assembly.Pool{Kind: &a.Kind, Offer: &a.Offer, Runs: &a.Runs}
}
