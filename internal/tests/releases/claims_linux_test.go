package releases_test

import (
	"encoding/json"
	"slices"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"k8s.io/apimachinery/pkg/util/intstr"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/internal/tests/releases/testdata/app/api"
)

func claimsAreNeverIgnored(c *mixedCluster) {
	needs := agent.Needs{Agent: string(oldBuild)}
	spare := &agent.Spare{Units: intstr.FromInt32(1), Max: 2}
	c.createSet("pool", agent.SetSpec[api.TaskSpec]{Spare: spare}, needs)
	needs.Policy.OnLost = agent.Stay
	stays, err := json.Marshal(needs)
	require.NoError(c.t, err)
	change := func(task *api.Task) { task.Spec.Needs = string(stays) }
	units := agent.Units[*api.Task]{Kind: api.Tasks, Sets: api.TaskSets.Kind()}
	request := agent.ClaimRequest{Namespace: c.namespace, Set: "pool", ID: "id", Wait: time.Second}
	var names []string
	for _, m := range c.members {
		eventually(c.t, func(t *assert.CollectT) {
			claimed, err := agent.Claim(c.t.Context(), m.client, units, request, change)
			require.NoError(t, err)
			names = append(names, claimed.Name)
		})
	}
	require.Len(c.t, slices.Compact(names), 1, "each member returns the same unit for an ID")
	claimed := c.awaitTask(names[0], agent.Running, oldBuild)
	require.Equal(c.t, agent.Stay, claimed.Status.Policy.OnLost)
	c.requireTaskSurvivesRewrite(claimed)
	await(c, api.TaskSets, "pool", func(t require.TestingT, set *api.TaskSet) {
		require.Equal(t, [2]int32{1, 2}, [2]int32{set.Status.BusyReplicas, set.Status.AvailableReplicas})
	})
}
