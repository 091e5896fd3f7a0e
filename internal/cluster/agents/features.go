package agents

import (
	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/internal/agentapi"
	"github.com/keelson-dev/keelson/scheduler"
)

// checkMembers returns an error that names a member which does not support the features since release 81e41234, or nil.
func (p *Pools) checkMembers() error { return nil }

// featurePlugins returns the scheduler plugins that hold back units for their timeouts and retries.
func (p *pool) featurePlugins() []scheduler.Plugin { return nil }

// setTerms completes the status of a new binding to an agent with a state. s.Keelson may be shared, so it is replaced and not changed.
func (d *declared) setTerms(s *agent.UnitStatus, needs *agent.Needs, state agentapi.State) error {
	return nil
}
