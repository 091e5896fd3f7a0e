package unitstatus

import (
	"maps"
	"slices"
	"time"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/internal/agentapi"
	"github.com/keelson-dev/keelson/internal/unit/unitneeds"
	"github.com/keelson-dev/keelson/internal/unit/unitstate"
)

// Adopt replaces a unit's binding by one on the same agent that a restore has lost, and whose run continues. Run is the status as the
// agent knows it. It gets nothing that the present binding lacks.
type Adopt struct{ Run *agent.UnitStatus }

func (ev Adopt) applies(s *agent.UnitStatus) bool {
	run, own, other := ev.Run, Extended(s), Extended(ev.Run)
	sameData := (own.Data == nil && other.Data == nil) ||
		(own.Data != nil && other.Data != nil && own.Data.Generation == other.Data.Generation)
	sameTerms := run.Policy == s.Policy && maps.EqualFunc(own.Devices, other.Devices, slices.Equal)
	samePorts := unitneeds.SamePorts(own.Ports, other.Ports) && unitneeds.ValidAddresses(run)
	return Is(s, unitstate.Active) && !HasPredecessor(s) && s.Policy.OnLost != agent.Exclusive &&
		run.Phase == agent.Running && run.Agent == s.Agent && run.StartedAt != nil && sameData && sameTerms && samePorts &&
		(run.Fence > s.Fence || s.StartedAt == nil) // no run has had a greater fence
}

func (ev Adopt) apply(s *agent.UnitStatus, _ time.Time) {
	run, other := ev.Run, Extended(ev.Run)
	changeExtended(s, func(e *agent.ExtendedStatus) {
		e.Process, e.Addresses = other.Process, other.Addresses
		e.Sleeps = max(e.Sleeps, min(other.Sleeps, run.Starts-1))
		if MayRun(s) {
			e.LastStop = &agent.Stop{Reason: unitstate.ReasonRestored, Message: agentapi.EndedAfterBackup}
		}
	})
	s.Phase, s.Fence, s.Ready, s.ExitCode = agent.Running, run.Fence, run.Ready, 0
	s.Starts, s.StartedAt, s.StartedGeneration = max(s.Starts, run.Starts), run.StartedAt, run.StartedGeneration
	s.Reason, s.Message = unitstate.ReasonAdopted, "the unit continues a run that began after the restored backup"
}

// HasStandIn reports whether a run that the backup lacks serves for a unit.
func HasStandIn(s *agent.UnitStatus) bool { return Is(s, unitstate.StandIn) && !s.AgentLost }
