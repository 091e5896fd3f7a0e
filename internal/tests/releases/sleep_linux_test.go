package releases_test

import (
	"time"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/agent"
)

func sleepIsNeverIgnored(c *mixedCluster) {
	needs := agent.Needs{Ports: []agent.Port{{Name: "http"}}, SleepAfter: time.Hour}
	if c.member(oldBuild) != nil {
		c.requireRejected(needs)
		return
	}
	c.createTask("runs", "", needs)
	running := c.awaitTask("runs", agent.Running, newBuild)
	require.Equal(c.t, time.Hour, running.Status.Keelson.SleepAfter.Duration)
	c.requireTaskSurvivesRewrite(running)
}
