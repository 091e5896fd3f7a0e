package releases_test

import (
	"encoding/json"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"k8s.io/apimachinery/pkg/util/intstr"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/internal/tests/releases/testdata/app/api"
)

func claimsAreNeverIgnored(c *mixedCluster) {
	needs := agent.Needs{Agent: string(oldBuild)}
	claim := func(change func(*api.Task)) (*api.Task, error) {
		request := agent.ClaimRequest{Namespace: c.namespace, Set: "pool", ID: "id", Wait: time.Second}
		return agent.Claim(c.t.Context(), c.client(), agent.Units[*api.Task]{Kind: api.Tasks, Sets: api.TaskSets.Kind()}, request, change)
	}
	spare := &agent.Spare{Units: intstr.FromInt32(1), Max: 2}
	if c.member(oldBuild) != nil {
		c.createSet("pool", agent.SetSpec[api.TaskSpec]{Replicas: new(int32(0))}, needs)
		eventually(c.t, func(t *assert.CollectT) {
			_, err := claim(nil)
			require.ErrorContains(t, err, earlierMember)
			_, err = client.For(c.client(), api.TaskSets).Mutate(c.t.Context(), c.namespace, "pool", func(set *api.TaskSet) error {
				set.Spec.Replicas, set.Spec.Spare = nil, spare
				return nil
			})
			require.ErrorContains(t, err, earlierMember)
		})
		return
	}
	c.createSet("pool", agent.SetSpec[api.TaskSpec]{Spare: spare}, needs)
	needs.Policy.OnLost = agent.Stay
	stays, err := json.Marshal(needs)
	require.NoError(c.t, err)
	eventually(c.t, func(t *assert.CollectT) {
		_, err := claim(func(task *api.Task) { task.Spec.Needs = string(stays) })
		require.ErrorContains(t, err, "cannot change a unit's policy to Stay")
	})
	var claimed *api.Task
	eventually(c.t, func(t *assert.CollectT) {
		claimed, err = claim(nil)
		require.NoError(t, err)
	})
	c.requireTaskSurvivesRewrite(c.awaitTask(claimed.Name, agent.Running, oldBuild))
	await(c, api.TaskSets, "pool", func(t require.TestingT, set *api.TaskSet) {
		require.Equal(t, [2]int32{1, 2}, [2]int32{set.Status.BusyReplicas, set.Status.AvailableReplicas})
	})
}
