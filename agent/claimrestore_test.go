package agent_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"k8s.io/apimachinery/pkg/util/intstr"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/internal/tests/testenv"
)

// claimFromCrew claims a unit, and waits for a free one if necessary.
func (f *farm) claimFromCrew(id string) *job {
	f.t.Helper()
	request := agent.ClaimRequest{Namespace: "default", Set: "crew", ID: id, Wait: 30 * time.Second}
	j, err := agent.Claim(f.t.Context(), f.cp.Client(), agent.Units[*job]{Kind: jobs, Sets: groupSets.Kind()}, request, func(*job) {})
	require.NoError(f.t, err)
	return j
}

func TestARestoreGivesNoUnitToASecondClaim(t *testing.T) {
	testenv.Long(t)
	for name, spec := range map[string]jobSpec{"with data": keeping(agent.Move, 0), "without": {}} {
		t.Run(name, func(t *testing.T) {
			inFarm(t, func(t *testing.T, f *farm) {
				if spec.Needs.Data.Keep {
					f.dataHost("a")
				} else {
					f.host("a")
				}
				f.applyCrew(1, spec)
				restore := f.backupForData()
				first := f.claimFromCrew("alice")
				restore()
				pass(2 * timeout)
				second := f.claimFromCrew("bob")
				require.NotEqual(t, first.UID, second.UID)
				require.Equal(t, second.UID, f.claimFromCrew("bob").UID)
			}, withGroupSets)
		})
	}
}

// A restore ends the bindings of Exclusive units, so their agents cannot report that they were claimed.
func TestAUnitThatWasClaimedSinceTheBackupDoesNotReturnToItsPool(t *testing.T) {
	testenv.Long(t)
	inFarm(t, func(t *testing.T, f *farm) {
		f.host("a")
		f.changeCrew(func(s *agent.SetSpec[jobSpec]) {
			s.Spare, s.Template.Spec.Needs.Policy.OnLost = &agent.Spare{Units: intstr.FromInt32(1), Max: 2}, agent.Exclusive
		})
		restore := f.backupForData()
		first := f.claimFromCrew("alice")
		restore()
		pass(3 * timeout)
		page, err := f.jobs().List(t.Context())
		require.NoError(t, err)
		require.Len(t, page.Items, 1)
		replacement := page.Items[0]
		require.NotEqual(t, first.Name, replacement.Name)
		require.True(t, replacement.Status.Available())
		require.Equal(t, replacement.UID, f.claimFromCrew("bob").UID)
	}, withGroupSets)
}
