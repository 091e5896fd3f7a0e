package controlplane

import (
	"context"
	"fmt"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/unit/agents"
)

// Demand is what an autoscaler of machines needs to know. See docs/claims.md.
type Demand struct {
	// More is how many agents to add, so that the waiting units fit.
	More int

	// Unfit counts the waiting units that no number of such agents would let run, including the members of incomplete gangs.
	Unfit int

	// Empty lists, in order, the names of the agents that hold no unit and no lasting data, and that no waiting unit needs. The idle units
	// of sets with PerAgent do not count, unless they have lasting data.
	Empty []string
}

// Demand packs the waiting units of Runs onto the existing agents, and then onto as many new agents with the given offer as they need.
// booting is how many of those have been ordered and are not ready yet.
//
// It considers resources, devices, selectors, taints, gangs and spread constraints, but not Stages or preemption. It ignores units that
// are suspended, asleep, in a back-off or pinned to an agent. It lists the agents, units, sets and Leases with c, so it works in any
// process. It leaves capacity on each new agent for the sets with PerAgent.
func (a Agents) Demand(ctx context.Context, c client.Client, offer agent.Offer, booting int) (Demand, error) {
	demand, err := agents.Config(a).Demand(ctx, c, offer, booting)
	if err != nil {
		return Demand{}, fmt.Errorf("controlplane: Demand: %w", err)
	}
	return Demand(demand), nil
}

// WithoutSuccessor forecasts a drain. It returns the units on an agent that could not start on any other now, by their kinds in Runs.
// It lists objects and follows the rules as [Agents.Demand] does. It omits the units of sets with PerAgent, and busy units unless the
// drain is forced.
func (a Agents) WithoutSuccessor(ctx context.Context, c client.Client, agentName string, forced bool,
) (map[*kind.Kind][]kind.Instance, error) {
	return agents.Config(a).WithoutSuccessor(ctx, c, agentName, forced)
}
