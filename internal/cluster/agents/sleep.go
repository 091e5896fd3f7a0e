package agents

import (
	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/agentapi"
	"github.com/keelson-dev/keelson/internal/unit/unitneeds"
	"github.com/keelson-dev/keelson/internal/unit/unitstatus"
)

// stayAwakeForProof keeps a unit from falling asleep before it has proved its template. An agent of any release counts the idle time only
// while the unit is ready, so a unit that sleeps is known to work.
func (d *declared) stayAwakeForProof(unit kind.Instance, needs *agent.Needs) {
	if needs.SleepAfter >= unitneeds.MinSleepAfter && unitstatus.Unproven(unit, d.status(unit)) {
		needs.SleepAfter = max(needs.SleepAfter, min(agentapi.ProofOf(unit), unitneeds.MaxDuration))
	}
}
