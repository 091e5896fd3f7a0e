package unitstate

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestReasonsThatAreStates(t *testing.T) {
	for _, test := range []struct {
		facts Facts
		want  State
	}{
		{Facts{Phase: "Bound", Reason: "Preparing", HasStarted: true}, Preparing},
		{Facts{Phase: "Bound", Reason: "Restored", HasStarted: true}, AwaitingRestore},
		{Facts{Phase: "Bound", Reason: "StandIn"}, StandIn},
		{Facts{Phase: "Running", Reason: "UnitDraining"}, Draining},
		{Facts{Phase: "Running", Reason: "StoppingToSleep"}, StoppingToSleep},
		{Facts{Phase: "Running", Reason: "StoppingToSleep", Ready: true}, Running},
		{Facts{Phase: "Running", Reason: "Adopted", Ready: true}, Adopted},
	} {
		require.Equal(t, test.want, test.facts.State(), "%+v", test.facts)
		for phase, want := range map[string]State{"Stopping": Stopping, "Stopped": Stopped, "Waiting": Queued} {
			test.facts.Phase = phase
			require.Equal(t, want, test.facts.State(), "a client's eviction can give any reason: %+v", test.facts)
		}
	}
}

func TestOnlyTheControlPlaneAdopts(t *testing.T) {
	for _, from := range []State{Starting, AwaitingRestore, Running, Draining} {
		require.True(t, Allows(ControlPlane, from, Adopted), from)
		require.False(t, Allows(Anyone&^ControlPlane, from, Adopted), from)
	}
}

func TestEveryStateHasItsName(t *testing.T) {
	require.Equal(t, Waiting|Active|Leaving|Ended, State(1<<len(names)-1))
	for state, want := range map[State]string{Queued: "Queued", StandIn: "StandIn", Running: "Running", Canceled: "Canceled"} {
		require.Equal(t, want, state.String())
	}
}
