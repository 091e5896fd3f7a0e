package agents

import (
	"time"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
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

func (d *declared) keptAwake(unit kind.Instance) bool {
	return agentapi.KeptAwake(unit) && d.view.InSet(unit)
}

// stayAwakeForSet keeps a unit from falling asleep, on an agent of any release. It leaves the unit a SleepAfter, so that dials still wait
// for it, and so that it is placed where it can sleep later.
func (d *declared) stayAwakeForSet(unit kind.Instance, needs *agent.Needs) {
	if needs.SleepAfter >= unitneeds.MinSleepAfter && d.keptAwake(unit) {
		needs.SleepAfter = max(needs.SleepAfter, unitneeds.MaxDuration)
	}
}

func (d *declared) createdAsleep(unit kind.Instance) bool {
	return unit.GetAnnotations()[agentapi.AsleepAnnotation] != "" && d.view.InSet(unit)
}

// beginAsleep puts a new unit to sleep if its set asks for that. The unit controller wakes one whose needs do not allow it.
func (d *declared) beginAsleep(unit kind.Instance) {
	if d.createdAsleep(unit) {
		unitstatus.BeginAsleep(d.status(unit), time.Now())
	}
}
