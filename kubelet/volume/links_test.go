package volume_test

import (
	"os"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/kubelet/volume"
)

// A mount point that is removed or replaced takes the inner volume from a running container.
func TestMountPointsSurviveUpdates(t *testing.T) {
	root, _ := open(t)
	write := func(text string, names ...string) {
		set := volume.Files{}
		for _, name := range names {
			set[name] = volume.File{Data: []byte(text), Mode: 0o400}
		}
		_, err := volume.Write(root, "v", set)
		require.NoError(t, err)
	}
	reads := func(want string, names ...string) {
		for _, name := range names {
			got, err := root.ReadFile("v/" + name)
			require.NoError(t, err)
			require.Equal(t, want, string(got), name)
		}
	}
	write("1", "a", "key", "conf/a", "conf/deep/b", "other/c")
	points := map[string]os.FileInfo{}
	for name, isDir := range map[string]bool{"tls": true, "x/y/z": true, "conf/deep/tls": true, "conf/file": false, "key": false} {
		for range 2 {
			require.NoError(t, volume.MountPoint(root, "v", name, isDir))
		}
		info, err := root.Lstat("v/" + name)
		require.NoError(t, err)
		require.Equal(t, isDir, info.IsDir(), name)
		points[name] = info
	}
	reads("1", "a", "key", "conf/a", "conf/deep/b", "other/c")

	write("22", "key", "conf/new", "conf/deep/b", "tls/ca")
	reads("22", "key", "conf/new", "conf/deep/b", "tls/ca")
	for _, gone := range []string{"a", "conf/a", "other"} {
		_, err := root.Lstat("v/" + gone)
		require.ErrorIs(t, err, os.ErrNotExist, gone)
	}
	write("")
	reads("", "key")
	for name, before := range points {
		after, err := root.Lstat("v/" + name)
		require.NoError(t, err)
		require.True(t, os.SameFile(before, after), name)
	}
}
