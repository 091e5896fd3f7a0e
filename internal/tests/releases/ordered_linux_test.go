package releases_test

import (
	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/internal/tests/releases/testdata/app/api"
)

// orderedSetsAreNeverIgnored runs a member on each agent.
func orderedSetsAreNeverIgnored(c *mixedCluster) {
	set := &api.TaskSet{}
	set.Namespace, set.Name, set.Spec.Ordered, set.Spec.Replicas = c.namespace, "db", true, new(int32(2))
	set.Spec.Template.Spec = c.spec("", agent.Needs{Resources: agent.Resources{"slots": api.Slots}})
	create(c, api.TaskSets, set)
	_, names := c.awaitSet("db", 1, "v1")
	require.Equal(c.t, []string{"db-0", "db-1"}, names)
	c.requireTaskSurvivesRewrite(await(c, api.Tasks, "db-0", func(require.TestingT, *api.Task) {}))
	c.requireSpecSurvivesRewrite("db")
}
