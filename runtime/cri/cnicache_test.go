package cri

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestOnlyASandboxsEmptyResultsAreRemoved(t *testing.T) {
	dir := t.TempDir()
	for name, content := range map[string]string{"pods-a1-eth0": "", "cni-loopback-a1-lo": "", "pods-a1-eth1": "{}", "pods-a12-eth0": ""} {
		require.NoError(t, os.WriteFile(filepath.Join(dir, name), []byte(content), 0o600))
	}
	require.True(t, removeEmptyResults(dir, "a1"))
	left, err := filepath.Glob(filepath.Join(dir, "*"))
	require.NoError(t, err)
	require.Equal(t, []string{filepath.Join(dir, "pods-a1-eth1"), filepath.Join(dir, "pods-a12-eth0")}, left)
	require.False(t, removeEmptyResults(dir, "a1"))
	require.False(t, removeEmptyResults(filepath.Join(dir, "absent"), "a1"))
}
