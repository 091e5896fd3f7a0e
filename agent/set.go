package agent

import (
	"fmt"
	"reflect"

	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/intstr"

	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
)

// SetLabel is on each unit of a set, and holds the name of the set.
const SetLabel = "agent.keelson.dev/set"

// Set keeps units running from a template, and replaces them when the template changes. Spec is the spec of the units.
// See docs/sets.md.
//
// A set backs off for up to five minutes if units fail in their first minute, or succeed in it without having been busy. It records the
// event UnitFailed, and keeps the last three failed units with their logs and dependents. With Units.ExpireAfter it keeps 100 ended units,
// or Replicas if that is more, and older ones expire early. At a count/ quota it keeps none.
//
// Until a rollout succeeds, old units that end are replaced from the last good template, as far as MaxUnavailable requires. Rollouts and
// drains keep one idle unit. A unit that waits for a lost agent keeps its place, and the rollout completes without it once an updated unit
// is available, unless MinAvailable needs it. An agent that drains itself keeps its Stay units, and one that restarts or is unhealthy keeps
// all.
//
// A set does not revert edits of its units. To take a unit out of it, remove the unit's owner reference and its [SetLabel]. The unit keeps
// running, and the set creates another.
type Set[Spec any] = kind.Object[SetSpec[Spec], SetStatus[Spec]]

// DefineSet returns a kind of sets, in the API group, version and scope of a kind of units whose field Spec has the type Spec. Pass it
// to app.UnitsPart.WithSets. The control plane then adds validation, columns, the scale subresource and a controller.
func DefineSet[Spec any](units *kind.Kind, name string) (kind.Type[*Set[Spec]], error) {
	if units == nil || units.GoType() == nil {
		return kind.Type[*Set[Spec]]{}, fmt.Errorf("kind %q: want a kind of units from kind.Define or kind.Describe", name)
	}
	want := reflect.TypeFor[Spec]()
	if spec, _ := units.GoType().Elem().FieldByName("Spec"); spec.Type != want {
		return kind.Type[*Set[Spec]]{}, fmt.Errorf("kind %q: the Spec of %s has the type %v, not %v", name, units, spec.Type, want)
	}
	return kind.Describe[*Set[Spec]](kind.Kind{
		Group: units.Group, Version: units.Version, Name: name, Namespaced: units.Namespaced, Strategy: kind.Strategy{Status: true},
	})
}

// RolledOut reports whether a set has completed the rollout and the scaling of its current spec. The owner of a set can also follow that
// without code: see controller.Definition.WithReadyCondition.
func RolledOut[Spec any](set *Set[Spec]) bool {
	return set.Status.ObservedGeneration == set.Generation && meta.IsStatusConditionTrue(set.Status.Conditions, agentapi.Updated)
}

