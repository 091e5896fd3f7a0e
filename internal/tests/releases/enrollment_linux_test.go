package releases_test

import (
	"os"
	"strings"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/internal/tests/releases/testdata/app/api"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
)

// tokenLimitsAreNeverIgnored has old agents use a limited token. The leader applies its limits.
func tokenLimitsAreNeverIgnored(c *mixedCluster) {
	const label = agent.ReservedLabelPrefix + "trust"
	join := strings.Fields(c.run(newBuild, c.member(newBuild), "token", "create", "agent", "--name", "limited", "--labels", label+"=prod"))
	other := newDaemon(c.t, c.bin, "agent other", "agent", "--name", "other")
	other.start(c.t, oldBuild, join...)
	eventually(c.t, func(t *assert.CollectT) {
		log, err := os.ReadFile(other.logFile())
		require.NoError(t, err)
		require.Contains(t, string(log), "only for the name limited")
	})
	limited := newDaemon(c.t, c.bin, "agent limited", "agent", "--name", "limited", "--ephemeral")
	limited.start(c.t, oldBuild, join...)
	eventually(c.t, func(t *assert.CollectT) {
		machine, err := client.For(c.client(), api.Machines).Get(c.t.Context(), "", "limited")
		require.NoError(t, err)
		require.True(t, agent.Ready(machine))
		require.Equal(t, "prod", machine.Labels[label])
	})
	c.dismiss(limited, "limited")
}

// dismiss stops an ephemeral agent, and waits until it has no units.
func (c *mixedCluster) dismiss(d *daemon, name string) {
	d.stop(c.t)
	eventually(c.t, func(t *assert.CollectT) { // the checks that follow count the units of a per-agent set
		tasks, err := client.For(c.client(), api.Tasks).List(c.t.Context())
		require.NoError(t, err)
		for _, task := range tasks.Items {
			require.NotEqual(t, name, task.Annotations[agentapi.AgentAnnotation])
		}
	})
}
