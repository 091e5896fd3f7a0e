package releases_test

import (
	"os"
	"path/filepath"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/internal/tests/releases/testdata/app/api"
)

// aCloneExits connects two copies of a new agent to one old member, where they notice each other before their next heartbeat is due.
func aCloneExits(c *mixedCluster) {
	if c.member(oldBuild) == nil { // package agent tests that
		return
	}
	join := c.joinFlags(oldBuild, "agent")
	join[1] = c.member(oldBuild).client.Server() // the value of --join
	original := newDaemon(c.t, c.bin, "agent image", "agent", "--name", "image", "--ephemeral")
	original.start(c.t, newBuild, join...)
	eventually(c.t, func(t *assert.CollectT) {
		machine, err := client.For(c.client(), api.Machines).Get(c.t.Context(), "", "image")
		require.NoError(t, err)
		require.True(t, agent.Ready(machine))
	})
	dir := c.t.TempDir()
	require.NoError(c.t, os.Mkdir(filepath.Join(dir, "pki"), 0o700))
	for _, file := range []string{"machine-id", "pki/client.pem"} {
		require.NoError(c.t, os.Link(filepath.Join(original.dataDir(), file), filepath.Join(dir, file)))
	}
	args := append([]string{"agent", "--name", "image", "--ephemeral", "--data-dir", dir}, join...)
	_, err := runApp(c.t.Context(), c.bin, newBuild, "", args)
	require.ErrorContains(c.t, err, agent.ErrCloned.Error())
	c.dismiss(original, "image")
}
