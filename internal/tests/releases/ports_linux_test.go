package releases_test

import (
	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/agent"
)

func portsAreNeverIgnored(c *mixedCluster) {
	ports := []agent.Port{{Name: "http"}}
	if c.waitsForMembers(agent.Needs{Ports: ports}) {
		return
	}
	for _, running := range c.runOnEachAgent(agent.Needs{Ports: ports}, "gives a unit no ports") {
		require.NotEmpty(c.t, running.Status.Address("http"))
		c.requireTaskSurvivesRewrite(running)
	}
}

func privatePortsAreNeverPublished(c *mixedCluster) {
	needs := agent.Needs{Ports: []agent.Port{{Name: "http", Private: true}}}
	if c.waitsForMembers(needs) {
		return
	}
	for _, running := range c.runOnEachAgent(needs, " ports") { // 81e41234 has none at all
		require.Equal(c.t, needs.Ports, running.Status.Keelson.Ports)
		c.requireTaskSurvivesRewrite(running)
	}
}
