package releases_test

import (
	"encoding/json"
	"slices"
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
	claim := func(through client.Client, change func(*api.Task)) (*api.Task, error) {
		request := agent.ClaimRequest{Namespace: c.namespace, Set: "pool", ID: "id", Wait: time.Second}
		return agent.Claim(c.t.Context(), through, agent.Units[*api.Task]{Kind: api.Tasks, Sets: api.TaskSets.Kind()}, request, change)
	}
	spare := &agent.Spare{Units: intstr.FromInt32(1), Max: 2}
	if c.memberLacksFeature() {
		c.createSet("pool", agent.SetSpec[api.TaskSpec]{Replicas: new(int32(0))}, needs)
		eventually(c.t, func(t *assert.CollectT) {
			_, err := claim(c.client(), nil)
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
	change := func(task *api.Task) { task.Spec.Needs = string(stays) }
	if c.oldLacksFeature() {
		eventually(c.t, func(t *assert.CollectT) {
			_, err := claim(c.client(), change)
			require.ErrorContains(t, err, "cannot change a unit's policy to Stay")
		})
		change = nil
	}
	var names []string
	for _, m := range c.members {
		eventually(c.t, func(t *assert.CollectT) {
			claimed, err := claim(m.client, change)
			require.NoError(t, err)
			names = append(names, claimed.Name)
		})
	}
	require.Len(c.t, slices.Compact(names), 1, "each member returns the same unit for an ID")
	claimed := c.awaitTask(names[0], agent.Running, oldBuild)
	require.Equal(c.t, change != nil, claimed.Status.Policy.OnLost == agent.Stay)
	c.requireTaskSurvivesRewrite(claimed)
	await(c, api.TaskSets, "pool", func(t require.TestingT, set *api.TaskSet) {
		require.Equal(t, [2]int32{1, 2}, [2]int32{set.Status.BusyReplicas, set.Status.AvailableReplicas})
	})
}
