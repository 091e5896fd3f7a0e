//go:build !unix

package logind

import (
	"os"

	"github.com/godbus/dbus/v5"
)

func lockFile(fd dbus.UnixFD) *os.File { return os.NewFile(uintptr(fd), "inhibitor lock") }
