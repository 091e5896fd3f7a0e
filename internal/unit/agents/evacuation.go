package agents

import (
	"context"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/admission"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
	"github.com/keelson-dev/keelson/internal/unit/agents/fleet"
)

// WithEvacuation returns c with an Offer that also evacuates the agents that an administrator drains.
func (c Config) WithEvacuation() Config {
	if own := c.Offer; len(c.Runs) > 0 {
		c.Offer = func(obj kind.Instance) (offer agent.Offer) {
			if own != nil {
				offer = own(obj)
			}
			offer.Evacuate = offer.Evacuate || fleet.Evacuated(obj)
			return offer
		}
	}
	return c
}

// inheritDrain labels a new agent's object as drained if its name is.
func (p *Pools) inheritDrain(ctx context.Context, r *admission.Request) error {
	if r.Verb != client.Create || r.Object == nil || !p.targetsAgent(r) {
		return nil
	}
	id := agentapi.ID{Resource: r.Kind.String(), Name: r.Object.GetName()}
	if valid := id.Validate() == nil; !valid {
		return nil
	}
	_, err := p.Leases().Get(ctx, agentapi.LeaseNamespace, id.DrainLease())
	if err == nil {
		r.Object.SetLabels(fleet.With(r.Object.GetLabels(), agentapi.EvacuateLabel, "true"))
	}
	return client.IgnoreNotFound(err)
}
