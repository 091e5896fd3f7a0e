package agent

import (
	"errors"
	"strings"

	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
	"github.com/keelson-dev/keelson/internal/unit/unitstate"
)

// maxMessageBytes limits the text of an error in a unit's status.
const maxMessageBytes = 2048

// interruption is why a unit is stopped, or not started.
type interruption struct {
	reason, message string
	meaning         unitstate.Stop
}

// interrupt returns an interruption for a reason of package unitstate.
func interrupt(reason, message string) *interruption {
	return &interruption{reason: reason, message: message, meaning: unitstate.StopFor(reason)}
}

func (i *interruption) Error() string { return i.reason + ": " + i.message }

var (
	errAgentStopped   = interrupt(unitstate.ReasonAgentStopped, "the agent was stopped")
	errAgentLeft      = classified{interrupt(unitstate.ReasonAgentLeft, "the agent has left"), ErrEvicted}
	errDraining       = interrupt(unitstate.ReasonAgentDraining, "the agent takes no new units")
	errSessionExpired = interrupt(unitstate.ReasonSessionExpired, "the agent's heartbeats were not acknowledged in time")
	errSpecChanged    = interrupt(unitstate.ReasonSpecChanged, "the unit restarts with its new spec")
	errRestarted      = classified{interrupt(unitstate.ReasonRestarted, "a user has restarted the unit"), ErrSpecChanged}
	errExhausted      = interrupt(unitstate.ReasonInterrupted, "the unit was interrupted")
)

func exhausted(s *UnitStatus) bool {
	var sleeps int32
	if s.Keelson != nil {
		sleeps = s.Keelson.Sleeps
	}
	return agentapi.StartsExhausted(s.Policy.MaxStarts, s.Starts, sleeps)
}

// outcome is how a run ended. The phase Bound means that this agent will start the unit again.
type outcome struct {
	Phase    Phase    `json:"phase"`
	Reason   string   `json:"reason,omitempty"`
	Message  string   `json:"message,omitempty"`
	ExitCode int32    `json:"exitCode,omitempty"`
	Sessions []string `json:"sessions,omitempty"` // see binding.sessions
	Usage    *Usage   `json:"usage,omitempty"`

	FollowedGeneration int64 `json:"followedGeneration,omitempty"`

	Result *agentapi.Result `json:"result,omitempty"` // only in the outcomeFile of a job

	// Restart is why the agent starts the unit again regardless of its policy, or empty. Reason cannot express this, since a request to
	// stop may have any reason.
	Restart restartCause `json:"restart,omitempty"`

	unreported  bool // the unit may keep running, so nothing is saved or reported
	undecodable bool // the unit has not started because the agent cannot decode it
}

type restartCause string

const (
	newSpec       restartCause = "NewSpec"
	unitAsked     restartCause = "UnitAsked"     // with Task.Restart or agentapi.RestartAnnotation
	containerLost restartCause = "ContainerLost" // the container has disappeared without a result
)

// returned is the outcome of a function that has returned by itself.
func returned(err error) outcome {
	if err == nil {
		return outcome{Phase: Succeeded}
	}
	if errors.Is(err, agentapi.ErrLost) {
		return outcome{Phase: Bound, Reason: unitstate.ReasonContainerLost, Message: shorten(err.Error()), Restart: containerLost}
	}
	o := outcome{Phase: Failed, Reason: unitstate.ReasonError, Message: shorten(err.Error())}
	if failure, ok := errors.AsType[*agentapi.Failure](err); ok {
		o.Reason, o.undecodable = failure.Reason, errors.Is(failure.Err, errUndecodable)
	}
	var exit interface{ ExitCode() int }
	if errors.As(err, &exit) {
		o.ExitCode = int32(exit.ExitCode())
	}
	return o
}

// shorten limits a text for a unit's status.
func shorten(message string) string {
	if len(message) > maxMessageBytes {
		return strings.ToValidUTF8(message[:maxMessageBytes], "") + "..."
	}
	return message
}

func interrupted(cause error) outcome {
	why := interrupt(unitstate.ReasonInterrupted, cause.Error())
	errors.As(cause, &why)
	o := outcome{Phase: Stopped, Reason: why.reason, Message: why.message}
	switch {
	case why.meaning.Failure:
		o.Phase = Failed
	case why == errAgentStopped:
		o.Phase = Bound
	case why == errSpecChanged:
		o.Restart = newSpec
	case why.meaning.Restart:
		o.Restart = unitAsked
	}
	return o
}

// apply writes the outcome into a unit's status.
func (o *outcome) apply(unit kind.Instance, s *UnitStatus) error {
	s.Ready, s.Session = false, ""
	if o.FollowedGeneration != 0 && o.FollowedGeneration <= unit.GetGeneration() { // a restore can lower the generation
		s.extended().FollowedGeneration = o.FollowedGeneration
	}
	if o.Usage != nil {
		s.extended().Usage = o.Usage
	}
	if s.is(unitstate.Stopping) && (o.Phase == Bound || o.Phase == Stopped) { // it keeps the reason of the request
		s.Phase = Stopped
		return nil
	}
	s.Phase, s.Reason, s.Message, s.ExitCode = o.Phase, o.Reason, o.Message, o.ExitCode
	return nil
}

// applyWithoutOutput is apply for a unit whose log is empty.
func (o *outcome) applyWithoutOutput(unit kind.Instance, s *UnitStatus) error {
	s.extended().NoOutput = true
	return o.apply(unit, s)
}
