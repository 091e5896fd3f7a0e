package agent

import (
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/internal/unit/unitstate"
)

// Stop describes the end of one run of a unit.
type Stop struct {
	// Reason, Message and ExitCode are as in UnitStatus. Further reasons are Completed for a function that has returned nil,
	// SpecChanged, Restarted, AgentRestarted for an agent that exited without a report, Restored for a run whose end a backup lacks, and
	// Unknown for one that does not report why it restarts units.
	Reason   string `json:"reason,omitempty"`
	Message  string `json:"message,omitempty"`
	ExitCode int32  `json:"exitCode,omitempty"`

	// Agent is the agent that ran the unit, and Start is the value of UnitStatus.Starts during that run. Both are zero if the unit's set
	// created it asleep.
	Agent string `json:"agent,omitempty"`
	Start int32  `json:"start,omitempty"`

	// At is when the control plane learned of the stop.
	At metav1.Time `json:"at,omitempty,omitzero"`
}

// LastStop returns why the unit last stopped, or nil if there is no such stop: see [ExtendedStatus]. The caller must not change it.
func (s UnitStatus) LastStop() *Stop {
	if s.Keelson == nil {
		return nil
	}
	return s.Keelson.LastStop
}

// LastFailure returns the last stop at which a run or its preparation failed, or nil. Later stops, such as for sleep, an eviction or a lost
// agent, do not replace it. The caller must not change it.
func (s UnitStatus) LastFailure() *Stop {
	if stop := s.LastStop(); stop == nil || unitstate.IsFailure(stop.Reason) {
		return stop
	}
	return s.Keelson.EarlierFailure
}

// noteUnreportedStop records in the claim of a start why the previous run ended, unless the status already has it. The control plane
// derives every other stop from the phases.
func noteUnreportedStop(s *UnitStatus, o *outcome) {
	switch {
	case o == nil && s.is(unitstate.Started):
		o = &outcome{Reason: unitstate.ReasonAgentRestarted, Message: "the agent exited without reporting how the run ended"}
	case o == nil, !s.is(unitstate.Started) && s.LastStop() != nil && s.LastStop().Start == s.Starts:
		return
	}
	if o.Usage != nil {
		s.extended().Usage = o.Usage
	}
	s.extended().LastStop = &Stop{Reason: o.Reason, Message: o.Message, ExitCode: o.ExitCode}
}
