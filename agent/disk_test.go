package agent

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
	"go.uber.org/zap"
)

func TestDiskShortage(t *testing.T) {
	for _, tt := range []struct {
		space
		minFree int64
		want    string
	}{
		{space{}, 0, ""},
		{space{bytes: 1 << 30, freeBytes: 64 << 20}, 0, ""},
		{space{bytes: 1 << 30, freeBytes: 364 << 10}, 0, "its disk has less than 64MiB free"},
		{space{bytes: 16 << 20, freeBytes: 15 << 20}, 0, ""},
		{space{bytes: 16 << 20, freeBytes: 1 << 20}, 0, "its disk has less than 8MiB free"},
		{space{bytes: 1 << 40, freeBytes: 1 << 30}, 2 << 30, "its disk has less than 2GiB free"},
		{space{bytes: 1 << 30}, -1, ""},
		{space{inodes: 1 << 20, freeInodes: 3}, 0, "its disk has almost no free inodes"},
		{space{readOnly: true}, -1, "its disk is read-only"},
	} {
		require.Equal(t, tt.want, tt.shortage(tt.minFree), "%+v", tt)
	}
}

func agentWithDisk(t *testing.T, root string) *Agent {
	a := &Agent{cfg: Config{Logger: zap.NewNop()}}
	a.supervisors = []*supervisor{{runner: &runner{maxLogBytes: 64 << 20}, root: root, agent: a}}
	a.openDisk(t.Context())
	return a
}

func TestDiskIsProbedOnlyAfterAFailedWrite(t *testing.T) {
	root := filepath.Join(t.TempDir(), "units")
	a := agentWithDisk(t, root)
	require.Empty(t, a.disk.check())
	require.NoDirExists(t, root)

	write := func() { _, _ = fmt.Fprint(a.logs.Open(filepath.Join(root, "removed"), 1, zap.NewNop()), "output") }
	write()
	require.Empty(t, a.disk.check(), "one unit's failure")

	require.NoError(t, os.Remove(root))
	require.NoError(t, os.WriteFile(root, nil, 0o600))
	write()
	require.Contains(t, a.disk.check(), "it cannot write to "+root)
	require.NotEmpty(t, a.disk.check())
	require.NoError(t, os.Remove(root))
	require.Empty(t, a.disk.check())
}

func TestWhenTheCacheMakesSpace(t *testing.T) {
	for _, tt := range []struct {
		bytes   uint64
		minFree int64
		reserve uint64
	}{
		{bytes: 1 << 40, reserve: 1 << 30},
		{bytes: 1 << 40, minFree: -1, reserve: 1 << 30},
		{bytes: 1 << 40, minFree: 5 << 30, reserve: 5 << 30},
		{bytes: 1 << 40, minFree: 1 << 20, reserve: 1 << 20},
		{bytes: 1000 << 20, reserve: 100 << 20},
		{bytes: 200 << 20, reserve: 64 << 20},
		{bytes: 16 << 20, reserve: 8 << 20},
	} {
		enough, less := space{bytes: tt.bytes, freeBytes: tt.reserve}, space{bytes: tt.bytes, freeBytes: tt.reserve - 1}
		require.False(t, enough.crowded(tt.minFree), "%+v", tt)
		require.Empty(t, enough.shortage(tt.minFree), "%+v", tt)
		require.True(t, less.crowded(tt.minFree), "%+v", tt)
	}
	require.True(t, space{inodes: 1 << 20, freeInodes: 3}.crowded(0))
	require.False(t, space{readOnly: true}.crowded(0))
	require.False(t, space{}.crowded(0))
}
