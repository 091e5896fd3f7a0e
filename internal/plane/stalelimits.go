package plane

import (
	"cmp"
	"slices"
	"time"

	"github.com/keelson-dev/keelson/apiserver"
	"github.com/keelson-dev/keelson/internal/private"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
	"github.com/keelson-dev/keelson/internal/unit/agents"
)

// limitStaleAccess derives from Config.Agents how long the API server serves without a quorum. Users get the shortest time of any pool.
// Gateways get the longest, since one pool's limit must not stop the traffic to another's units. Each pool limits its own dials.
func (c *Core) limitStaleAccess(cfg *apiserver.Config) {
	hasUnits := slices.ContainsFunc(c.cfg.Agents, func(a agents.Config) bool { return len(a.Runs) > 0 })
	var users, gateways []time.Duration
	for _, a := range c.cfg.Agents {
		users = append(users, cmp.Or(a.Timeout, agentapi.DefaultTimeout))
		if a.ServeWithoutQuorum != 0 {
			users = append(users, a.ServeWithoutQuorum)
		}
		if len(a.Runs) > 0 || !hasUnits {
			gateways = append(gateways, a.ServeWithoutQuorum)
		}
	}
	limits := &private.Of(cfg).StaleLimits
	limits.Users = slices.Min(users)
	if !slices.Contains(gateways, 0) {
		limits.Gateways = slices.Max(gateways)
	}
	if !hasUnits {
		return
	}
	for _, k := range c.cfg.Kinds {
		limits.Routed = append(limits.Routed, k.GroupResource())
	}
}
