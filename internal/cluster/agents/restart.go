package agents

import (
	"context"
	"slices"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/agentapi"
	"github.com/keelson-dev/keelson/internal/cluster/agents/fleet"
	"github.com/keelson-dev/keelson/internal/unit/unitstatus"
)

// guardRestart returns why a write may not ask for the restart of a unit, or "". The agent does the rest.
func (d *declared) guardRestart(ctx context.Context, unit, old kind.Instance) (denial string) {
	s := d.status(old)
	asks := func(u kind.Instance) bool {
		return agentapi.RestartRequested(u, s.Fence, s.Starts) || agentapi.RestartProposed(u, s.Fence, s.Starts)
	}
	if !asks(unit) || asks(old) {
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

// deferRestart lets a unit's set decide whether a run restarts, if a write both requests and proposes a restart. A client cannot tell
// whether the leader supports proposals, so it sends both, and the request stays while any member runs an earlier release.
func (d *declared) deferRestart(unit, old kind.Instance) {
	id := unit.GetAnnotations()[agentapi.RestartAnnotation]
	both := id == unit.GetAnnotations()[agentapi.ProposedRestartAnnotation] && id != old.GetAnnotations()[agentapi.RestartAnnotation]
	if both && d.view.ReplacedBySet(old) && d.pools.checkLevel(agentapi.RestartLevel) == nil {
		unit.SetAnnotations(fleet.With(unit.GetAnnotations(), agentapi.RestartAnnotation, ""))
	}
}
