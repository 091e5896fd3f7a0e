package agent

import (
	"errors"
	"strings"

	"github.com/keelson-dev/keelson/apiserver/kind"
)

// maxMessageBytes limits the text of an error in a unit's status.
const maxMessageBytes = 2048

// interruption is why a unit is stopped, or not started.
type interruption struct{ reason, message string }

func (i *interruption) Error() string { return i.reason + ": " + i.message }

var (
	errAgentStopped   = &interruption{"AgentStopped", "the agent was stopped"}
	errAgentLeft      = classified{&interruption{"AgentLeft", "the agent has left"}, ErrEvicted}
	errDraining       = &interruption{"AgentDraining", "the agent takes no new units"}
	errSessionExpired = &interruption{"SessionExpired", "the agent's heartbeats were not acknowledged in time"}
	errSpecChanged    = &interruption{"SpecChanged", "the unit restarts with its new spec"}
	errExhausted      = &interruption{"Interrupted", "the unit was interrupted"}
)

func exhausted(s *UnitStatus) bool { return s.Policy.MaxStarts > 0 && s.Starts >= s.Policy.MaxStarts }

// outcome is how a run ended. The phase Bound means that this agent will start the unit again.
type outcome struct {
	Phase    Phase    `json:"phase"`
	Reason   string   `json:"reason,omitempty"`
	Message  string   `json:"message,omitempty"`
	ExitCode int32    `json:"exitCode,omitempty"`
	Sessions []string `json:"sessions,omitempty"` // see worker.sessions
}

// returned is the outcome of a function that has returned by itself.
func returned(err error) outcome {
	if err == nil {
		return outcome{Phase: Succeeded}
	}
	o := outcome{Phase: Failed, Reason: "Error", Message: err.Error()}
	if len(o.Message) > maxMessageBytes {
		o.Message = strings.ToValidUTF8(o.Message[:maxMessageBytes], "") + "..."
	}
	var exit interface{ ExitCode() int }
	if errors.As(err, &exit) {
		o.ExitCode = int32(exit.ExitCode())
	}
	return o
}

func interrupted(cause error) outcome {
	why := &interruption{"Interrupted", cause.Error()}
	errors.As(cause, &why)
	if why == errAgentStopped {
		return outcome{Phase: Bound, Reason: why.reason, Message: why.message}
	}
	return outcome{Phase: Stopped, Reason: why.reason, Message: why.message}
}

// apply writes the outcome into a unit's status.
func (o *outcome) apply(_ kind.Instance, s *UnitStatus) error {
	s.Ready, s.Session = false, ""
	if s.Phase == Stopping && (o.Phase == Bound || o.Phase == Stopped) { // it keeps the reason of the request
		s.Phase = Stopped
		return nil
	}
	s.Phase, s.Reason, s.Message, s.ExitCode = o.Phase, o.Reason, o.Message, o.ExitCode
	return nil
}
