package container

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/internal/agentapi"
)

// newRun is a run that was not adopted.
type newRun struct{ agentapi.Run }

func (newRun) Adopted() bool          { return false }
func (newRun) MarkLog() (int64, bool) { return 0, true }
func (newRun) ReplayLog(int64)        {}

// copied returns what the unit's log gets of records that follow a gap of zero bytes.
func copied(t *testing.T, gap int64, records ...string) string {
	var log strings.Builder
	r := &run{unit: &unit{log: &log}, handle: newRun{}, dir: t.TempDir()}
	f, err := os.Create(filepath.Join(r.dir, liveLog))
	require.NoError(t, err)
	const stamp = "\n2026-01-01T00:00:00Z "
	_, err = f.WriteAt([]byte(stamp+strings.Join(records, stamp)+"\n"), gap)
	require.NoError(t, err)
	require.NoError(t, f.Close())
	o := &output{run: r, held: map[string][]byte{}, stop: func() {}}
	o.finish()
	return log.String()
}

func TestStreamsDoNotSplitLines(t *testing.T) {
	log := copied(t, 0, "stdout P correct-ho", "stderr F warning", "stdout F rse", "stdout P unfinished")
	require.Equal(t, "warning\ncorrect-horse\nunfinished", log)
}

func TestBacklogIsBounded(t *testing.T) {
	require.Regexp(t, `^\n\[output was skipped here.*\]\nlast\n$`, copied(t, 1<<30, "stdout F last"))
}
