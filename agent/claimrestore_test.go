package agent_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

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
