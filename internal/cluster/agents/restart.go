package agents

import (
	"context"
	"slices"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/agentapi"
	"github.com/keelson-dev/keelson/internal/unit/unitstatus"
)

// guardRestart returns why a write may not ask for the restart of a unit, or "". The agent does the rest.
func (d *declared) guardRestart(ctx context.Context, unit, old kind.Instance) (denial string) {
	s := d.status(old)
	if !agentapi.RestartRequested(unit, s.Fence, s.Starts) || agentapi.RestartRequested(old, s.Fence, s.Starts) {
		return ""
	}
	const prefix = "the unit cannot restart: "
	if why := unitstatus.RestartObstacle(old, s); why != "" {
		return prefix + why
	}
	if needs, _ := d.needs(unit); needs.WholeGang { // checkNeeds reports a panic
		return prefix + "it starts only with its whole gang: restart its set, or evict it"
	}
	lease, err := d.pools.Leases().Get(ctx, agentapi.LeaseNamespace, d.view.LeaseName(s.Agent), client.Cached())
	if err == nil && !slices.Contains(d.states.of(lease).Features, agentapi.RestartFeature) {
		return prefix + s.Agent + " runs an earlier release: upgrade that agent first"
	}
	return ""
}