// SetSpec specifies which units a set keeps, and how it replaces them. Percentages refer to SetStatus.DesiredReplicas.
type SetSpec[Spec any] struct {
	// Replicas is the number of units, including busy ones, and at most 100,000. Nil means 1. Leave it nil with PerAgent or Spare.
	Replicas *int32 `json:"replicas,omitempty"`

	// PerAgent keeps one unit on each agent that the template's Needs match. It cannot be changed.
	//
	// MaxUnavailable does not limit the removal of units from agents that no longer match. A percentage in MinAvailable refers to the
	// agents that still match. A number applies however few match, so it can hold up a drain.
	PerAgent bool `json:"perAgent,omitempty"`

	// Ordered gives the units the names NAME-0, NAME-1 and so on, and creates and replaces one at a time. It cannot be changed,
	// and excludes PerAgent, MaxSurge and MaxUnavailable. See docs/ordered-sets.md.
	//
	// Its units cannot form a gang, and preemption takes only one of them at a time. A rollout skips a busy member, but not in favor of one
	// with a higher Needs.DeletionCost. In scaling down, a busy member holds up those below it. A drain proceeds while the set is paused.
	// With Units.ExpireAfter, a member that has ended is replaced only once Units.Archive has succeeded.
	Ordered bool `json:"ordered,omitempty"`

	// Completions makes the set an array, which runs each index below that number until it has succeeded or failed, Replicas at a time.
	// It is from 1 to 1,000,000, or nil in any other set. It cannot be changed, and neither can an array's template. See docs/arrays.md.
	//
	// In an array, Replicas and MaxFailedIndexes are at most 10,000. It excludes PerAgent, Ordered, MinAvailable, the fields of rollouts
	// and the restart policy Always. Deleting an unfinished unit starts its index again, with new retries and starts. The index fails
	// instead if the unit is in a gang or has used its last start. The members of a gang that have succeeded stay until the array has
	// ended.
	Completions *int32 `json:"completions,omitempty"`

	// MaxFailedIndexes is how many indexes of an array may fail before it cancels the rest. 0 means that the first failure stops it.
	MaxFailedIndexes int32 `json:"maxFailedIndexes,omitempty"`

	// Suspended and Canceled apply the fields of [Needs] with these names to all units of an array, which then starts no further index.
	// Canceled cannot be undone.
	Suspended bool `json:"suspended,omitempty"`
	Canceled  bool `json:"canceled,omitempty"`

	// Spare keeps a number or a share of idle units instead of Replicas. It excludes PerAgent, Ordered and Completions. Percentages in
	// MaxSurge and MaxUnavailable then refer to the idle units.
	Spare *Spare `json:"spare,omitempty"`

	// MinAwake is how many units do not sleep, although they have Needs.SleepAfter. The set wakes them, and chooses others if they fail,
	// are lost, claimed or replaced. It may exceed the set's size, is at most 100,000, and excludes Completions.
	MinAwake int32 `json:"minAwake,omitempty"`

	// Template describes the units. Changing it starts a rollout. It has at most 128 KiB.
	Template Template[Spec] `json:"template"`

	// MaxSurge is how many extra units may exist during a rollout or a drain. MaxUnavailable is how many units may be unavailable
	// if their successors cannot start first. Nil means 25%, but a drain whose successors find no agent observes only an explicitly set
	// MaxUnavailable. A single Exclusive replica has no surge by default, unless MaxUnavailable or MinAvailable requires one. With
	// PerAgent, only one of them may be above zero, and the default is one unavailable unit.
	//
	// A percentage in MaxSurge is rounded up. One in MaxUnavailable refers to the units that are online, and is rounded down, or with
	// PerAgent up.
	MaxSurge       *intstr.IntOrString `json:"maxSurge,omitempty"`
	MaxUnavailable *intstr.IntOrString `json:"maxUnavailable,omitempty"`

	// MinAvailable is the disruption budget: no rollout, evacuation or preemption leaves fewer units available. Nil means 0. It is at most
	// Replicas, and a percentage is rounded up.
	MinAvailable *intstr.IntOrString `json:"minAvailable,omitempty"`

	// MinReadySeconds is how long a unit must have been ready to count as available. 0 means 10 for the first units of a
	// new template, and in an ordered set for all members until it is stable. That default is at most half of the progress deadline, and
	// does not apply to a set's first template. A unit that wakes is available as soon as it is ready.
	MinReadySeconds int32 `json:"minReadySeconds,omitempty"`

	// Paused stops the rollout. The set still keeps its number of units.
	Paused bool `json:"paused,omitempty"`

	// ProgressDeadlineSeconds stops a rollout in which no further unit becomes available for that long. 0 means 600. The time does not
	// count while the set is paused or waits only for busy units or offline agents, and starts over when the control plane restarts.
	ProgressDeadlineSeconds int32 `json:"progressDeadlineSeconds,omitempty"`

	// RevisionHistoryLimit is how many earlier templates are kept, within 384 KiB. Nil means 10. The last ten that were worse
	// than the stable one are kept beyond that number, with their verdicts.
	RevisionHistoryLimit *int32 `json:"revisionHistoryLimit,omitempty"`
}

// Template describes the units that a set creates.
type Template[Spec any] struct {
	Metadata TemplateMetadata `json:"metadata,omitzero"`
	Spec     Spec             `json:"spec"`
}

// TemplateMetadata is the metadata that units get from a Template.
type TemplateMetadata struct {
	Labels      map[string]string `json:"labels,omitempty"`
	Annotations map[string]string `json:"annotations,omitempty"`
}

