package releases_test

import (
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/internal/tests/releases/testdata/app/api"
	"github.com/keelson-dev/keelson/internal/unit/datacopy"
)

// dataMoves moves the data of a unit from each agent to the other.
func dataMoves(c *mixedCluster) {
	for from, to := range map[build]build{newBuild: oldBuild, oldBuild: newBuild} {
		name := string(from)
		c.createTask(name, "", agent.Needs{Agent: name, Data: agent.Data{Keep: true}})
		c.awaitData(name, from)
		eventually(c.t, func(t *assert.CollectT) {
			_, err := client.For(c.client(), api.Tasks).Mutate(c.t.Context(), c.namespace, name, func(task *api.Task) error {
				task.Spec = c.spec("", agent.Needs{Data: agent.Data{Keep: true}}) // only its data pins it now
				return nil
			})
			require.NoError(t, err)
		})
		move := datacopy.Move{Unit: datacopy.Unit{Kind: api.Tasks.Kind(), Namespace: c.namespace, Name: name}, To: string(to)}
		for _, m := range c.members {
			pool := datacopy.Pool{Client: m.client, Agents: api.Machines.Kind(), Runs: []agent.AnyUnits{agent.Units[*api.Task]{Kind: api.Tasks}}}
			eventually(c.t, func(t *assert.CollectT) {
				_, err := pool.Move(c.t.Context(), move, nil)
				require.NoError(t, err)
			})
		}
		c.awaitData(name, to)
	}
}
