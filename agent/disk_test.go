package agent

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"go.uber.org/zap"

	"github.com/keelson-dev/keelson/internal/agentapi"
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

func agentWithDisk(t *testing.T, root string, maxTotalLogBytes int64) *Agent {
	a := &Agent{cfg: Config{Logger: zap.NewNop(), MaxTotalLogBytes: maxTotalLogBytes}}
	a.supervisors = []*supervisor{{runner: &runner{maxLogBytes: 64 << 20}, root: root, agent: a}}
	a.openDisk(t.Context())
	return a
}

func TestLowSpaceIsNotReportedToAnEarlierRelease(t *testing.T) {
	a := agentWithDisk(t, t.TempDir(), 0)
	low, full := space{bytes: 1 << 30, freeBytes: 32 << 20}, space{bytes: 1 << 30}
	require.Empty(t, low.shortage(a.disk.minFree()))
	require.Equal(t, "its disk is full", full.shortage(a.disk.minFree()))
	a.disk.setReasonsRead(true)
	require.NotEmpty(t, low.shortage(a.disk.minFree()))
	a.disk.setReasonsRead(false)
	require.Empty(t, low.shortage(a.disk.minFree()))
	a.cfg.MinFreeBytes = 48 << 20
	require.NotEmpty(t, low.shortage(a.disk.minFree()))
}

func TestDiskIsProbedOnlyAfterAFailedWrite(t *testing.T) {
	root := filepath.Join(t.TempDir(), "units")
	a := agentWithDisk(t, root, 0)
	require.Empty(t, a.disk.check())
	require.NoDirExists(t, root)

	write := func() { _, _ = fmt.Fprint(a.logs.open(filepath.Join(root, "removed"), 1, zap.NewNop()), "output") }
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

// Whatever is discarded, and across restarts, each log is the end of what was written, and says how much is missing.
func TestLogsAreBoundedInTotal(t *testing.T) {
	const limit = 6 << 20
	root, random := t.TempDir(), rand.New(rand.NewPCG(1, 2))
	var written [3][]byte
	for range 3 {
		a := agentWithDisk(t, root, limit)
		var logs [len(written)]*unitLog
		for i := range logs {
			dir := filepath.Join(root, fmt.Sprint(i))
			require.NoError(t, os.MkdirAll(dir, 0o700))
			logs[i] = a.logs.open(dir, 64<<20, zap.NewNop())
		}
		for step := range 20 {
			i := random.IntN(len(logs))
			data := bytes.Repeat([]byte{byte('a' + step)}, 1+random.IntN(1<<20)*i)
			written[i] = append(written[i], data...)
			_, _ = logs[i].Write(data)
			paths, err := filepath.Glob(filepath.Join(root, "*", "*"))
			require.NoError(t, err)
			var used int64
			for _, path := range paths {
				info, err := os.Stat(path)
				require.NoError(t, err)
				used += info.Size()
			}
			require.LessOrEqual(t, used, int64(limit))
			require.Equal(t, used, a.logs.used.Load())
		}
		require.Zero(t, logs[0].start, "the quiet unit has lost output")
		for i, l := range logs {
			l.close()
			var got strings.Builder
			require.NoError(t, l.copyTo(t.Context(), &got, agentapi.LogOptions{TailBytes: -1}, nil))
			want := string(written[i][l.start:])
			if l.start > 0 {
				want = fmt.Sprintf("[%d bytes of output are no longer available]\n", l.start) + want
			}
			require.True(t, want == got.String(), "log %d begins with %.60q", i, got.String())
		}
	}
}
