package agent_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"k8s.io/apimachinery/pkg/util/intstr"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/internal/tests/testenv"
)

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
				claim := func(id string) *job {
					request := agent.ClaimRequest{Namespace: "default", Set: "crew", ID: id, Wait: 30 * time.Second}
					j, err := agent.Claim(t.Context(), f.cp.Client(), agent.Units[*job]{Kind: jobs, Sets: groupSets.Kind()}, request, func(*job) {})
					require.NoError(t, err)
					return j
				}
				restore := f.backupForData()
				first := claim("alice")
				restore()
				pass(2 * timeout)
				second := claim("bob")
				require.NotEqual(t, first.UID, second.UID)
				require.Equal(t, second.UID, claim("bob").UID)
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
		claim := func(id string) *job {
			request := agent.ClaimRequest{Namespace: "default", Set: "crew", ID: id, Wait: 30 * time.Second}
			j, err := agent.Claim(t.Context(), f.cp.Client(), agent.Units[*job]{Kind: jobs, Sets: groupSets.Kind()}, request, func(*job) {})
			require.NoError(t, err)
			return j
		}
		restore := f.backupForData()
		first := claim("alice")
		restore()
		pass(3 * timeout)
		page, err := f.jobs().List(t.Context())
		require.NoError(t, err)
		require.Len(t, page.Items, 1)
		replacement := page.Items[0]
		require.NotEqual(t, first.Name, replacement.Name)
		require.True(t, replacement.Status.Available())
		require.Equal(t, replacement.UID, claim("bob").UID)
	}, withGroupSets)
}
