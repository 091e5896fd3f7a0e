package agents

import (
	"context"

	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
	"github.com/keelson-dev/keelson/internal/unit/agents/fleet"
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
	if d.agentState(ctx, s.Agent).Outdated() {
		return prefix + "its agent " + s.Agent + " could ignore the request, because " + agentapi.OutdatedProblem
	}
	return ""
}

// deferRestart lets a unit's set decide whether a run restarts, if a write both requests and proposes a restart. Only clients of
// release 896201d6 send both, so this must stay until that release is no longer supported.
func (d *declared) deferRestart(unit, old kind.Instance) {
	id := unit.GetAnnotations()[agentapi.RestartAnnotation]
	both := id == unit.GetAnnotations()[agentapi.ProposedRestartAnnotation] && id != old.GetAnnotations()[agentapi.RestartAnnotation]
	if both && d.view.ReplacedBySet(old) {
		unit.SetAnnotations(fleet.With(unit.GetAnnotations(), agentapi.RestartAnnotation, ""))
	}
}
