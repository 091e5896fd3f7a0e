//go:build unix

package volume

import (
	"io/fs"
	"syscall"
)

// groupOf returns the group of a file.
func groupOf(info fs.FileInfo) int {
	if st, ok := info.Sys().(*syscall.Stat_t); ok {
		return int(st.Gid)
	}
	return -1
}

// blocksOf returns a file's disk usage, which is less than its size if it is sparse.
func blocksOf(info fs.FileInfo) int64 {
	if st, ok := info.Sys().(*syscall.Stat_t); ok {
		return st.Blocks * 512
	}
	return info.Size()
}
