package unitstatus

import (
	"maps"
	"slices"
	"time"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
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
	s.Reason, s.Message = unitstate.ReasonAdopted, agentapi.BeganAfterBackup
}

// HasStandIn reports whether a run that the backup lacks serves for a unit.
func HasStandIn(s *agent.UnitStatus) bool { return Is(s, unitstate.StandIn) && !s.AgentLost }

// AdoptResult ends a unit with the result of a binding that a restore has lost. Result is the status as the agent knows it.
type AdoptResult struct {
	Result *agent.UnitStatus
	Retry  agent.Retry
}

// Final reports whether the result has ended the unit, as opposed to one of its attempts.
func (ev AdoptResult) Final() bool {
	r := ev.Result
	return r.Phase == agent.Succeeded || (r.Phase == agent.Failed && !retryDue(r, r, ev.Retry))
}

// Applies reports whether the result is final, and the store knows of no later start.
func (ev AdoptResult) Applies(s *agent.UnitStatus) bool {
	return !s.Ended() && ev.Final() && ev.Result.Starts >= s.Starts
}

func (ev AdoptResult) applies(s *agent.UnitStatus) bool { return ev.Applies(s) }

func (ev AdoptResult) apply(s *agent.UnitStatus, _ time.Time) {
	r, other := ev.Result, Extended(ev.Result)
	changeExtended(s, func(e *agent.ExtendedStatus) {
		e.Retries, e.Usage, e.Asleep = max(e.Retries, other.Retries), other.Usage, false
		e.ArchivedAttempts = max(e.ArchivedAttempts, other.Retries) // the attempts are gone
		switch {
		case !MayRun(s):
		case r.Phase == agent.Failed:
			e.LastStop = &agent.Stop{Reason: r.Reason, Message: r.Message, ExitCode: r.ExitCode}
		case r.Starts != s.Starts:
			e.LastStop = &agent.Stop{Reason: unitstate.ReasonRestored, Message: agentapi.EndedAfterBackup}
		}
	})
	s.Phase, s.Reason, s.Message, s.ExitCode = r.Phase, r.Reason, r.Message, r.ExitCode
	s.Agent, s.Fence, s.Policy, s.Ready, s.Session = r.Agent, r.Fence, r.Policy, false, ""
	s.Starts, s.StartedAt, s.StartedGeneration = r.Starts, r.StartedAt, r.StartedGeneration
}
