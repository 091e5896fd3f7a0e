package releases_test

import (
	"os"
	"path/filepath"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/agent"
)

// aCloneExits starts a copy of the new agent. It needs nothing from the members that old ones lack.
func aCloneExits(c *mixedCluster) {
	if c.member(oldBuild) == nil { // package agent tests that
		return
	}
	original, dir := c.agents[newBuild].dataDir(), c.t.TempDir()
	require.NoError(c.t, os.CopyFS(filepath.Join(dir, "pki"), os.DirFS(filepath.Join(original, "pki"))))
	require.NoError(c.t, os.Link(filepath.Join(original, "machine-id"), filepath.Join(dir, "machine-id")))
	_, err := runApp(c.t.Context(), c.bin, newBuild, "", []string{"agent", "--name", string(newBuild), "--data-dir", dir})
	require.ErrorContains(c.t, err, agent.ErrCloned.Error())
}
