//go:build unix

package volume_test

import (
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/internal/node/volumemount"
	"github.com/keelson-dev/keelson/internal/tests/testenv"
	"github.com/keelson-dev/keelson/kubelet/volume"
)

// aGroup returns a group that this user may assign to files. For root, it is not root's own group.
func aGroup() int {
	if os.Geteuid() == 0 {
		return 4321
	}
	return os.Getgid()
}

func TestSetGroup(t *testing.T) {
	root, dir := open(t)
	group := aGroup()
	require.NoError(t, os.MkdirAll(filepath.Join(dir, "v/sub"), 0o700))
	require.NoError(t, os.WriteFile(filepath.Join(dir, "v/sub/file"), nil, 0o600))
	outside := filepath.Join(t.TempDir(), "outside")
	require.NoError(t, os.WriteFile(outside, nil, 0o600))
	require.NoError(t, os.Symlink(outside, filepath.Join(dir, "v/link")))
	modes := func(names ...string) (out []fs.FileMode) {
		for _, name := range names {
			info, err := os.Lstat(filepath.Join(dir, name))
			require.NoError(t, err)
			require.Equal(t, group, int(info.Sys().(*syscall.Stat_t).Gid), name)
			out = append(out, info.Mode())
		}
		return out
	}
	require.NoError(t, volume.SetGroup(root, "v", group, true))
	groupDir := fs.ModeDir | fs.ModeSetgid | 0o770
	require.Equal(t, []fs.FileMode{groupDir, groupDir, 0o660}, modes("v", "v/sub", "v/sub/file"))
	info, err := os.Stat(outside)
	require.NoError(t, err)
	require.Equal(t, fs.FileMode(0o600), info.Mode())

	require.NoError(t, os.Chmod(filepath.Join(dir, "v/sub/file"), 0o600))
	require.NoError(t, volume.SetGroup(root, "v", group, true))
	require.Equal(t, []fs.FileMode{0o600}, modes("v/sub/file"), "the directory is the group's already")
	require.NoError(t, volume.SetGroup(root, "v", group, false))
	require.Equal(t, []fs.FileMode{0o660}, modes("v/sub/file"))
}

func TestWriteFor(t *testing.T) {
	root, dir := open(t)
	changed, err := volume.Write(root, "v", volume.Files{"a": {[]byte("1"), 0o400}})
	require.NoError(t, err)
	require.True(t, changed)
	changed, err = volume.WriteFor(root, "v", volume.Files{"a": {[]byte("1"), 0o400}}, aGroup())
	require.NoError(t, err)
	require.True(t, changed, "the group is another one")
	info, err := os.Stat(filepath.Join(dir, "v/a"))
	require.NoError(t, err)
	require.Equal(t, fs.FileMode(0o440), info.Mode())
	require.Equal(t, aGroup(), int(info.Sys().(*syscall.Stat_t).Gid))
}

func TestSize(t *testing.T) {
	root, dir := open(t)
	require.NoError(t, os.MkdirAll(filepath.Join(dir, "v/sub"), 0o700))
	empty, err := volume.Size(root, "v")
	require.NoError(t, err)
	require.NoError(t, os.WriteFile(filepath.Join(dir, "v/sub/file"), make([]byte, 1<<20), 0o600))
	full, err := volume.Size(root, "v")
	require.NoError(t, err)
	require.InDelta(t, 1<<20, full-empty, 64<<10)
}

func TestMount(t *testing.T) {
	testenv.NeedMounts(t)
	root, dir := open(t)
	require.NoError(t, os.MkdirAll(filepath.Join(dir, "pod/v"), 0o700))
	require.NoError(t, os.MkdirAll(filepath.Join(dir, "pod/disk"), 0o700))
	require.NoError(t, os.WriteFile(filepath.Join(dir, "pod/v/older"), []byte("secret"), 0o600))
	require.NoError(t, volumemount.Mount(root, "pod/v", "tmpfs", "mode=0777,size=65536"))
	defer func() { require.NoError(t, volumemount.Unmount(filepath.Join(dir, "pod"))) }()
	file := filepath.Join(dir, "pod/v/file")
	require.Error(t, os.WriteFile(file, make([]byte, 1<<20), 0o600), "it is larger than the volume")
	require.NoError(t, os.WriteFile(file, []byte("kept"), 0o600))
	require.NoError(t, volumemount.Mount(root, "pod/v", "tmpfs", ""))
	require.FileExists(t, file)
	require.NoError(t, volumemount.Unmount(filepath.Join(dir, "pod")))
	require.NoFileExists(t, file)
	require.NoFileExists(t, filepath.Join(dir, "pod/v/older"), "nobody would find it below")
	require.DirExists(t, filepath.Join(dir, "pod/disk"))
	require.NoError(t, volumemount.Unmount(filepath.Join(dir, "none")))
}

func TestNamesThatAreNotUTF8(t *testing.T) {
	root, _ := open(t)
	if err := root.MkdirAll("v/caf\351", 0o700); err != nil {
		t.Skipf("this file system wants UTF-8: %v", err)
	}
	require.NoError(t, root.WriteFile("v/caf\351/f", make([]byte, 1<<16), 0o600))
	require.NoError(t, volume.SetGroup(root, "v", aGroup(), false))
	info, err := root.Stat("v/caf\351/f")
	require.NoError(t, err)
	require.Equal(t, fs.FileMode(0o660), info.Mode())
	size, err := volume.Size(root, "v")
	require.NoError(t, err)
	require.GreaterOrEqual(t, size, int64(1<<16))
	require.NoError(t, volume.Remove(root, "v"))
}
