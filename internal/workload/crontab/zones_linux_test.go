package crontab_test

import (
	"errors"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/internal/workload/crontab"
)

// emptyRoot tells the re-executed test binary which directory to use as its root.
const emptyRoot = "KEELSON_TEST_EMPTY_ROOT"

// TestZonesOfABareMachine parses a schedule with a time zone in an empty root, with neither the machine's zoneinfo nor Go's.
func TestZonesOfABareMachine(t *testing.T) {
	if root := os.Getenv(emptyRoot); root != "" {
		if err := syscall.Chroot(root); errors.Is(err, syscall.EPERM) {
			t.Skip(err)
		} else {
			require.NoError(t, err)
		}
		require.NoError(t, os.Chdir("/"))
		files, err := os.ReadDir("/")
		require.NoError(t, err)
		require.Empty(t, files)
		s, err := crontab.Parse("TZ=Asia/Kolkata 0 3 * * *")
		require.NoError(t, err)
		require.Equal(t, "21:30", s.Next(time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)).UTC().Format("15:04"))
		_, err = time.LoadLocation("Europe/Berlin")
		require.NoError(t, err)
		return
	}
	self, err := os.Executable()
	require.NoError(t, err)
	child := exec.Command(self, "-test.v", "-test.run=^TestZonesOfABareMachine$")
	child.Env = []string{emptyRoot + "=" + t.TempDir()}
	if os.Getuid() != 0 { // a user namespace of its own lets it change its root
		child.SysProcAttr = &syscall.SysProcAttr{
			Cloneflags:  syscall.CLONE_NEWUSER,
			UidMappings: []syscall.SysProcIDMap{{ContainerID: 0, HostID: os.Getuid(), Size: 1}},
			GidMappings: []syscall.SysProcIDMap{{ContainerID: 0, HostID: os.Getgid(), Size: 1}},
		}
	}
	out, err := child.CombinedOutput()
	if exit := new(exec.ExitError); (err != nil && !errors.As(err, &exit)) || strings.Contains(string(out), "--- SKIP") {
		t.Skipf("this machine does not let a test change its root directory: %v %s", err, out)
	}
	require.NoError(t, err, "%s", out)
}
