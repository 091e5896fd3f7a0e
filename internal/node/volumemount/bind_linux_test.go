package volumemount_test

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"github.com/keelson-dev/keelson/internal/node/volumemount"
	"github.com/keelson-dev/keelson/internal/tests/testenv"
)

func TestBind(t *testing.T) {
	testenv.NeedMounts(t)
	root, dir := open(t)
	inside, data := open(t)
	require.NoError(t, os.MkdirAll(filepath.Join(data, "a/b"), 0o700))
	require.NoError(t, os.WriteFile(filepath.Join(data, "a/b/file"), []byte("kept"), 0o600))
	secret := filepath.Join(t.TempDir(), "secret")
	require.NoError(t, os.Mkdir(secret, 0o700))
	require.NoError(t, os.Symlink(secret, filepath.Join(data, "link")))
	require.NoError(t, unix.Mkfifo(filepath.Join(data, "fifo"), 0o600))

	require.NoError(t, volumemount.Bind(inside, "a/b", root, "pod/0"))
	defer func() { require.NoError(t, volumemount.Unmount(filepath.Join(dir, "pod"))) }()
	for _, bad := range []string{"link", "link/x", "a/../../x", "none", ""} {
		require.Error(t, volumemount.Bind(inside, bad, root, "pod/1"), bad)
	}
	// Replacing the directory now does not affect the container that is being created.
	require.NoError(t, os.Rename(filepath.Join(data, "a"), filepath.Join(data, "away")))
	require.NoError(t, os.Symlink(secret, filepath.Join(data, "a")))
	bound := filepath.Join(dir, "pod/0/file")
	text, err := os.ReadFile(bound)
	require.NoError(t, err)
	require.Equal(t, "kept", string(text))

	// Another attempt to create the same container finds a different type of file.
	require.NoError(t, volumemount.Bind(inside, "away/b/file", root, "pod/0"))
	text, err = os.ReadFile(filepath.Join(dir, "pod/0"))
	require.NoError(t, err)
	require.Equal(t, "kept", string(text))
	require.NoError(t, volumemount.Bind(inside, "fifo", root, "pod/0"), "nobody waits for its other end")
	require.NoError(t, volumemount.Unmount(filepath.Join(dir, "pod")))
	require.NoError(t, root.Remove("pod/0"))
	require.FileExists(t, filepath.Join(data, "away/b/file"))
}

// TestUnmountLeavesVolumes uses a volume on a shared mount, as all mounts are under systemd, with a file system mounted inside it.
func TestUnmountLeavesVolumes(t *testing.T) {
	root, dir := open(t)
	disk := t.TempDir()
	if err := unix.Mount(disk, disk, "", unix.MS_BIND, ""); err != nil {
		t.Skip("this machine allows no mounts: ", err)
	}
	defer func() { require.NoError(t, volumemount.Unmount(disk)) }()
	require.NoError(t, unix.Mount("", disk, "", unix.MS_SHARED, ""))
	require.NoError(t, os.MkdirAll(filepath.Join(disk, "sub/inner"), 0o700))
	require.NoError(t, unix.Mount("tmpfs", filepath.Join(disk, "sub/inner"), "tmpfs", 0, ""))
	file := filepath.Join(disk, "sub/inner/file")
	require.NoError(t, os.WriteFile(file, nil, 0o600))
	inside, err := os.OpenRoot(disk)
	require.NoError(t, err)
	defer func() { require.NoError(t, inside.Close()) }()
	require.NoError(t, volumemount.Bind(inside, "sub", root, "pod/0"))
	require.FileExists(t, filepath.Join(dir, "pod/0/inner/file"))
	require.NoError(t, volumemount.Unmount(filepath.Join(dir, "pod")))
	require.NoDirExists(t, filepath.Join(dir, "pod/0/inner"))
	require.FileExists(t, file)
}

func open(t *testing.T) (*os.Root, string) {
	dir := t.TempDir()
	root, err := os.OpenRoot(dir)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, root.Close()) })
	return root, dir
}
