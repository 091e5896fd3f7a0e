package files

import (
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"
)

func modeAt(t *testing.T, path ...string) fs.FileMode {
	t.Helper()
	info, err := os.Stat(filepath.Join(path...))
	require.NoError(t, err)
	return info.Mode() &^ fs.ModeDir
}

func TestMkdirAllIgnoresTheUmask(t *testing.T) {
	defer syscall.Umask(syscall.Umask(0o077))
	dir := t.TempDir()
	require.NoError(t, os.Chmod(dir, 0o700|fs.ModeSetgid))
	root, err := os.OpenRoot(dir)
	require.NoError(t, err)
	defer func() { require.NoError(t, root.Close()) }()
	require.NoError(t, MkdirAll(filepath.Join(dir, "a/x/y"), 0o755))
	require.NoError(t, MkdirAllUnsynced(filepath.Join(dir, "b/x/y"), 0o755))
	require.NoError(t, MkdirAllIn(root, "c/x/y", 0o755))
	require.NoError(t, MkdirAllUnsyncedIn(root, "d/x/y", 0o755))
	require.NoError(t, MkdirAll(dir, 0o755))
	for _, top := range []string{"a", "b", "c", "d"} {
		for _, below := range []string{"", "x", "x/y"} {
			require.Equal(t, 0o755|fs.ModeSetgid, modeAt(t, dir, top, below), "%s/%s", top, below)
		}
	}
	require.Equal(t, 0o700|fs.ModeSetgid, modeAt(t, dir), "what exists keeps its mode")
}

func TestUndoUmaskFollowsNoLink(t *testing.T) {
	dir := t.TempDir()
	require.NoError(t, os.MkdirAll(filepath.Join(dir, "private/inner"), 0o700))
	require.NoError(t, os.Symlink("private", filepath.Join(dir, "new")))
	require.NoError(t, undoUmask(machine{}, []string{filepath.Join(dir, "new"), filepath.Join(dir, "new/inner")}, 0o755))
	require.Equal(t, fs.FileMode(0o700), modeAt(t, dir, "private").Perm())
	require.Equal(t, fs.FileMode(0o700), modeAt(t, dir, "private/inner").Perm())
}
