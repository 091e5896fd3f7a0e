package agent

import (
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
)

// ExtendedStatus has further fields of a [UnitStatus], under one JSON name so that none collides with the application's.
//
// Applications read Usage, Retries, RetryAt and Sleeps, and through the methods of UnitStatus also LastStop, LastFailure, Devices,
// Addresses, Data and Asleep. The other fields are the protocol between the control plane and its agents:
//
//   - Needs that the agent enforces: Timeout, Ports, SleepAfter, DrainPeriod and Tokens.
//   - The run: Process, NoOutput, Cause and FollowedGeneration.
//   - Earlier runs: EarlierFailure, ArchivedAttempts and Required.
//   - Sets and gangs: Group, GangStarts, GangFence, Predecessor, Prepared and Proven.
type ExtendedStatus struct {
	// LastStop is why the unit last stopped. Unlike UnitStatus.Reason, it stays when the unit starts again, on any agent.
	// A unit that ends as Succeeded keeps the stop before that, if it had one.
	LastStop *Stop `json:"lastStop,omitempty"`

	// Process identifies the agent's process that runs the unit. It is random, and empty while the unit does not run.
	Process string `json:"process,omitempty"`

	// Usage is the resource usage of the latest finished run, if its runner measures it.
	Usage *Usage `json:"usage,omitempty"`

	// NoOutput means that the unit has succeeded with an empty log, which is therefore not saved.
	NoOutput bool `json:"noOutput,omitempty"`

	// Timeout is Needs.Timeout while the unit is bound.
	Timeout *metav1.Duration `json:"timeout,omitempty"`

	// Retries counts the retries of Needs.Retry. RetryAt is when the back-off of a waiting unit ends.
	Retries int32        `json:"retries,omitempty"`
	RetryAt *metav1.Time `json:"retryAt,omitempty"`

	// Group identifies the set or gang of a unit that has Needs.Peers.
	Group string `json:"group,omitempty"`

	// These are for Needs.WholeGang. GangStarts is UnitStatus.Starts when the gang last restarted. While GangFence is set, the unit waits
	// until the members that were bound up to that fence have stopped.
	GangStarts int32 `json:"gangStarts,omitempty"`
	GangFence  int64 `json:"gangFence,omitempty"`

	// Devices has the IDs of the devices of this binding, by resource. See [UnitStatus.Devices].
	Devices map[string][]string `json:"devices,omitempty"`

	// Predecessor is the unit that this one replaces on its agent. Until the control plane clears it, the unit is only prepared.
	// The agent sets Prepared when that has succeeded.
	Predecessor types.UID `json:"predecessor,omitempty"`
	Prepared    bool      `json:"prepared,omitempty"`

	// Ports is Needs.Ports while the unit is bound. Addresses has the address of each, as the unit's agent reports it. See
	// [UnitStatus.Address].
	Ports     []Port            `json:"ports,omitempty"`
	Addresses map[string]string `json:"addresses,omitempty"`

	// Data is where the unit's lasting data is. See [UnitStatus.Data].
	Data *DataStatus `json:"data,omitempty"`

	// Asleep means that the unit was idle for Needs.SleepAfter, and waits for a connection.
	Asleep bool `json:"asleep,omitempty"`

	// Sleeps counts how often the unit has fallen asleep. That many of UnitStatus.Starts do not count against Policy.MaxStarts.
	Sleeps int32 `json:"sleeps,omitempty"`

	// SleepAfter is Needs.SleepAfter while the unit is bound.
	SleepAfter *metav1.Duration `json:"sleepAfter,omitempty"`

	// The remaining fields are protocol, and are exported only to be encoded.

	// Cause is why the control plane has stopped the unit or keeps it waiting. It determines what happens next, regardless of
	// UnitStatus.Reason, and stays until the unit is placed again. No client can set it.
	Cause string `json:"cause,omitempty"`

	// Proven is set by the agent once a unit with which a set tries a new template has stayed ready for SetSpec.MinReadySeconds.
	Proven bool `json:"proven,omitempty"`

	// DrainPeriod is Needs.DrainPeriod while the unit is bound. Nil means the grace period, and 0 no delay.
	DrainPeriod *metav1.Duration `json:"drainPeriod,omitempty"`

	// EarlierFailure is the last failure, once a stop that is not a failure has replaced it in LastStop. See [UnitStatus.LastFailure].
	// While LastStop is itself a failure, this holds only the time of the previous failure.
	EarlierFailure *Stop `json:"earlierFailure,omitempty"`

	// ArchivedAttempts is the number of the last attempt that Units.ArchiveAttempt has taken.
	ArchivedAttempts int32 `json:"archivedAttempts,omitempty"`

	// Tokens has the audiences of Needs.Tokens while the unit is bound.
	Tokens []string `json:"tokens,omitempty"`

	// FollowedGeneration is the latest metadata.generation that a run has taken over without a restart: Runner.Restarts has returned
	// false for it, or the unit uses Task.Changes. The status is about the greater of this and UnitStatus.StartedGeneration.
	FollowedGeneration int64 `json:"followedGeneration,omitempty"`

	// Required is unused. Members of release 896201d6 write it, so it is accepted until that release is no longer supported.
	Required string `json:"required,omitempty"`
}

// Usage is the resource usage of one run of a unit. A field is 0 if the runtime has not measured it.
type Usage struct {
	CPU             metav1.Duration `json:"cpu"` // the CPU time of all its processes, rounded to milliseconds
	PeakMemoryBytes int64           `json:"peakMemoryBytes,omitempty"`
}

// Devices returns the IDs of the devices that the unit holds of a resource in Offer.Devices. The caller must not change them.
func (s UnitStatus) Devices(resource string) []string {
	if s.Keelson == nil {
		return nil
	}
	return s.Keelson.Devices[resource]
}

func (s *UnitStatus) hasNoOutput() bool { return s.Keelson != nil && s.Keelson.NoOutput }

// extended returns the field Keelson for modification, and creates it if it is nil.
func (s *UnitStatus) extended() *ExtendedStatus {
	if s.Keelson == nil {
		s.Keelson = &ExtendedStatus{}
	}
	return s.Keelson
}
