package agent_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/internal/tests/testenv"
)

func TestARepairedTemplateReplacesFailingUnits(t *testing.T) {
	testenv.Long(t)
	for name, tt := range map[string]struct {
		restart agent.RestartPolicy
		gpus    int64
		quota   string
	}{
		"crashing units hold the capacity": {agent.Always, 2, "100"},
		"crashing units hold the quota":    {agent.Always, 8, "2"},
		"failed units hold the quota":      {"", 8, "3"},
	} {
		t.Run(name, func(t *testing.T) {
			inFarm(t, func(t *testing.T, f *farm) {
				f.sizedHost("a", tt.gpus)
				_, err := f.limit("count/jobs.example.com", tt.quota)
				require.NoError(t, err)
				sets, spec := client.For(f.cp.Client(), crews), withPolicy(agent.Policy{Restart: tt.restart})
				spec.Fails = true
				set := newCrew("c", 2, spec)
				set.Spec.MinReadySeconds = 2
				_, err = sets.Create(t.Context(), set)
				require.NoError(t, err)
				pass(20 * time.Second)
				_, err = sets.Mutate(t.Context(), "default", "c", func(c *crew) error {
					c.Spec.Template.Spec.Fails = false
					return nil
				})
				require.NoError(t, err)
				pass(3 * time.Minute)
				set, err = sets.Get(t.Context(), "default", "c")
				require.NoError(t, err)
				require.EqualValues(t, 2, set.Status.AvailableReplicas, "%+v", set.Status.Conditions)
			}, withTenants)
		})
	}
}

func TestAWaitingUnitNamesAFullDisk(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		f.host("a", func(cfg *agent.Config) { cfg.MinFreeBytes = 1 << 60 })
		f.submit("j", jobSpec{})
		pass(20 * time.Second)
		require.Contains(t, f.job("j").Status.Message, "machine(s) had a problem with their disk or container runtime")
	})
}
