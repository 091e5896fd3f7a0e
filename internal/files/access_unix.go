//go:build unix

package files

import (
	"io/fs"
	"os"
	"syscall"
)

// copyAccess gives a file the owner and the group of another, and then a mode.
func copyAccess(f *os.File, from fs.FileInfo, mode fs.FileMode) error {
	if stat, ok := from.Sys().(*syscall.Stat_t); ok {
		if err := f.Chown(int(stat.Uid), int(stat.Gid)); err != nil {
			return err
		}
	}
	return f.Chmod(mode)
}
