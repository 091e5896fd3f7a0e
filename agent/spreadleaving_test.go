package agent_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/agent"
)

// Nothing moves a unit afterwards, so a replacement that avoids the place of a stopping unit leaves the set uneven.
func TestASetStaysSpreadWhenDeletedUnitsStopSlowly(t *testing.T) {
	for name, rules := range map[string][]agent.Spread{
		"by default": nil, "over zones": {{Label: "zone"}}, "over agents": {{}}, "at Max": {{Max: 2}}, "below Max": {{Label: "zone", Max: 5}},
	} {
		t.Run(name, func(t *testing.T) {
			inFarm(t, func(t *testing.T, f *farm) {
				even := map[string]int{"a": 2, "b": 2, "c": 2}
				f.hostsInZones("a1", "b1", "c1")
				f.applyCrew(6, jobSpec{Lingers: 8, Needs: agent.Needs{Spread: rules}})
				require.Equal(t, even, f.jobsPerAgent(1))

				page, err := f.jobs().List(t.Context())
				require.NoError(t, err)
				for _, j := range page.Items {
					if j.Status.Agent == "c1" {
						require.NoError(t, f.jobs().Delete(t.Context(), "default", j.Name))
					}
				}
				pass(time.Minute)
				require.Equal(t, even, f.jobsPerAgent(1))
			}, withGroupSets)
		})
	}
}
