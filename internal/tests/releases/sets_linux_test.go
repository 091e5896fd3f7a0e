package releases_test

import (
	"github.com/stretchr/testify/require"
	"k8s.io/apimachinery/pkg/util/intstr"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/internal/tests/releases/testdata/app/api"
)

func spareUnitsAreNeverIgnored(c *mixedCluster) {
	set := &api.TaskSet{}
	set.Namespace, set.Name, set.Spec.Spare = c.namespace, "pool", &agent.Spare{Units: intstr.FromInt32(2), Max: 3}
	create(c, api.TaskSets, set)
	await(c, api.TaskSets, set.Name, func(t require.TestingT, set *api.TaskSet) { require.EqualValues(t, 2, set.Status.AvailableReplicas) })
	c.requireSpecSurvivesRewrite(set.Name)
}

// requireSpecSurvivesRewrite checks that an old client drops no field of a set.
func (c *mixedCluster) requireSpecSurvivesRewrite(name string) {
	before := await(c, api.TaskSets, name, func(require.TestingT, *api.TaskSet) {})
	c.run(oldBuild, c.members[0], "rewrite", "taskset", name, "--namespace", c.namespace, "--note", "rewritten")
	after := await(c, api.TaskSets, name, func(require.TestingT, *api.TaskSet) {})
	require.Equal(c.t, before.Spec, after.Spec)
}
