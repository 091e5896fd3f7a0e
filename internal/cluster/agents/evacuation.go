package agents

import (
	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/agentapi"
)

// evacuated reports whether an administrator drains an agent.
func evacuated(obj kind.Instance) bool { return obj.GetLabels()[agentapi.EvacuateLabel] == "true" }

// WithEvacuation returns c with an Offer that also evacuates the agents that an administrator drains.
func (c Config) WithEvacuation() Config {
	if own := c.Offer; len(c.Runs) > 0 {
		c.Offer = func(obj kind.Instance) (offer agent.Offer) {
			if own != nil {
				offer = own(obj)
			}
			offer.Evacuate = offer.Evacuate || evacuated(obj)
			return offer
		}
	}
	return c
}
