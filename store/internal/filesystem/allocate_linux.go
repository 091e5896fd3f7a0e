package filesystem

import (
	"os"

	"golang.org/x/sys/unix"
)

// allocate allocates a file's blocks up to a size without writing them, and reports whether it succeeded.
func allocate(f *os.File, size int64) bool { return unix.Fallocate(int(f.Fd()), 0, 0, size) == nil }
