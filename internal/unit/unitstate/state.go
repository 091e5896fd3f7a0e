package unitstate

import "math/bits"

// State refines a unit's phase. Each is one bit, so that states combine into sets.
type State uint32

// The states. If several of a phase apply, a unit is in the first.
const (
	Suspended State = 1 << iota
	Asleep
	BackingOff // before a retry
	AwaitingData
	AwaitingGang // until the rest of its gang has stopped
	Waking
	Queued
	Preparing
	AwaitingRestore // a restore keeps it from starting
	StandIn         // likewise, and its agent passes the dials of its set to a run that the backup lacks
	Restarting      // it has run in this binding
	Starting
	Draining        // it finishes its connections before a stop that its agent has decided on, as for a new spec
	StoppingToSleep // it is unready only because its agent is stopping it for being idle
	Adopted         // it continues a run that began after the restored backup
	Running
	Stopping
	FallingAsleep
	Stopped
	Succeeded
	Failed
	Canceled
)

// Sets of states, for [State.In].
const (
	InQueue  = AwaitingData | AwaitingGang | Waking | Queued // its wait counts against Needs.WaitTimeout
	Waiting  = Suspended | Asleep | BackingOff | InQueue
	HeldBack = AwaitingRestore | StandIn
	Bound    = Preparing | HeldBack | Restarting | Starting
	Started  = Draining | StoppingToSleep | Adopted | Running // the phase Running
	Active   = Bound | Started                                // the control plane wants it to run
	OnAgent  = Active | Stopping                              // its agent has yet to give it up
	Leaving  = Stopping | FallingAsleep | Stopped
	Ended    = Succeeded | Failed | Canceled
)

var names = [...]string{
	"Suspended", "Asleep", "BackingOff", "AwaitingData", "AwaitingGang", "Waking", "Queued",
	"Preparing", "AwaitingRestore", "StandIn", "Restarting", "Starting", "Draining", "StoppingToSleep", "Adopted", "Running",
	"Stopping", "FallingAsleep", "Stopped", "Succeeded", "Failed", "Canceled",
}

func (s State) String() string {
	if at := bits.TrailingZeros32(uint32(s)); at < len(names) {
		return names[at]
	}
	return "Invalid"
}

// In reports whether a state is one of a set.
func (s State) In(set State) bool { return s&set != 0 }

// The reasons that are the stored form of a state. In the phases Bound and Running, no client can write a reason. See also ReasonRestored.
const (
	ReasonPreparing       = "Preparing"
	ReasonStandIn         = "StandIn"
	ReasonDraining        = "UnitDraining"
	ReasonStoppingToSleep = "StoppingToSleep"
	ReasonAdopted         = "Adopted"
)

// The reasons that an agent gives a run after a restore.
const (
	ReasonSpecHeld  = "SpecHeld"  // it does not restart with the earlier spec that the restore has brought back
	ReasonContinued = "Continued" // it had begun before its start was stored, so holding that back would prevent nothing
)

// Facts holds the parts of an agent.UnitStatus that determine the state.
type Facts struct {
	Phase, Reason     string
	StoredCause       string // ExtendedStatus.Cause
	Ready, HasStarted bool

	// These matter only to a waiting unit.
	Asleep, AwaitsRetry, AwaitsData, AwaitsGang bool
}

// State returns the state of a unit, or 0 if its phase is invalid.
func (f *Facts) State() State {
	switch f.Phase {
	case "", "Waiting":
		return f.waiting()
	case "Bound":
		return f.bound()
	case "Running":
		return f.started()
	case "Stopping":
		return Stopping
	case "Stopped":
		if f.Cause() == CauseAsleep {
			return FallingAsleep
		}
		return Stopped
	case "Succeeded":
		return Succeeded
	case "Failed":
		return Failed
	case "Canceled":
		return Canceled
	}
	return 0
}

func (f *Facts) waiting() State {
	switch cause := f.Cause(); {
	case cause == CauseSuspended:
		return Suspended
	case f.Asleep:
		return Asleep
	case f.AwaitsRetry:
		return BackingOff
	case f.AwaitsData:
		return AwaitingData
	case f.AwaitsGang:
		return AwaitingGang
	case cause == CauseWaking:
		return Waking
	}
	return Queued
}

func (f *Facts) bound() State {
	switch {
	case f.Reason == ReasonPreparing:
		return Preparing
	case f.Reason == ReasonRestored:
		return AwaitingRestore
	case f.Reason == ReasonStandIn:
		return StandIn
	case f.HasStarted:
		return Restarting
	}
	return Starting
}

func (f *Facts) started() State {
	switch {
	case f.Reason == ReasonDraining:
		return Draining
	case f.Reason == ReasonStoppingToSleep && !f.Ready:
		return StoppingToSleep
	case f.Reason == ReasonAdopted:
		return Adopted
	}
	return Running
}
