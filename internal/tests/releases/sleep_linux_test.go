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
	for _, running := range c.runOnEachAgent(needs, "gives a unit no ports") { // without which none can sleep
		require.Equal(c.t, time.Hour, running.Status.Keelson.SleepAfter.Duration)
		c.requireTaskSurvivesRewrite(running)
	}

	needs.SleepAfter = time.Second
	for _, b := range c.buildsWithFeature() {
		needs.Agent = string(b)
		name := "sleeps-" + needs.Agent
		c.createTask(name, "", needs)
		asleep := await(c, api.Tasks, name, func(t require.TestingT, task *api.Task) { require.True(t, task.Status.Asleep()) })
		c.requireTaskSurvivesRewrite(asleep)
	}
}

func drainPeriodIsNeverIgnored(c *mixedCluster) {
	needs := agent.Needs{Ports: []agent.Port{{Name: "http"}}, DrainPeriod: time.Minute}
	if c.waitsForMembers(needs) {
		return
	}
	for _, running := range c.runOnEachAgent(needs, "ran an earlier release") { // release 81e41234 lacks the ports, and 2ca0ad0b the drain
		require.Equal(c.t, time.Minute, running.Status.Keelson.DrainPeriod.Duration)
		c.requireTaskSurvivesRewrite(running)
	}
}
