package unitstate

// Cause is a value of agent.ExtendedStatus.Cause: why the control plane has stopped a unit or keeps it waiting.
type Cause string

// The causes. Each but CauseResumed is also the reason by which release 2ca0ad0b knows it.
const (
	CauseEvicted      Cause = ReasonEvicted // by the control plane or a client, with any reason
	CauseCanceled     Cause = ReasonCanceled
	CauseSuspended    Cause = ReasonSuspended
	CauseResumed      Cause = "Resumed"
	CauseAsleep       Cause = ReasonAsleep
	CauseWaking       Cause = "Waking" // from the connection that ends the sleep until the unit is bound
	CauseGangFailed   Cause = ReasonGangFailed
	CauseWaitTimedOut Cause = "WaitTimedOut"
)

// Cause returns why a unit stops, waits or has ended. It is empty if the unit is new or active, or if its run has ended by itself.
func (f *Facts) Cause() Cause {
	if f.StoredCause != "" {
		return Cause(f.StoredCause)
	}
	return f.ImpliedCause()
}

// ImpliedCause reads a status as release 2ca0ad0b does, whose members store no cause.
func (f *Facts) ImpliedCause() Cause {
	switch cause := Cause(f.Reason); cause {
	case CauseCanceled, CauseSuspended, CauseAsleep, CauseWaking, CauseGangFailed, CauseWaitTimedOut:
		return cause
	}
	if f.Phase == "Stopping" {
		return CauseEvicted
	}
	return ""
}
