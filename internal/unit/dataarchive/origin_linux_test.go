package dataarchive

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"runtime"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"
)

// asUser calls a function on a thread whose user and group have an ID. The thread ends with it.
func asUser(id uintptr, call func() error) error {
	result := make(chan error)
	go func() {
		runtime.LockOSThread()
		for _, trap := range []uintptr{unix.SYS_SETRESGID, unix.SYS_SETRESUID} { // the wrappers change all threads
			if _, _, errno := unix.RawSyscall(trap, id, id, 0); errno != 0 {
				result <- errno
				return
			}
		}
		result <- call()
	}()
	return <-result
}

func TestOwnersAreMappedOnlyBetweenAgentsThatAreNotRoot(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("needs root, to change users")
	}
	dirOf := func(id int) string {
		dir := newDir(t)
		parent := filepath.Dir(dir)
		require.NoError(t, errors.Join(os.Chmod(filepath.Dir(parent), 0o755), os.Chown(parent, id, id), os.Chown(dir, id, id)))
		return dir
	}
	source := dirOf(998)
	at := func(name string) string { return filepath.Join(source, name) }
	require.NoError(t, asUser(998, func() error {
		return errors.Join(os.Mkdir(at("sub"), 0o700), os.WriteFile(at("sub/tool"), nil, 0o700), os.Symlink("sub", at("link")),
			unix.Chmod(at("sub/tool"), 0o6755), unix.Chmod(at("sub"), 0o2755))
	}))
	move := func(from, to uintptr) (map[string]string, error) {
		var stream bytes.Buffer
		require.NoError(t, asUser(from, func() error { return Write(t.Context(), &stream, Source{Dir: source}) }))
		target := Target{Dir: dirOf(int(to))}
		err := asUser(to, func() error {
			_, err := Extract(t.Context(), &stream, target)
			return err
		})
		return describe(t, target.Dir), err
	}

	got, err := move(998, 997)
	require.NoError(t, err)
	for name, want := range map[string]string{"": "40700", "/sub": "42755", "/sub/tool": "100755", "/link": "120777"} {
		require.Regexp(t, "^"+want+" 997:997 ", got[name], name)
	}

	for _, users := range [][2]uintptr{{998, 998}, {998, 0}, {0, 998}} {
		got, err := move(users[0], users[1])
		require.NoError(t, err)
		require.Equal(t, describe(t, source), got, users)
	}
	_, err = move(0, 997)
	require.ErrorContains(t, err, "cannot give it the owner 998:998")

	require.NoError(t, os.Lchown(at("link"), 5, 5))
	_, err = move(998, 997)
	require.ErrorContains(t, err, "cannot give it the owner 5:5")
}

func TestAnExportNamesItsOwner(t *testing.T) {
	_, summary, err := extract(t, export(t, Source{Dir: newDir(t), Owner: "homes default/bob"}))
	require.NoError(t, err)
	require.Equal(t, Summary{Entries: 1, Verified: true, Owner: "homes default/bob"}, summary)
}
