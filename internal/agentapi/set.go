package agentapi

import "strings"

const (
	// RevisionLabel is on each unit of a set, and holds the hash of its template.
	RevisionLabel = "agent.keelson.dev/revision"

	// AgentAnnotation is on each unit of a set that has one unit per agent. It names that agent, and overrides the unit's Needs.Agent.
	AgentAnnotation = "agent.keelson.dev/agent"

	// MemberAnnotation is on each unit of an ordered set, and holds the UID of that set. With the unit's index, it names the member, which
	// outlasts the unit.
	MemberAnnotation = "agent.keelson.dev/member-of"

	// ClaimLabel is on a unit of a set that has been claimed, and identifies the claim.
	ClaimLabel = "agent.keelson.dev/claim"

	// FailuresAnnotation is on a unit of a set, and counts the units that have failed in a row before it.
	FailuresAnnotation = "agent.keelson.dev/failures"
)

// The types of a set's conditions.
const (
	Available      = "Available"
	Progressing    = "Progressing"
	Updated        = "Updated"
	ReplicaFailure = "ReplicaFailure"
	Ready          = "Ready"
	Reconciling    = "Reconciling"
	Stalled        = "Stalled"
)

// The reasons of the conditions Progressing and Updated.
const (
	RollingOut       = "RollingOut"
	WaitingForBusy   = "WaitingForBusyUnits"
	WaitingForAgents = "WaitingForAgents"
	RolloutComplete  = "RolloutComplete"
	Scaling          = "Scaling"
	Paused           = "Paused"
	DeadlineExceeded = "ProgressDeadlineExceeded"
)

// Further reasons of the conditions Ready and Reconciling, for a set whose rollout is complete.
const (
	UnitsFailing     = "UnitsFailing"
	UnitsUnavailable = "UnitsUnavailable"
)

// SetOfName returns the set in the name of a member or of an array's unit, which is SET-INDEX. It returns "" if there is none.
func SetOfName(unit string) string { return unit[:max(0, strings.LastIndexByte(unit, '-'))] }
