package agentapi

import (
	"strings"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

const (
	// RevisionLabel is on each unit of a set, and holds the hash of its template.
	RevisionLabel = "agent.keelson.dev/revision"

	// AgentAnnotation is on each unit of a set that has one unit per agent. It names that agent, and overrides the unit's Needs.Agent.
	AgentAnnotation = "agent.keelson.dev/agent"

	// MemberAnnotation is on each unit of an ordered set, and holds the UID of that set. With the unit's index, it names the member, which
	// outlives the unit.
	MemberAnnotation = "agent.keelson.dev/member-of"

	// ClaimLabel is on a unit of a set that has been claimed, and identifies the claim.
	ClaimLabel = "agent.keelson.dev/claim"

	// FailuresAnnotation is on a unit of a set, and counts the units that have failed in a row before it.
	FailuresAnnotation = "agent.keelson.dev/failures"

	// CrashesAnnotation is on a member of an ordered set, which cannot keep its failed units. It counts those with the member's name that
	// have failed less than ten minutes apart, even if they had run for long enough to need no back-off.
	CrashesAnnotation = "agent.keelson.dev/crashes"

	// ProofAnnotation is on a unit that was created from an unproven template, and holds for how long it has to stay ready.
	ProofAnnotation = "agent.keelson.dev/proof"

	// AsleepAnnotation is on a unit that its set has created asleep, so that it first starts when it is woken. It names an agent on
	// which the template has worked, and whose cordon therefore does not keep the unit from waking.
	AsleepAnnotation = "agent.keelson.dev/created-asleep"

	// AddedAnnotation is on such a unit if its set has grown or has lost a unit, as opposed to one that belongs to a new set or succeeds a
	// sleeper in a rollout. A gateway wakes it if the set is busy and its route has no Concurrency.
	AddedAnnotation = "agent.keelson.dev/added"

	// AwakeAnnotation is on a unit that its set keeps awake. See KeptAwake.
	AwakeAnnotation = "agent.keelson.dev/kept-awake"

	// WorseAnnotation is on a unit that stays although its template has been found to be worse. Gateways no longer compare that template.
	WorseAnnotation = "agent.keelson.dev/worse"

	// PlannedAnnotation is on a unit with ports that its set is about to delete. See PlannedDeletion.
	PlannedAnnotation = "agent.keelson.dev/planned-deletion"
)

// The annotations of a set.
const (
	// JudgeRequestsAnnotation is "false" on a set whose rollouts are not judged by their requests.
	JudgeRequestsAnnotation = "agent.keelson.dev/judge-requests"

	// ContinueAnnotation holds the number of a revision whose rollout waits for no requests, silent agent, drain or end of an outage.
	ContinueAnnotation = "agent.keelson.dev/continue-revision"

	// DisposableDataAnnotation is "true" on a set whose idle replicas may lose their directories, as the spare units of a pool do,
	// or on an array whose successes may.
	DisposableDataAnnotation = "agent.keelson.dev/disposable-data"
)

// DataInReplicas is the type of the condition of a set that has only replicas, and lasting data that is not disposable.
const DataInReplicas = "DataInReplicas"

// TemplateAccepted is the type of the condition that stores the verdict on a rollout. Worse is also a reason of Updated, Ready and Stalled.
const (
	TemplateAccepted = "TemplateAccepted"
	Worse            = "Worse"
	Overruled        = "Overruled"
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
	WaitingForDrain  = "WaitingForDrain"
	WaitingForData   = "WaitingForDataDecision"
	RolloutComplete  = "RolloutComplete"
	Scaling          = "Scaling"
	Paused           = "Paused"
	DeadlineExceeded = "ProgressDeadlineExceeded"
)

// Additional reasons of the conditions Ready and Reconciling, for a set whose rollout is complete.
const (
	UnitsFailing     = "UnitsFailing"
	UnitsUnavailable = "UnitsUnavailable"
)

// SetOfName returns the set in the name of a member or of an array's unit, which is SET-INDEX. It returns "" if there is none.
func SetOfName(unit string) string { return unit[:max(0, strings.LastIndexByte(unit, '-'))] }

// MarkedWorse reports whether a unit has WorseAnnotation.
func MarkedWorse(unit metav1.Object) bool { return unit.GetAnnotations()[WorseAnnotation] != "" }

// ProofOf returns the value of a unit's ProofAnnotation, or 0 if that is absent or malformed.
func ProofOf(unit metav1.Object) time.Duration {
	text := unit.GetAnnotations()[ProofAnnotation]
	if text == "" {
		return 0
	}
	period, _ := time.ParseDuration(text)
	return max(0, period)
}

// PlannedDeletion reports whether a unit was deleted by its set, so that its connections may finish before it stops.
func PlannedDeletion(unit metav1.Object) bool {
	return unit.GetDeletionTimestamp() != nil && unit.GetAnnotations()[PlannedAnnotation] != ""
}

// KeptAwake reports whether a unit of a set is to wake, and not to fall asleep.
func KeptAwake(unit metav1.Object) bool { return unit.GetAnnotations()[AwakeAnnotation] != "" }
