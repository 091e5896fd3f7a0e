package releases_test

import (
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/tests/releases/testdata/app/api"
)

const earlierMember = "runs an earlier release"

func timeoutsAreNeverIgnored(c *mixedCluster) {
	timed := agent.Needs{Timeout: time.Hour}
	if c.waitsForMembers(timed) {
		c.requireRejected(agent.Needs{WaitTimeout: time.Hour})
		return
	}
	c.createTask("starves", "", agent.Needs{WaitTimeout: time.Second, Agent: "absent"})
	reasons := map[string]string{"starves": "WaitTimedOut"}
	for _, b := range c.buildsWithFeature() {
		name := "expires-" + string(b)
		c.createTask(name, "", agent.Needs{Timeout: 2 * time.Second, Agent: string(b)})
		reasons[name] = "TimedOut"
	}
	for _, running := range c.runOnEachAgent(timed, "does not enforce timeouts") {
		require.Equal(c.t, time.Hour, running.Status.Keelson.Timeout.Duration)
		c.requireTaskSurvivesRewrite(running)
	}
	for name, reason := range reasons {
		await(c, api.Tasks, name, func(t require.TestingT, task *api.Task) {
			require.Equal(t, agent.Failed, task.Status.Phase)
			require.Equal(t, reason, task.Status.Reason)
		})
	}
}

// retriesAreNeverIgnored has the old agent fail a task, of whose retries it knows nothing.
func retriesAreNeverIgnored(c *mixedCluster) {
	needs := agent.Needs{Agent: string(oldBuild), Retry: agent.Retry{Limit: 2, Backoff: time.Millisecond}}
	if c.memberLacksFeature() {
		c.requireRejected(needs)
		return
	}
	c.createTask("task", api.Fail, needs)
	failed := c.awaitTask("task", agent.Failed, oldBuild)
	require.EqualValues(c.t, 3, failed.Status.Starts)
	require.EqualValues(c.t, 2, failed.Status.Keelson.Retries)
	c.requireTaskSurvivesRewrite(failed)
}

func devicesAreNeverIgnored(c *mixedCluster) {
	gpu := agent.Resources{"gpu": 1}
	if c.memberLacksFeature() {
		if c.newMemberLeads() { // an old one sees no such offer
			c.createTask("held", "", agent.Needs{Resources: gpu})
			c.awaitWaiting("held", earlierMember)
		}
		return
	}
	for _, running := range c.runOnEachAgent(agent.Needs{Resources: gpu}, "needed an upgrade to support named devices") {
		require.Equal(c.t, []string{"GPU-0"}, running.Status.Devices("gpu"))
		c.requireTaskSurvivesRewrite(running)
	}
}

// requireRejected checks that a new member accepts neither a task nor a set with some needs.
func (c *mixedCluster) requireRejected(needs agent.Needs) {
	task := &api.Task{ObjectMeta: metav1.ObjectMeta{Namespace: c.namespace, Name: "rejected"}, Spec: c.spec("", needs)}
	set := &api.TaskSet{ObjectMeta: task.ObjectMeta}
	set.Spec.Template.Spec = task.Spec
	eventually(c.t, func(t *assert.CollectT) {
		_, err := client.For(c.client(), api.Tasks).Create(c.t.Context(), task)
		require.ErrorContains(t, err, earlierMember)
		_, err = client.For(c.client(), api.TaskSets).Create(c.t.Context(), set)
		require.ErrorContains(t, err, earlierMember)
	})
}

func (c *mixedCluster) awaitWaiting(name, why string) {
	c.t.Helper()
	await(c, api.Tasks, name, func(t require.TestingT, task *api.Task) {
		require.Equal(t, agent.Waiting, task.Status.Phase)
		require.Contains(t, task.Status.Message, why)
	})
}

// newMemberLeads reports whether a new member runs the controllers.
func (c *mixedCluster) newMemberLeads() (leads bool) {
	eventually(c.t, func(t *assert.CollectT) {
		lease, err := client.For(c.client(), kind.Lease).Get(c.t.Context(), "kube-system", "keelson")
		require.NoError(t, err)
		require.NotNil(t, lease.Spec.HolderIdentity)
		for _, m := range c.members {
			leads = leads || (m.name == *lease.Spec.HolderIdentity && m.build == newBuild)
		}
	})
	return leads
}
