package app

import (
	"flag"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/assembly"
)

// AgentsPart is a kind of agents. Create it with [Agents].
type AgentsPart[A kind.Instance] struct {
	holder
	agents assembly.Agents
}

// Agents declares a cluster-scoped kind whose objects stand for machines.
//
// Further settings of the server, such as Timeout and Stages, go into an entry of its Config.Agents, which needs no Kind if the
// application has only one kind of agents. Those of the machines, such as DrainTimeout, go into their agent.Config.
func Agents[A kind.Instance](t kind.Type[A]) AgentsPart[A] {
	return AgentsPart[A]{agents: assembly.Agents{Kind: t.Kind()}}.held()
}

// WithOffer sets the function that returns what an agent provides. The function must follow the same rules as agent.Units.Needs. The
// default is no resources.
func (p AgentsPart[A]) WithOffer(offer func(A) agent.Offer) AgentsPart[A] {
	p.agents.Offer = nil
	if offer != nil {
		p.agents.Offer = agent.Offers(offer)
	}
	return p.held()
}

// WithFlags sets the function that defines flags of the agent command for the fields of the machine's own object. The status is reported
// at every start, and the labels and the spec only when the machine first registers.
//
// The flags' defaults replace the object's values. A test calls define for each agent, so it should bind nothing else. Add other flags
// to the command itself: see cli.Commands.
func (p AgentsPart[A]) WithFlags(define func(f *flag.FlagSet, object A)) AgentsPart[A] {
	p.agents.Flags = nil
	if define != nil {
		p.agents.Flags = func(f *flag.FlagSet, object kind.Instance) { define(f, object.(A)) }
	}
	return p.held()
}

// Kinds implements Part.
func (p AgentsPart[A]) Kinds() []*kind.Kind { return []*kind.Kind{p.agents.Kind} }

func (p AgentsPart[A]) held() AgentsPart[A] {
	p.holder = assembly.Hold(p.agents)
	return p
}
