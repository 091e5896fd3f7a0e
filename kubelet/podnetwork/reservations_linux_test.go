package podnetwork

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"
)

func TestEmptyReservationsAreReleased(t *testing.T) {
	dir := t.TempDir()
	require.NoError(t, releaseOrphans(dir))
	for name, content := range map[string]string{"lock": "", "10.244.0.2": "", "fd00::2": "", "10.244.0.3": "sandbox\r\neth0"} {
		require.NoError(t, os.WriteFile(filepath.Join(dir, name), []byte(content), 0o600))
	}
	left := func() []string {
		require.NoError(t, releaseOrphans(dir))
		names, err := filepath.Glob(filepath.Join(dir, "*"))
		require.NoError(t, err)
		return names
	}
	lock, err := os.Open(filepath.Join(dir, "lock"))
	require.NoError(t, err)
	require.NoError(t, unix.Flock(int(lock.Fd()), unix.LOCK_EX))
	require.Len(t, left(), 4, "host-local may be writing one")
	require.NoError(t, unix.Flock(int(lock.Fd()), unix.LOCK_UN))
	require.NoError(t, lock.Close())
	require.Equal(t, []string{filepath.Join(dir, "10.244.0.3"), filepath.Join(dir, "lock")}, left())
}
