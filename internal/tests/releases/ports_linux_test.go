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
	c.createTask("on-old", "", agent.Needs{Ports: ports, Agent: string(oldBuild)})
	c.createTask("runs", "", agent.Needs{Ports: ports})
	c.awaitWaiting("on-old", "gives a unit no ports")
	running := c.awaitTask("runs", agent.Running, newBuild)
	require.NotEmpty(c.t, running.Status.Address("http"))
	c.requireTaskSurvivesRewrite(running)
}
