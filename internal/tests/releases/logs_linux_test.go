package releases_test

import (
	"regexp"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/internal/tests/releases/testdata/app/api"
)

// logOptionsAreNeverIgnored reads logs through each member. The new agent may have saved its log through an old member.
func logOptionsAreNeverIgnored(c *mixedCluster) {
	for _, host := range []build{oldBuild, newBuild} {
		name := "fails-" + string(host)
		c.createTask(name, api.Fail, agent.Needs{Agent: string(host)})
		c.awaitTask(name, agent.Failed, host)
		plain := c.run(newBuild, c.member(newBuild), "logs", name, "--namespace", c.namespace)
		for _, server := range []build{oldBuild, newBuild} {
			through := c.member(server)
			if through == nil {
				continue
			}
			for flag, prefix := range map[string]string{"--previous": "^", "--timestamps": `^2\S+Z `} {
				eventually(c.t, func(t *assert.CollectT) {
					out, err := c.try(newBuild, through, "", "logs", name, flag, "--namespace", c.namespace)
					require.NoError(t, err)
					require.Regexp(t, prefix+regexp.QuoteMeta(plain), out)
				})
			}
		}
	}
}

// savedLogsCrossReleases reads the log of a unit that waits for its retry, which only the control plane has.
func savedLogsCrossReleases(c *mixedCluster) {
	for host := range c.agents {
		name := "retries-" + string(host)
		c.createTask(name, api.Fail, agent.Needs{Agent: string(host), Retry: agent.Retry{Limit: 1, Backoff: time.Hour}})
		await(c, api.Tasks, name, func(t require.TestingT, task *api.Task) { require.Equal(t, "Retrying", task.Status.Reason) })
		log := c.run(newBuild, c.member(newBuild), "logs", name, "--namespace", c.namespace)
		require.Regexp(c.t, `^[ -~]+\n$`, log)
		c.requireLog("task/"+name, log)
	}
}
