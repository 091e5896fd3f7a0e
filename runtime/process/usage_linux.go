package process

import (
	"fmt"
	"os"
	"strings"
)

// ownPeakMemory returns the peak resident memory of this process, in bytes. A child shares that memory until execve, and the kernel counts
// it in the child's ru_maxrss, so only a higher value is meaningful for the child.
func ownPeakMemory() int64 {
	content, _ := os.ReadFile("/proc/self/status")
	_, rest, _ := strings.Cut(string(content), "VmHWM:")
	var kilobytes int64
	_, _ = fmt.Sscan(rest, &kilobytes)
	return kilobytes<<10 + 1<<20 // the kernel's counters lag by some pages for each CPU
}
