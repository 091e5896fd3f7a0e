//go:build unix

package logind

import (
	"os"
	"syscall"

	"github.com/godbus/dbus/v5"
)

// lockFile wraps the lock's descriptor. A child process must not inherit it, or it would hold the lock too.
func lockFile(fd dbus.UnixFD) *os.File {
	syscall.CloseOnExec(int(fd))
	return os.NewFile(uintptr(fd), "inhibitor lock")
}
