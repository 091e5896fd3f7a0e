package unitstate

import (
	"maps"
	"slices"
	"time"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/internal/agentapi"
)

// ReasonAdopted is that of a running unit after Adopt.
const ReasonAdopted = "Adopted"

// Adopt replaces a unit's binding by one on the same agent that a restore has lost, and whose run continues. Run is the status as the
// agent knows it. It gets nothing that the present binding lacks.
type Adopt struct{ Run *agent.UnitStatus }

func (ev Adopt) applies(s *agent.UnitStatus) bool {
	run, own, other := ev.Run, Extended(s), Extended(ev.Run)
	sameData := own.Data == nil && other.Data == nil || own.Data != nil && other.Data != nil && own.Data.Generation == other.Data.Generation
	sameTerms := run.Policy == s.Policy && SamePorts(own.Ports, other.Ports) && maps.EqualFunc(own.Devices, other.Devices, slices.Equal)
	return Is(s, Active) && !HasPredecessor(s) && s.Policy.OnLost != agent.Exclusive &&
		run.Phase == agent.Running && run.Agent == s.Agent && run.StartedAt != nil && sameData && sameTerms && ValidAddresses(run) &&
		(run.Fence > s.Fence || s.StartedAt == nil) // no run has had a greater fence
}

func (ev Adopt) apply(s *agent.UnitStatus, _ time.Time) {
	run, other := ev.Run, Extended(ev.Run)
	changeExtended(s, func(e *agent.ExtendedStatus) {
		e.Process, e.Addresses = other.Process, other.Addresses
		e.Sleeps = max(e.Sleeps, min(other.Sleeps, run.Starts-1))
		if MayRun(s) {
			e.LastStop = &agent.Stop{Reason: agentapi.Restored, Message: agentapi.EndedAfterBackup}
		}
	})
	s.Phase, s.Fence, s.Ready, s.ExitCode = agent.Running, run.Fence, run.Ready, 0
	s.Starts, s.StartedAt, s.StartedGeneration = max(s.Starts, run.Starts), run.StartedAt, run.StartedGeneration
	s.Reason, s.Message = ReasonAdopted, "the unit continues a run that began after the restored backup"
}

// adopts reports whether a write is that of Adopt.
func adopts(was, now *agent.UnitStatus) bool {
	return Is(was, Active) && Is(now, Running) && now.Reason == ReasonAdopted
}

// AwaitsRestore reports whether a restore keeps a bound unit from starting.
func AwaitsRestore(s *agent.UnitStatus) bool {
	return s.Phase == agent.Bound && (s.Reason == agentapi.Restored || s.Reason == agentapi.StandIn)
}

// HasStandIn reports whether the agent of such a unit passes the dials of its set to a run that the backup lacks.
func HasStandIn(s *agent.UnitStatus) bool {
	return s.Phase == agent.Bound && s.Reason == agentapi.StandIn && !s.AgentLost
}
