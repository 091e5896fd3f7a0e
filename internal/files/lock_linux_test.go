package files_test

import (
	"os"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/internal/files"
)

func TestLock(t *testing.T) {
	dir := t.TempDir()
	lock := func() (func(), error) {
		f, err := os.Open(dir)
		require.NoError(t, err)
		return files.Lock(f)
	}
	unlock, err := lock()
	require.NoError(t, err)
	_, err = lock()
	require.ErrorIs(t, err, files.ErrLocked)

	unlock()
	unlock, err = lock()
	require.NoError(t, err)
	unlock()
}
