package files_test

import (
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"
	"unsafe"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/windows"

	"github.com/keelson-dev/keelson/internal/files"
)

func TestOperationsOutlastAReader(t *testing.T) {
	for name, operation := range map[string]func(path string) error{
		"Rename":      func(path string) error { return files.Rename(path, path+".2") },
		"Remove":      files.Remove,
		"RemoveAll":   func(path string) error { return files.RemoveAll(filepath.Dir(path)) },
		"ReplacePath": func(path string) error { return files.ReplacePath(path, []byte("new"), 0o600) },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				path := filepath.Join(t.TempDir(), "file")
				require.NoError(t, os.WriteFile(path, []byte("old"), 0o600))
				reader, err := os.Open(path)
				require.NoError(t, err)
				defer reader.Close()
				require.ErrorIs(t, operation(path), files.ErrBusy)

				time.AfterFunc(time.Second, func() { _ = reader.Close() })
				require.NoError(t, operation(path))
				content, _ := os.ReadFile(path)
				require.NotEqual(t, "old", string(content))
			})
		})
	}
}

// othersWithAccess returns the accounts that a file's access list admits, other than this user, SYSTEM and the administrators.
func othersWithAccess(t *testing.T, path string) (others []string) {
	user, err := windows.GetCurrentProcessToken().GetTokenUser()
	require.NoError(t, err)
	descriptor, err := windows.GetNamedSecurityInfo(path, windows.SE_FILE_OBJECT, windows.DACL_SECURITY_INFORMATION)
	require.NoError(t, err)
	list, _, err := descriptor.DACL()
	require.NoError(t, err)
	for i := range uint32(list.AceCount) {
		var entry *windows.ACCESS_ALLOWED_ACE
		require.NoError(t, windows.GetAce(list, i, &entry))
		sid := (*windows.SID)(unsafe.Pointer(&entry.SidStart))
		privileged := sid.IsWellKnown(windows.WinLocalSystemSid) || sid.IsWellKnown(windows.WinBuiltinAdministratorsSid)
		if !privileged && !sid.Equals(user.User.Sid) {
			others = append(others, sid.String())
		}
	}
	return others
}

func TestPrivateModesBecomeAccessLists(t *testing.T) {
	dir := t.TempDir()
	descriptor, err := windows.SecurityDescriptorFromString("D:(A;OICI;FA;;;WD)")
	require.NoError(t, err)
	everyone, _, err := descriptor.DACL()
	require.NoError(t, err)
	require.NoError(t, windows.SetNamedSecurityInfo(dir, windows.SE_FILE_OBJECT, windows.DACL_SECURITY_INFORMATION, nil, nil, everyone, nil))

	require.NoError(t, files.MkdirAll(filepath.Join(dir, "data", "store"), 0o700))
	require.NoError(t, files.ReplacePath(filepath.Join(dir, "kubeconfig"), nil, 0o600))
	require.NoError(t, files.CreatePath(filepath.Join(dir, "key"), nil, 0o600))
	log, err := files.OpenFile(filepath.Join(dir, "log"), os.O_WRONLY|os.O_APPEND|os.O_CREATE, 0o600)
	require.NoError(t, err)
	require.NoError(t, log.Close())
	for _, name := range []string{"data", `data\store`, "kubeconfig", "key", "log"} {
		require.Empty(t, othersWithAccess(t, filepath.Join(dir, name)), name)
	}

	require.NoError(t, files.ReplacePath(filepath.Join(dir, "certificate"), nil, 0o644))
	require.NotEmpty(t, othersWithAccess(t, filepath.Join(dir, "certificate")))
}
