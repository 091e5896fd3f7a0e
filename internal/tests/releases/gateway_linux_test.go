package releases_test

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"k8s.io/apimachinery/pkg/labels"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/internal/tests/releases/testdata/app/api"
)

// gatewaysReachSets sends requests from a gateway of each build, through a member of each, to units on an agent of each.
func gatewaysReachSets(c *mixedCluster) {
	for b := range c.agents {
		c.createServers("pool-"+string(b), 2, agent.Needs{Agent: string(b)})
		c.createServers("sleeps-"+string(b), 1, agent.Needs{Agent: string(b), SleepAfter: time.Second})
	}
	free := map[build][]*api.Task{}
	for b := range c.agents {
		request := agent.ClaimRequest{Namespace: c.namespace, Set: "pool-" + string(b), ID: "id-" + string(b), Wait: time.Second}
		c.awaitServers(request.Set, agent.UnitStatus.Available)
		eventually(c.t, func(t *assert.CollectT) {
			_, err := agent.Claim(c.t.Context(), c.client(), agent.Units[*api.Task]{Kind: api.Tasks, Sets: api.TaskSets.Kind()}, request, nil)
			require.NoError(t, err)
		})
		isClaimed := func(task *api.Task) bool { return task.Labels[agent.ClaimLabel] != "" }
		free[b] = slices.DeleteFunc(c.awaitServers(request.Set, agent.UnitStatus.Available), isClaimed)
	}
	c.eachRoute(func(caller build, through *member) {
		for b := range c.agents {
			c.requireServedBy(caller, through, c.awaitServers("sleeps-"+string(b), agent.UnitStatus.Asleep))
			c.requireServedBy(caller, through, free[b])
		}
	})
}

func (c *mixedCluster) createServers(name string, replicas int32, needs agent.Needs) {
	needs.Ports = []agent.Port{{Name: "http"}}
	set := &api.TaskSet{}
	set.Namespace, set.Name = c.namespace, name
	set.Spec.Replicas, set.Spec.Template.Spec = &replicas, c.spec(api.Serve, needs)
	create(c, api.TaskSets, set)
}

// awaitServers returns the tasks of a set by name, once all are in a state.
func (c *mixedCluster) awaitServers(name string, inState func(agent.UnitStatus) bool) (tasks []*api.Task) {
	await(c, api.TaskSets, name, func(t require.TestingT, set *api.TaskSet) {
		page, err := client.For(c.client(), api.Tasks).List(c.t.Context(),
			client.InNamespace(c.namespace), client.Labels(labels.Set{agent.SetLabel: name}.AsSelector()))
		require.NoError(t, err)
		require.Len(t, page.Items, int(*set.Spec.Replicas))
		for _, task := range page.Items {
			require.True(t, inState(task.Status.UnitStatus), "%s: %+v", task.Name, task.Status)
		}
		tasks = page.Items
	})
	return tasks
}

// requireServedBy checks that a set's requests reach exactly some of its tasks. The set's name ends with the build of their agent.
func (c *mixedCluster) requireServedBy(caller build, through *member, tasks []*api.Task) {
	set, want := tasks[0].Labels[agent.SetLabel], ""
	_, machine, _ := strings.Cut(set, "-")
	for _, task := range tasks {
		want += fmt.Sprintf("hello %s on %s\n", task.Name, machine)
	}
	require.Equal(c.t, want, c.run(caller, through, "request", c.namespace, set), "the %s gateway through %s", caller, through.name)
}
