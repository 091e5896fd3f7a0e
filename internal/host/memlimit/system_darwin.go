package memlimit

import "golang.org/x/sys/unix"

func systemLimit() int64 { return machineMemory() }

func machineMemory() int64 {
	size, _ := unix.SysctlUint64("hw.memsize") // 0 after an error
	return int64(size)
}
