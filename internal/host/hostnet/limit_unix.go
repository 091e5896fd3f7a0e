//go:build !windows

package hostnet

import (
	"math"
	"syscall"
)

// MaxFiles is how many files and connections the process may have open.
func MaxFiles() int {
	var l syscall.Rlimit
	if syscall.Getrlimit(syscall.RLIMIT_NOFILE, &l) != nil {
		return math.MaxInt
	}
	return int(min(uint64(l.Cur), math.MaxInt)) //nolint:unconvert // it is signed on some systems
}
