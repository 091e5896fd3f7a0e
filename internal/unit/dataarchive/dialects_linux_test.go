package dataarchive

import (
	"archive/tar"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"github.com/keelson-dev/keelson/internal/tests/testenv"
)

func TestAttributesOfMacOSAreSkippedAndNamed(t *testing.T) {
	records := map[string]string{attributePrefix + "com.apple.provenance": "\x01", aclPrefix + "ace": "everyone@:d::deny"}
	dir, summary, err := extract(t, ordinary(t, tar.Header{Name: "a", PAXRecords: records}, tar.Header{Name: "b", PAXRecords: records}))
	require.NoError(t, err)
	require.Equal(t, []string{"SCHILY.acl.ace", "com.apple.provenance"}, summary.Skipped)
	require.FileExists(t, filepath.Join(dir, "b"))
}

func TestAnACLAsTextIsImported(t *testing.T) {
	probe := newDir(t)
	setAttribute(t, probe, "system.posix_acl_default", readOnlyACL)
	const ofBSDTar = "user::r--,group::---,other::---,user:lp:r--:7,mask::r--"
	const ofGNUTar = "user::r--\nuser:lp:r--\ngroup::---\nmask::r--\nother::---\n"
	for _, records := range []map[string]string{
		{aclPrefix + "default": ofBSDTar},
		{aclPrefix + "default": "user::r--,user:7:r--,group::---,mask::r--,other::---"},
		{aclPrefix + "default": ofGNUTar, attributePrefix + "system.posix_acl_default": readOnlyACL},
	} {
		dir, _, err := extract(t, ordinary(t, tar.Header{Typeflag: tar.TypeDir, Name: "a/", PAXRecords: records}))
		require.NoError(t, err)
		value := make([]byte, 100)
		n, err := unix.Getxattr(filepath.Join(dir, "a"), "system.posix_acl_default", value)
		require.NoError(t, err)
		require.Equal(t, readOnlyACL, string(value[:n]))
	}

	withACL := func(text string) []byte {
		return ordinary(t, tar.Header{Name: "a", PAXRecords: map[string]string{aclPrefix + "access": text}})
	}
	dir, _, err := extract(t, withACL("user::r-x,group::r-x,other::---,user:lp:rwx:7,mask::rwx"))
	require.NoError(t, err)
	require.Regexp(t, "^100570 ", describe(t, dir)["/a"], "the mode shows the mask")
	for _, text := range []string{ofGNUTar, "user", "nobody::r--"} {
		_, _, err = extract(t, withACL(text))
		require.ErrorContains(t, err, "add --xattrs")
	}
}

func TestFullArchivesOfGNUTarWithALabelOrASnapshotFile(t *testing.T) {
	testenv.Need(t, "GNU tar", "sh", "-c", "tar --version | grep GNU")
	dir := newDir(t)
	require.NoError(t, os.Mkdir(filepath.Join(dir, "sub"), 0o700))
	require.NoError(t, os.WriteFile(filepath.Join(dir, "sub", "a"), []byte("hello"), 0o600))
	create := func(options ...string) []byte {
		stream, err := exec.Command("tar", append(options, "-c", "-C", dir, ".")...).Output()
		require.NoError(t, err)
		return stream
	}
	for _, format := range []string{"--format=gnu", "--format=pax"} {
		incremental := "--listed-incremental=" + filepath.Join(t.TempDir(), "snapshot")
		for _, option := range []string{"--label=nightly", incremental} {
			copied, summary, err := extract(t, create(format, option))
			require.NoError(t, err, format, option)
			require.Equal(t, Summary{Entries: 3}, summary)
			require.FileExists(t, filepath.Join(copied, "sub", "a"))
		}
		_, _, err := extract(t, create(format, incremental))
		require.ErrorContains(t, err, `the archive is incremental, and lacks "a"`)
	}
}
