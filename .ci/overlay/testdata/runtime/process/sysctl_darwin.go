package process

import (
	"fmt"
	"os"
	"strconv"
	"strings"
)

// startTime reads from Linux's /proc what macOS returns for kern.proc.pid.
func startTime(pid int) (uint64, bool) {
	stat, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	if err != nil {
		return 0, false
	}
	fields := strings.Fields(string(stat[strings.LastIndexByte(string(stat), ')')+1:]))
	start, _ := strconv.ParseUint(fields[19], 10, 64)
	return start, fields[0] != "Z"
}
