package unitneeds

import (
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/agent"
)

// inNoScope has the fields that callers of Scope need not compare.
var inNoScope = []string{
	"Priority", "Preempts", "DeletionCost", "Busy", // decide who goes first, and not where
	"Suspended", "Canceled", "WaitTimeout", "Retry", // decide whether the unit is in the queue
	"GangSize", "WholeGang", // belong to the gang that Gang names
	"Data",              // the place of the data is in the status
	"Policy", "Secrets", // any agent supports these
	"Timeout", "Ports", "Ports.Private", "SleepAfter", "Peers", "DrainPeriod", "Tokens", // matter only as features
}

func TestEveryRowDecidesOnPlacement(t *testing.T) {
	for _, row := range &table {
		if slices.Contains(inNoScope, row.field) {
			require.Zero(t, row.placement, row.field)
			continue
		}
		require.NotZero(t, row.placement.scope, "give the row of Needs.%s a placement, or list the field in inNoScope", row.field)
		with, without := row.placement.value(needsWith(t, row.field)), row.placement.value(&agent.Needs{})
		require.NotEqual(t, without, with, "the row of Needs.%s returns another field", row.field)
	}
}

func TestScopes(t *testing.T) {
	for field, want := range map[string][]Scope{
		"Selector":  {Matching, Fitting, Packing, Queueing},
		"Tolerates": {Matching, Fitting, Packing, Queueing},
		"Resources": {Fitting, Packing, Queueing},
		"Agent":     {Fitting, Packing, Queueing},
		"Spread":    {Packing, Queueing},
		"Gang":      {Queueing},
		"Timeout":   nil,
	} {
		var differing []Scope
		for scope := Matching; scope <= Queueing; scope++ {
			if !scope.Equal(needsWith(t, field), &agent.Needs{}) {
				differing = append(differing, scope)
			}
		}
		require.Equal(t, want, differing, field)
	}
}

func TestEmptyNeedsEqualOmittedOnes(t *testing.T) {
	require.True(t, Matching.Equal(&agent.Needs{Selector: map[string]string{}, Tolerates: []string{}}, &agent.Needs{}))
}
