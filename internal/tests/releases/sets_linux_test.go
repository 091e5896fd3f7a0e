package releases_test

import (
	"encoding/json"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"k8s.io/apimachinery/pkg/util/intstr"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/internal/tests/releases/testdata/app/api"
)

func spareUnitsAreNeverIgnored(c *mixedCluster) {
	set := &api.TaskSet{}
	set.Namespace, set.Name, set.Spec.Spare = c.namespace, "pool", &agent.Spare{Units: intstr.FromInt32(2), Max: 3}
	if c.memberLacksFeature() {
		c.requireSetRejected(set, "spare")
		return
	}
	create(c, api.TaskSets, set)
	await(c, api.TaskSets, set.Name, func(t require.TestingT, set *api.TaskSet) { require.EqualValues(t, 2, set.Status.AvailableReplicas) })
	c.requireSpecSurvivesRewrite(set.Name, "spec.spare")
}

// requireSetRejected checks what happens to a set with a new field while a member is old. A new member rejects it. The old one does so only
// with strict validation, as the command apply and kubectl ask for. Otherwise it drops the field, which the response shows.
func (c *mixedCluster) requireSetRejected(set *api.TaskSet, field string) {
	old, k := c.member(oldBuild), api.TaskSets.Kind()
	set.APIVersion, set.Kind = k.APIVersion(), k.Name
	manifest, err := json.Marshal(set)
	require.NoError(c.t, err)
	eventually(c.t, func(t *assert.CollectT) {
		_, err := client.For(c.client(), api.TaskSets).Create(c.t.Context(), set)
		require.ErrorContains(t, err, earlierMember)

		_, err = c.try(newBuild, old, string(manifest), "apply", "-f", "-")
		require.ErrorContains(t, err, field)

		stored, err := client.For(old.client, api.TaskSets).Create(c.t.Context(), set, client.DryRun())
		require.NoError(t, err)
		require.Equal(t, []any{false, (*int32)(nil), (*agent.Spare)(nil)}, []any{stored.Spec.Ordered, stored.Spec.Completions, stored.Spec.Spare})
	})
}

// requireSpecSurvivesRewrite checks that an old client cannot drop a field of a set. If it lacks the field, its update must fail with an
// error that contains rejection.
func (c *mixedCluster) requireSpecSurvivesRewrite(name, rejection string) {
	before := await(c, api.TaskSets, name, func(require.TestingT, *api.TaskSet) {})
	eventually(c.t, func(t *assert.CollectT) {
		_, err := c.try(oldBuild, c.members[0], "", "rewrite", "taskset", name, "--namespace", c.namespace, "--note", "rewritten")
		if c.oldLacksFeature() {
			require.ErrorContains(t, err, rejection)
		} else {
			require.NoError(t, err)
		}
	})
	after := await(c, api.TaskSets, name, func(require.TestingT, *api.TaskSet) {})
	require.Equal(c.t, before.Spec, after.Spec)
}
