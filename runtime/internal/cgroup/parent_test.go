package cgroup

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestParentsThatAreOrphaned(t *testing.T) {
	root := t.TempDir()
	require.NoError(t, os.WriteFile(filepath.Join(root, "cgroup.controllers"), nil, 0o600))
	empty, used := NewParent(root, Cgroupfs, "empty"), NewParent(root, Systemd, "used")
	for _, dir := range []string{empty.Path(), used.Path() + "/sandbox.scope", string(Cgroupfs) + "/abcd"} {
		require.NoError(t, os.MkdirAll(filepath.Join(root, dir), 0o700))
	}
	require.Equal(t, []Parent{empty, used}, Parents(root))
	require.False(t, empty.Orphaned(time.Now()), "its sandbox may be starting")
	require.True(t, empty.Orphaned(time.Now().Add(time.Hour)))
	require.False(t, used.Orphaned(time.Now().Add(time.Hour)))

	require.NoError(t, empty.Remove(t.Context()))
	require.NoError(t, used.Remove(t.Context()))
	require.Equal(t, []Parent{used}, Parents(root))
}
