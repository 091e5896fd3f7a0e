package files_test

import (
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/internal/files"
)

func create(t *testing.T, dir string, names ...string) {
	t.Helper()
	for _, name := range names {
		path := filepath.Join(dir, name)
		require.NoError(t, os.MkdirAll(filepath.Dir(path), 0o700))
		require.NoError(t, os.WriteFile(path, []byte("data"), 0o600))
	}
}

func TestRemoveAll(t *testing.T) {
	dir := t.TempDir()
	create(t, dir, "kept/f", "tree/a/b/f", "tree/caf\351/f", "tree/locked/inner/f")
	require.NoError(t, os.Symlink("../kept", filepath.Join(dir, "tree/link")))
	require.NoError(t, os.Symlink("kept", filepath.Join(dir, "link")))
	require.NoError(t, os.Chmod(filepath.Join(dir, "tree/locked/inner"), 0o500))
	require.NoError(t, os.Chmod(filepath.Join(dir, "tree/locked"), 0))
	for _, name := range []string{"tree", "link/", "missing", "missing/too"} {
		require.NoError(t, files.RemoveAll(dir+"/"+name), name)
	}
	require.Error(t, files.RemoveAll(dir+"/kept/."))
	require.Error(t, files.RemoveAll(dir+"/kept/.."))
	require.Equal(t, []string{"kept"}, names(t, dir))
	require.FileExists(t, filepath.Join(dir, "kept/f"))
}

func TestRemoveAllStopsAtMountPoints(t *testing.T) {
	for name, c := range map[string]struct{ source, target, remove string }{
		"directory":       {"volume", "tree/a/mount", "tree"},
		"file":            {"volume/f", "tree/a/mount/hidden", "tree"},
		"the path itself": {"volume", "tree/a/mount", "tree/a/mount"},
	} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			create(t, dir, "volume/f", "volume/d/f", "tree/a/mount/hidden", "tree/a/f", "tree/z/f")
			target := filepath.Join(dir, c.target)
			if err := syscall.Mount(filepath.Join(dir, c.source), target, "", syscall.MS_BIND, ""); err != nil {
				t.Skipf("bind mounts need root: %v", err)
			}
			t.Cleanup(func() { _ = syscall.Unmount(target, syscall.MNT_DETACH) })
			root, err := os.OpenRoot(dir)
			require.NoError(t, err)
			defer func() { require.NoError(t, root.Close()) }()

			for _, err := range []error{files.RemoveAll(filepath.Join(dir, c.remove)), files.RemoveAllIn(root, c.remove)} {
				require.ErrorIs(t, err, files.ErrMountPoint)
				require.ErrorContains(t, err, target)
			}
			require.FileExists(t, filepath.Join(dir, "volume/f"))
			require.FileExists(t, filepath.Join(dir, "volume/d/f"))
			if c.remove == "tree" {
				require.Equal(t, []string{"a"}, names(t, filepath.Join(dir, "tree")))
				require.Equal(t, []string{"mount"}, names(t, filepath.Join(dir, "tree/a")))
			}

			require.NoError(t, syscall.Unmount(target, 0))
			require.NoError(t, files.RemoveAllIn(root, "tree"))
			require.Equal(t, []string{"volume"}, names(t, dir))
		})
	}
}

func TestRemoveAllNeedsFewDescriptorsAtAnyDepth(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "tree")
	create(t, dir, strings.Repeat("a/", 500)+"file", strings.Repeat("a/", 63)+strings.Repeat("b/", 200)+"file")
	var limit syscall.Rlimit
	require.NoError(t, syscall.Getrlimit(syscall.RLIMIT_NOFILE, &limit))
	require.NoError(t, syscall.Setrlimit(syscall.RLIMIT_NOFILE, &syscall.Rlimit{Cur: 150, Max: limit.Max}))
	err := files.RemoveAll(dir)
	require.NoError(t, syscall.Setrlimit(syscall.RLIMIT_NOFILE, &limit))
	require.NoError(t, err)
	require.NoDirExists(t, dir)
}
