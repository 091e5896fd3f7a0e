package releases_test

import (
	"time"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/internal/tests/releases/testdata/app/api"
)

func sleepIsNeverIgnored(c *mixedCluster) {
	needs := agent.Needs{Ports: []agent.Port{{Name: "http"}}, SleepAfter: time.Hour}
	if c.waitsForMembers(needs) {
		return
	}
	c.createTask("runs", "", needs)
	running := c.awaitTask("runs", agent.Running, newBuild)
	require.Equal(c.t, time.Hour, running.Status.Keelson.SleepAfter.Duration)
	c.requireTaskSurvivesRewrite(running)

	needs.SleepAfter = time.Second
	c.requireAvoidsOldAgent(needs, "gives a unit no ports") // without which none can sleep
	c.createTask("sleeps", "", needs)
	asleep := await(c, api.Tasks, "sleeps", func(t require.TestingT, task *api.Task) { require.True(t, task.Status.Asleep()) })
	c.requireTaskSurvivesRewrite(asleep)
}
