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
