package process

import (
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"
	"go.uber.org/zap"

	"github.com/keelson-dev/keelson/runtime/internal/cgroup"
)

func TestSandboxIsKeptUntilItsCgroupsAreRemoved(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		// A plain directory stands for the cgroup. A file makes its removal fail, as a process would.
		r, dir, group := &Runtime{log: zap.NewNop()}, t.TempDir(), t.TempDir()
		busy := filepath.Join(group, "busy")
		require.NoError(t, os.WriteFile(busy, nil, 0o600))
		state := &podState{Containers: []containerState{{ID: "c", Cgroup: &cgroup.Group{V2: group}}}}
		require.NoError(t, writeRecord(filepath.Join(dir, stateFile), state))
		require.ErrorContains(t, r.discard(dir), "remove the cgroup of container c")

		require.NoError(t, os.Remove(busy))
		require.NoError(t, r.discard(dir))
		require.NoDirExists(t, group)
		require.NoDirExists(t, dir)
	})
}
