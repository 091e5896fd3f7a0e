package filesystem

import (
	"os"

	"golang.org/x/sys/unix"
)

// allocate gives a file blocks up to a size without writing them, and reports whether it could.
func allocate(f *os.File, size int64) bool { return unix.Fallocate(int(f.Fd()), 0, 0, size) == nil }