// SetStatus is the state of a set. Its counts omit units that have ended or were deleted.
// With PerAgent, the ready and available ones include old units on agents that the template no longer matches.
type SetStatus[Spec any] struct {
	ObservedGeneration int64 `json:"observedGeneration,omitempty"` // -1 until the controller has seen the set

	DesiredReplicas   int32 `json:"desiredReplicas"` // SetSpec.Replicas, or the number that results from PerAgent or Spare
	Replicas          int32 `json:"replicas"`
	UpdatedReplicas   int32 `json:"updatedReplicas"` // units that have the current template and are not offline
	ReadyReplicas     int32 `json:"readyReplicas"`
	AvailableReplicas int32 `json:"availableReplicas"`
	BusyReplicas      int32 `json:"busyReplicas"`
	OfflineReplicas   int32 `json:"offlineReplicas"` // units that wait for a lost agent

	// SleepingReplicas is how many units are asleep, and wait for a connection.
	SleepingReplicas int32 `json:"sleepingReplicas,omitempty"`

	// InitializedReplicas is how many members of an ordered set have passed their first start. The set creates these again at once.
	InitializedReplicas int32 `json:"initializedReplicas,omitempty"`

	// UnavailableSince is the controller's own record of when each member of an ordered set became unavailable, by name. With PerAgent it
	// has the agents whose units did, unless that began with the template that is being rolled out. It has at most 500 entries.
	// Applications read the counts and Conditions instead.
	UnavailableSince map[string]metav1.Time `json:"unavailableSince,omitempty"`

	// Casualties has the units whose agents have failed since they got the template that is being rolled out. Each takes up
	// MaxUnavailable. It has at most 500 entries.
	Casualties []Casualty `json:"casualties,omitempty"`

	// Array is nil unless the set has Completions.
	Array *ArrayStatus `json:"array,omitempty"`

	// SurplusSince is the time since which a set with Spare has had more idle units than it needs, or nil.
	SurplusSince *metav1.Time `json:"surplusSince,omitempty"`

	// Conditions has these types:
	//
	//   - Available: at most MaxUnavailable units are unavailable.
	//   - Updated: the latest rollout or change of Replicas is complete.
	//   - Progressing: true with the reason RollingOut, WaitingForBusyUnits, WaitingForAgents, WaitingForDrain, WaitingForDataDecision,
	//     Scaling or RolloutComplete, unknown with Paused, and false with ProgressDeadlineExceeded. A worse template ends the deadline at
	//     once.
	//   - TemplateAccepted: false with the reason Worse if the template of the rollout fails more requests than the stable one, unknown
	//     with NoRequestServed while it has served none of the set's traffic or with RequestsUndecided while its requests are in doubt,
	//     and true with Overruled after "rollout continue". Otherwise it is absent. Updated, Ready and Stalled repeat the reason Worse.
	//   - DataInReplicas: the set has only Replicas, but lasting data, so it removes none of its units. Otherwise it is absent.
	//   - ReplicaFailure: the API rejects the creation or deletion of a unit.
	//   - Ready: Updated is true, no unit is failing, and at most MaxUnavailable online ones are unavailable.
	//   - Reconciling and Stalled: Ready is not true, before and after the deadline. Flux and kstatus read these.
	//
	// An array lacks Available, and has Complete or Failed once it has ended. Its reasons are Running and Suspended while it has indexes
	// left, Failing and Canceling while its units stop, and then Complete, IndexesFailed or Canceled.
	Conditions []metav1.Condition `json:"conditions,omitempty"`

	// Revision is the number of the current template. StableRevision is the latest revision that has succeeded or that the set was rolled
	// back to, or 0.
	Revision       int64 `json:"revision,omitempty"`
	StableRevision int64 `json:"stableRevision,omitempty"`

	// History has the templates, the current one last. To undo a rollout, copy one to the spec.
	History []Revision[Spec] `json:"history,omitempty"`

	// Progress is nil once the rollout of the current template has succeeded.
	Progress *Progress `json:"progress,omitempty"`
}

// Revision is a template that a set has had. A template that is used again gets a new number.
type Revision[Spec any] struct {
	Number   int64          `json:"number"`
	Hash     string         `json:"hash"`            // the label agent.keelson.dev/revision of its units
	Cause    string         `json:"cause,omitempty"` // the set's annotation kubernetes.io/change-cause
	Template Template[Spec] `json:"template"`

	// Proven is the controller's own record that the template was working when it was last replaced, and was stable or the set had no
	// stable one. A return to it then needs no proof.
	Proven bool `json:"proven,omitempty"`

	// StartedAt is when the rollout began. A revision that release 3444bd18 or an earlier one has stored lacks this and the
	// following fields.
	StartedAt *metav1.Time `json:"startedAt,omitempty"`

	// Result is InProgress, Paused, Complete, Stalled if the rollout has exceeded its progress deadline, Worse if it was stopped because of
	// failed requests, Overruled if it has completed despite them, or Superseded if the template was replaced before any of that. For the
	// last four, Message describes how far the rollout had come and what it waited for, or gives the evidence.
	Result  string `json:"result,omitempty"`
	Message string `json:"message,omitempty"`

	// LastFailure describes the latest failure of a unit with the template, during or after the rollout, and LastFailureAt is its time.
	// They are kept if the template is used again.
	LastFailure   string       `json:"lastFailure,omitempty"`
	LastFailureAt *metav1.Time `json:"lastFailureAt,omitempty"`
}

// Casualty is a unit whose agent went offline or became unhealthy after it got a new template. It ends when that agent recovers or is
// deleted, and when a user deletes the unit.
type Casualty struct {
	Agent string `json:"agent"`
	Unit  string `json:"unit,omitempty"`

	// Removed means that the set removes the unit, which would otherwise take its template to another agent. Pausing the set ends such a
	// casualty too.
	Removed bool `json:"removed,omitempty"`

	// Ephemeral means that the agent's object was deleted by the control plane, which does not end the casualty.
	Ephemeral bool `json:"ephemeral,omitempty"`
}

// Progress is how far a rollout has come.
type Progress struct {
	// AvailableReplicas is the highest number of updated units that have been available or suspended at once.
	AvailableReplicas int32 `json:"availableReplicas"`

	// UnavailableReplicas is the lowest number of members of an ordered set, or of agents with PerAgent, that have been unavailable at
	// once. For replicas that sleep, it is how many of them the agents have no capacity for.
	UnavailableReplicas int32 `json:"unavailableReplicas,omitempty"`

	// FailedAgent names an agent in SetStatus.Casualties while those take up all of MaxUnavailable. The rollout waits meanwhile, and
	// the deadline keeps running.
	FailedAgent string `json:"failedAgent,omitempty"`

	// Time is when the progress deadline began. It is nil while the rollout is paused or has nothing to do.
	Time *metav1.Time `json:"time,omitempty"`
}
