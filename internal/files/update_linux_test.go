package files_test

import (
	"errors"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/internal/files"
	"github.com/keelson-dev/keelson/internal/tests/testenv"
)

func requireFile(t *testing.T, path, content string, mode fs.FileMode) {
	t.Helper()
	data, err := os.ReadFile(path)
	require.NoError(t, err)
	require.Equal(t, content, string(data))
	info, err := os.Stat(path)
	require.NoError(t, err)
	require.Equal(t, mode, info.Mode())
}

func writeThenFail(content string, failure error) func(io.Writer) error {
	return func(w io.Writer) error {
		_, err := io.WriteString(w, content)
		return errors.Join(err, failure)
	}
}

func TestUpdateKeepsLinksAndAccess(t *testing.T) {
	dir := t.TempDir()
	link, target := filepath.Join(dir, "link"), filepath.Join(dir, "target")
	require.NoError(t, os.Symlink("target", link))
	require.NoError(t, files.UpdatePath(link, nil))
	requireFile(t, target, "", 0o600)

	require.NoError(t, os.Chmod(target, 0o644))
	require.NoError(t, files.UpdatePath(link, []byte("first")))
	requireFile(t, target, "first", 0o600)

	group := os.Getgid()
	if os.Chown(target, -1, group+1) == nil { // as root
		group++
	}
	require.NoError(t, os.Chmod(target, 0o644))
	require.NoError(t, files.UpdatePath(link, []byte("second")))
	requireFile(t, target, "second", 0o644)
	require.NoError(t, files.UpdatePathFrom(link, writeThenFail("third", nil)))
	requireFile(t, target, "third", 0o600)
	info, err := os.Stat(target)
	require.NoError(t, err)
	require.EqualValues(t, group, info.Sys().(*syscall.Stat_t).Gid)

	require.ErrorContains(t, files.UpdatePath(dir, nil), "not a regular file")
}

func TestUpdateOfAMountedFile(t *testing.T) {
	const inside = "KEELSON_TEST_MOUNTS"
	if os.Getenv(inside) == "" {
		testenv.Need(t, "a mount namespace", "unshare", "-Urm", "true")
		cmd := exec.CommandContext(t.Context(), "unshare", "-Urm", os.Args[0], "-test.run=^"+t.Name()+"$")
		cmd.Env = append(os.Environ(), inside+"=1")
		out, err := cmd.CombinedOutput()
		require.NoError(t, err, "%s", out)
		return
	}
	dir, source := t.TempDir(), filepath.Join(t.TempDir(), "source")
	mounted := filepath.Join(dir, "mounted")
	require.NoError(t, syscall.Mount("tmpfs", dir, "tmpfs", 0, ""))
	defer func() { require.NoError(t, syscall.Unmount(dir, syscall.MNT_DETACH)) }()
	require.NoError(t, errors.Join(os.WriteFile(source, []byte("a long text"), 0o600), os.WriteFile(mounted, nil, 0o600)))
	require.NoError(t, syscall.Mount(source, mounted, "", syscall.MS_BIND, ""))

	require.ErrorIs(t, files.UpdatePathFrom(mounted, writeThenFail("part", io.ErrUnexpectedEOF)), io.ErrUnexpectedEOF)
	requireFile(t, source, "a long text", 0o600)
	require.NoError(t, files.UpdatePathFrom(mounted, writeThenFail("shorter", nil)))
	requireFile(t, source, "shorter", 0o600)
	entries, err := os.ReadDir(dir)
	require.NoError(t, err)
	require.Len(t, entries, 1)

	require.NoError(t, syscall.Mount("", dir, "", syscall.MS_REMOUNT|syscall.MS_RDONLY, ""))
	require.Error(t, files.UpdatePathFrom(mounted, writeThenFail("might fail", nil)))
	requireFile(t, source, "shorter", 0o600)
	require.NoError(t, files.UpdatePath(mounted, nil))
	require.NoError(t, files.UpdatePathFrom(mounted, writeThenFail("whole", nil)))
	requireFile(t, source, "whole", 0o600)
}
