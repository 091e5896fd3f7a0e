package agenttest

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"testing"
	"testing/fstest"

	"github.com/stretchr/testify/require"
)

// mandatoryLock is a directory on Windows in which agent.lock is locked.
type mandatoryLock struct{ fstest.MapFS }

func (d mandatoryLock) Open(name string) (fs.File, error) {
	f, err := d.MapFS.Open(name)
	if name == "agent.lock" {
		return lockedFile{f}, err
	}
	return f, err
}

type lockedFile struct{ fs.File }

func (lockedFile) Read([]byte) (int, error) {
	return 0, errors.New("another process has locked a portion of the file")
}

func TestCopyLockedDataDir(t *testing.T) {
	to := filepath.Join(t.TempDir(), "copy")
	require.NoError(t, copyDataDir(to, mandatoryLock{fstest.MapFS{"agent.lock": {}, "units/a": {Data: []byte("state")}}}))
	require.FileExists(t, filepath.Join(to, "agent.lock"))
	data, err := os.ReadFile(filepath.Join(to, "units", "a"))
	require.NoError(t, err)
	require.Equal(t, "state", string(data))
}
