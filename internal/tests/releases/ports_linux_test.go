package releases_test

import (
	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/agent"
)

func portsAreNeverIgnored(c *mixedCluster) {
	ports := []agent.Port{{Name: "http"}}
	for _, running := range c.runOnEachAgent(agent.Needs{Ports: ports}) {
		require.NotEmpty(c.t, running.Status.Address("http"))
		c.requireTaskSurvivesRewrite(running)
	}
}

func privatePortsAreNeverPublished(c *mixedCluster) {
	needs := agent.Needs{Ports: []agent.Port{{Name: "http", Private: true}}}
	for _, running := range c.runOnEachAgent(needs) {
		require.Equal(c.t, needs.Ports, running.Status.Keelson.Ports)
		c.requireTaskSurvivesRewrite(running)
	}
}
