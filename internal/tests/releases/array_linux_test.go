package releases_test

import (
	"github.com/stretchr/testify/require"
	"k8s.io/apimachinery/pkg/api/meta"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/internal/tests/releases/testdata/app/api"
)

// arraysAreNeverIgnored runs an array on the old agent.
func arraysAreNeverIgnored(c *mixedCluster) {
	set := &api.TaskSet{}
	set.Namespace, set.Name, set.Spec.Completions = c.namespace, "array", new(int32(3))
	set.Spec.Template.Spec = c.spec(api.Succeed, agent.Needs{Agent: string(oldBuild)})
	create(c, api.TaskSets, set)
	set = await(c, api.TaskSets, set.Name, func(t require.TestingT, set *api.TaskSet) {
		require.True(t, meta.IsStatusConditionTrue(set.Status.Conditions, "Complete"), "%+v", set.Status)
	})
	require.Equal(c.t, "0-2", set.Status.Array.SucceededIndexes)
	c.requireSpecSurvivesRewrite(set.Name)
}
