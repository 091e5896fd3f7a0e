package unitstate

import (
	"cmp"
	"iter"
	"maps"
)

// The reasons for which a run stops. Each needs a row in stops.
const (
	ReasonCompleted     = "Completed" // its function has returned nil
	ReasonError         = "Error"
	ReasonTimedOut      = "TimedOut"
	ReasonOOMKilled     = "OOMKilled"
	ReasonProbeFailed   = "Unhealthy"
	ReasonStartError    = "StartError"
	ReasonPrepareFailed = "PrepareFailed"

	ReasonSpecChanged    = "SpecChanged"
	ReasonRestarted      = "Restarted" // by agentapi.RestartAnnotation
	ReasonAsleep         = "Asleep"    // it stays while the unit sleeps
	ReasonAgentStopped   = "AgentStopped"
	ReasonAgentLeft      = "AgentLeft"
	ReasonAgentRestarted = "AgentRestarted" // it exited without a report
	ReasonSessionExpired = "SessionExpired"
	ReasonContainerLost  = "ContainerLost"
	ReasonAgentDraining  = "AgentDraining"
	ReasonDiskError      = "AgentDiskError"
	ReasonDataMissing    = "DataMissing"
	ReasonNoFreePort     = "NoFreePort"
	ReasonInterrupted    = "Interrupted"
	ReasonUnknown        = "Unknown" // its agent does not report why it restarts units

	ReasonDeleted          = "Deleted"
	ReasonCanceled         = "Canceled"
	ReasonSuspended        = "Suspended"
	ReasonGangFailed       = "GangFailed" // only because another member of its gang has
	ReasonLost             = "AgentLost"
	ReasonEvicted          = "Evicted"
	ReasonPreempted        = "Preempted"
	ReasonEvacuated        = "Evacuated"
	ReasonKeepsFailing     = "KeepsFailing"
	ReasonGangRestarts     = "GangRestarts"
	ReasonRestored         = "Restored" // also that of a unit which a restore holds back
	ReasonReassigned       = "Reassigned"
	ReasonAgentGone        = "AgentGone"
	ReasonOutdated         = "AgentOutdated" // only in stored statuses: its agent lacked a feature
	ReasonReplaced         = "AgentReplaced" // another machine has taken over its agent's name
	ReasonHandoverCanceled = "HandoverCanceled"
	ReasonDataChanged      = "DataChanged"
	ReasonDataMoving       = "DataMoving" // also in agent.DataStatus.Reason
)

// Stop describes the meaning of a reason.
type Stop struct {
	Failure  bool // the run ends as Failed, which counts for retries and against a template
	OwnLimit bool // the unit would exceed it on any machine, so the failure does not count against its agent
	Planned  bool // the unit's connections may finish first
	Restart  bool // the agent starts the unit again at once, whatever its policy is
	Normal   bool // its event is not a warning

	// Event is the reason of its event. Empty means Stopped.
	Event string

	// Metric is the label cause of keelson_unit_stops_total. Empty means the reason itself.
	Metric string

	// Eviction means that an eviction with this reason is counted under it. Clients can give any reason, and one that could be mistaken for
	// a lost agent must not be counted under that reason.
	Eviction bool
}

const otherMetric = "Other"

var stops = map[string]Stop{
	// The run has ended by itself, or has failed.
	ReasonCompleted:     {Normal: true},
	ReasonError:         {Failure: true},
	ReasonTimedOut:      {Failure: true, OwnLimit: true},
	ReasonOOMKilled:     {Failure: true, OwnLimit: true},
	ReasonProbeFailed:   {Failure: true},
	ReasonStartError:    {Failure: true},
	ReasonPrepareFailed: {Failure: true, Event: ReasonPrepareFailed},

	// The agent has stopped it, or has not started it.
	ReasonSpecChanged:    {Planned: true, Restart: true, Normal: true},
	ReasonRestarted:      {Planned: true, Restart: true, Normal: true},
	ReasonAsleep:         {},
	ReasonAgentStopped:   {Planned: true, Normal: true},
	ReasonAgentLeft:      {Planned: true},
	ReasonAgentRestarted: {},
	ReasonSessionExpired: {},
	ReasonContainerLost:  {},
	ReasonAgentDraining:  {Metric: otherMetric},
	ReasonDiskError:      {Metric: otherMetric},
	ReasonDataMissing:    {Metric: otherMetric},
	ReasonNoFreePort:     {Metric: otherMetric},
	ReasonInterrupted:    {Metric: otherMetric},
	ReasonUnknown:        {Metric: otherMetric},

	// The control plane has asked for the stop. A client can give any reason, so the agent uses the row of the Cause: that of ReasonEvicted
	// for all evictions.
	ReasonDeleted:          {}, // planned only if a set has marked the deletion
	ReasonCanceled:         {Normal: true},
	ReasonSuspended:        {Planned: true},
	ReasonGangFailed:       {Planned: true}, // a set may have removed the other member
	ReasonLost:             {},
	ReasonEvicted:          {Planned: true, Eviction: true},
	ReasonPreempted:        {Eviction: true},
	ReasonEvacuated:        {Eviction: true},
	ReasonKeepsFailing:     {Eviction: true},
	ReasonGangRestarts:     {Eviction: true},
	ReasonRestored:         {Planned: true, Eviction: true}, // an agent also stops a held run for it
	ReasonReassigned:       {Metric: ReasonEvicted},
	ReasonAgentGone:        {Metric: ReasonEvicted},
	ReasonOutdated:         {Metric: ReasonEvicted},
	ReasonReplaced:         {Metric: ReasonEvicted},
	ReasonHandoverCanceled: {Metric: ReasonEvicted},
	ReasonDataChanged:      {Metric: ReasonEvicted},
	ReasonDataMoving:       {Metric: ReasonEvicted},
}

// StopFor returns the meaning of a reason, with the defaults filled in. Agents and clients can write a reason that has no row.
func StopFor(reason string) Stop {
	stop := stops[reason]
	if !IsStop(reason) {
		stop.Metric = otherMetric
	}
	stop.Event, stop.Metric = cmp.Or(stop.Event, "Stopped"), cmp.Or(stop.Metric, reason)
	return stop
}

// IsStop reports whether a reason has a row.
func IsStop(reason string) bool {
	_, known := stops[reason]
	return known
}

// IsFailure reports whether a reason is one with which an agent reports a failure, as opposed to an interruption.
func IsFailure(reason string) bool { return stops[reason].Failure }

// StopReasons yields the reasons that have a row.
func StopReasons() iter.Seq[string] { return maps.Keys(stops) }
